#!/bin/sh
# After the files of the deb or the rpm are there, new or upgraded. Never restarts epochd: that would cut what Envoy serves.
set -e
if command -v systemd-sysusers >/dev/null; then systemd-sysusers epochd.conf; fi
[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload
systemctl --quiet is-active epochd || exit 0
# --no-install: the package manager has installed the file already.
if ! epochd upgrade --to /usr/lib/epochd/epochd --no-install --reason "package upgrade"; then
  echo "epochd: the previous epochd and its Envoy are still running. Fix the error above, then run" >&2
  echo "epochd:   epochd upgrade --to /usr/lib/epochd/epochd --no-install" >&2
fi
