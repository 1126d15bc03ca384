#!/bin/sh
# Runs after removal and deletes everything except the user's files in /etc/epochd. A deb keeps its state until purged.
set -e
case "$1" in remove | purge | 0) ;; *) exit 0 ;; esac
# The directory may still contain epochd.previous from `epochd upgrade`.
rm -rf /usr/lib/epochd
[ ! -d /run/systemd/system ] || systemctl daemon-reload
[ "$1" != remove ] || exit 0
rm -rf /var/lib/epochd /run/epochd
if getent passwd epochd >/dev/null; then userdel epochd; fi
