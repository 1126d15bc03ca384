# Rolls out a bootstrap or an Envoy binary: to one host, then in batches. The first failure is rolled back, and stops the
# rollout. See docs/guides/fleet.md.
#
#   ansible-playbook -i INVENTORY rollout.yaml -e bootstrap=envoy.yaml
#   ansible-playbook -i INVENTORY rollout.yaml -e binary=envoy
#
# epochd's file watch may apply the change, or even roll it back, between any two tasks. So the result is read from what
# serves in the end, not from the exit code of a restart.
- name: Roll out a change to Envoy
  hosts: envoy
  serial: [1, "{{ batch | default('25%') }}"]
  become: true
  gather_facts: false
  environment:
    EPOCHD_API_SOCKET: "{{ epochd_api_socket | default('/run/epochd/api.sock') }}"
  vars:
    epochd: "{{ epochd_path | default('epochd') | quote }}"
    service_name: "{{ epochd_service | default('envoy') }}"
    request_flags: --service {{ service_name | quote }} --reason ansible
    timeout_seconds: "{{ wait_seconds | default(900) }}"
    source: "{{ (binary if binary is defined else bootstrap) | expanduser | realpath }}"
    installed_envoy: "{{ envoy_path | default('/usr/local/bin/envoy') }}"
    target: "{{ installed_envoy if binary is defined else envoy_config | default('/etc/envoy/envoy.yaml') }}"
    # It runs in the unit's directory, because a bootstrap may have relative paths.
    validation: >-
      env -C / {{ epochd }} validate --envoy-path {{ installed_envoy | quote }}
      {% for arg in (settings.content | default('') | b64decode | from_yaml).services[service_name].envoy_args | default([]) %}
      --envoy-arg={{ arg | quote | replace('%', '%%') }}
      {% endfor %}
      --envoy-config %s
    digest: "{{ source_file.stat.checksum }}"
    # It exists until the host has a result, so that a run can finish one that was interrupted.
    backup: "{{ target }}.before-{{ digest[:12] }}"
    # These follow the latest `epochd status`.
    supervisor: "{{ status.stdout | from_json }}"
    service: "{{ supervisor.services[service_name] }}"
    probation: "{{ service.probation | default({'outcome': 'none'}) }}"
    digest_field: "{{ 'binaryDigest' if binary is defined else 'bootstrapDigest' }}"
    serving: "{{ service.epochs | selectattr('role', 'eq', 'newest') | map(attribute=digest_field) | join }}"
    rolled_back: >-
      {{ service.refused | selectattr('rolledBackFile', 'defined') | selectattr(digest_field, 'defined')
         | selectattr(digest_field, 'eq', digest) | map(attribute='refusal.detail') | list }}
  tasks:
    - name: Check the arguments
      ansible.builtin.assert:
        that: (bootstrap is defined) != (binary is defined) and source is file
        fail_msg: expected either -e bootstrap=FILE or -e binary=FILE, with an existing file
        quiet: true

    - name: Hash the new file
      ansible.builtin.stat: { path: "{{ source }}", checksum_algorithm: sha256 }
      register: source_file
      delegate_to: localhost
      become: false

    - &wait
      name: Wait until no handoff, probation or rollback is in progress
      ansible.builtin.command: "{{ epochd }} status --json"
      register: status
      changed_when: false
      check_mode: false
      # A binary's SHA-256 appears about a second after its start.
      until: >-
        status.rc != 0 or (service.phase == 'serving' and serving | length == 64
        and service.isDebouncing is undefined and service.waiting is undefined
        and probation.outcome != 'running' and probation.rollback.kind | default('') != 'pending')
      delay: 2
      retries: "{{ (30 if failure is defined else timeout_seconds | int) // 2 }}"

    - name: Remember which epochd runs
      ansible.builtin.set_fact: { first_pid: "{{ supervisor.pid }}" }

    # Root runs Envoy with them, so they must not come from the API of an unprivileged process.
    - name: Read Envoy's flags, if there is an epochd.yaml
      ansible.builtin.slurp: { src: "{{ epochd_config | default('/etc/epochd/epochd.yaml') }}" }
      register: settings
      failed_when: false
      no_log: true

    - name: Read the old file's owner and mode
      ansible.builtin.stat: { path: "{{ target }}", follow: true, get_checksum: false }
      register: old_file

    - name: Keep the old file
      ansible.builtin.copy: { src: "{{ target }}", dest: "{{ backup }}", remote_src: true, force: false, mode: "0600" }
      when: serving != digest

    - name: Find out whether this host has a change to finish
      ansible.builtin.stat: { path: "{{ backup }}", checksum_algorithm: sha256 }
      register: backup_file

    - name: Apply the change
      block:
        - name: Replace the file by a rename
          ansible.builtin.copy:
            <<: &target
              dest: "{{ target }}"
              owner: "{{ old_file.stat.uid | string }}"
              group: "{{ old_file.stat.gid | string }}"
              mode: "{{ old_file.stat.mode }}"
            src: "{{ source }}"
            validate: "{{ validation if bootstrap is defined and validate_bootstrap | default(true) | bool else omit }}"

        - *wait

        - name: Hot restart, unless the file watch has
          ansible.builtin.command: "{{ epochd }} restart --wait=probation {{ request_flags }}"
          timeout: "{{ timeout_seconds }}"
          when: serving != digest and not rolled_back

        - *wait

        - name: Check that the change serves and has passed its probation
          ansible.builtin.assert:
            that:
              - serving == digest and service.ready
              - supervisor.pid == first_pid | int
              # On a host that had this content before, the last probation may be that of another change.
              - >-
                  probation.outcome == 'passed' or
                  (not backup_file.stat.exists and (probation.outcome == 'none' or probation.rollback is defined))
            fail_msg: >-
              {{ 'epochd has restarted' if supervisor.pid != first_pid | int
                 else rolled_back | first | default(serving[:12] ~ ' serves, probation: ' ~ probation | to_json) }}
            quiet: true
          when: not ansible_check_mode

      rescue:
        - name: Remember the failure
          ansible.builtin.set_fact:
            failure: "{{ ansible_failed_result.stderr | default(ansible_failed_result.msg | default('timeout'), true) }}"

        - name: Undo the change
          when: backup_file.stat.exists
          block:
            - <<: *wait
              ignore_errors: true

            - name: Roll back, unless epochd has
              ansible.builtin.command: "{{ epochd }} rollback {{ request_flags }}"
              timeout: "{{ timeout_seconds }}"
              when: status.rc == 0 and serving == digest
              ignore_errors: true

            - <<: *wait
              ignore_errors: true

            # An old file that does not serve, for example because it was rolled back too, would be applied as new.
            - name: Restore the old file
              ansible.builtin.copy: { <<: *target, src: "{{ backup }}", remote_src: true }
              when: status.rc != 0 or serving in [digest, backup_file.stat.checksum]

            - name: Hot restart into the old file, if the rollback was not possible
              ansible.builtin.command: "{{ epochd }} restart {{ request_flags }}"
              timeout: "{{ timeout_seconds }}"
              when: status.rc != 0 or serving == digest

    - name: Remove the copy of the old file
      ansible.builtin.file: { path: "{{ backup }}", state: absent }

    - name: Report the failure
      ansible.builtin.fail:
        msg: "{{ 'rolled back' if backup_file.stat.exists else 'this run changed nothing to roll back' }}: {{ failure }}"
      when: failure is defined

    # Unlike max_fail_percentage, this counts unreachable hosts, and lets the rest of the batch finish.
    - name: Stop after a failure
      ansible.builtin.meta: end_play
      when: ansible_play_hosts | length < ansible_play_hosts_all | length
