#!/bin/sh
# Drains and stops epochd before a removal ($1 is "remove" for deb, 0 for rpm). An upgrade leaves it running.
set -e
case "$1" in remove | 0) ;; *) exit 0 ;; esac
[ ! -d /run/systemd/system ] || systemctl --quiet disable --now epochd
