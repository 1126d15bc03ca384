#!/bin/sh
# Runs after the deb or rpm is installed or upgraded. It never restarts epochd, which would drop Envoy's connections.
set -e
if command -v systemd-sysusers >/dev/null; then systemd-sysusers epochd.conf; fi
[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload
systemctl --quiet is-active epochd || exit 0
# Pass --no-install because the package manager has already installed the file.
if ! epochd upgrade --to /usr/lib/epochd/epochd --no-install --reason "package upgrade"; then
  echo "epochd: the previous epochd and its Envoy are still running. Fix the error above, then run" >&2
  echo "epochd:   epochd upgrade --to /usr/lib/epochd/epochd --no-install" >&2
fi
