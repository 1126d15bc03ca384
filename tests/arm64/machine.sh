#!/bin/bash
# Registers the emulator $1 for arm64 executables, prints "ready" and sleeps. Run it in a new user namespace (Linux 6.7
# or newer), so that the binfmt_misc rule lasts only as long as this process and does not affect the host.
set -e
mount -t binfmt_misc binfmt_misc /proc/sys/fs/binfmt_misc
magic='\x7fELF\x02\x01\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\x02\x00\xb7\x00'
mask='\xff\xff\xff\xff\xff\xff\xff\x00\xff\xff\xff\xff\xff\xff\xff\xff\xfe\xff\xff\xff'
printf '%s' ":arm64:M::$magic:$mask:$1:F" >/proc/sys/fs/binfmt_misc/register
echo ready
exec sleep infinity
