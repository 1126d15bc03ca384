# The first container becomes slot a. Its readiness probe is removed, because it would take the pod out of its Service
# during an image change even though the other slot serves. `epochd-ready` reports readiness for both slots.
- { op: add, path: /spec/template/spec/containers/0/readinessProbe, value: {} }
- { op: remove, path: /spec/template/spec/containers/0/readinessProbe }
- op: add
  path: /spec/template/spec/containers/0/env/-
  value: { name: EPOCHD_SLOT_FILE, value: /etc/epochd-pod/active-slot }
- op: add
  path: /spec/template/spec/containers/0/volumeMounts/-
  value: { name: epochd-pod, mountPath: /etc/epochd-pod, readOnly: true }
- { op: copy, from: /spec/template/spec/containers/0, path: /spec/template/spec/containers/1 }
- { op: replace, path: /spec/template/spec/containers/1/name, value: epochd-slot-b }
- { op: add, path: /spec/template/spec/containers/0/env/-, value: { name: EPOCHD_SLOT, value: a } }
- { op: add, path: /spec/template/spec/containers/1/env/-, value: { name: EPOCHD_SLOT, value: b } }
