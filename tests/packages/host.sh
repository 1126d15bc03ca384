#!/bin/bash
# Boots systemd on an in-memory overlay of this machine's root, for testing packages. /mnt/upper holds all changes. The
# network and /dev/shm are shared with the host. The content of $1/put is copied into the new root.
set -e
dir=$1
mount --make-rprivate /
mkdir "$dir/layer"
mount -t tmpfs tmpfs "$dir/layer"
mkdir "$dir"/layer/{upper,work,root}
root=$dir/layer/root
mount -t overlay -o "lowerdir=/,upperdir=$dir/layer/upper,workdir=$dir/layer/work" overlay "$root"
rm -rf "$root"/etc/systemd/system
cp -a "$dir/put/." "$root/"
mount --rbind /dev "$root/dev"
mount -t proc proc "$root/proc"
mount --rbind /sys "$root/sys"
for path in run tmp var/tmp; do mount -t tmpfs -o mode=1777 tmpfs "$root/$path"; done
chmod 755 "$root/run"
mkdir -p "$root/run/systemd" "$root/run/lock"
# systemd needs cgroups to track a unit's processes. Use cgroup v2 if the kernel allows it, otherwise v1.
mount -t cgroup2 cgroup2 "$root/sys/fs/cgroup" 2>/dev/null || {
  mount -t tmpfs tmpfs "$root/sys/fs/cgroup"
  mkdir -p "$root/sys/fs/cgroup/systemd"
  mount -t cgroup -o none,name=systemd cgroup "$root/sys/fs/cgroup/systemd"
}
mount --bind "$dir/layer" "$root/mnt"
cd "$root"
pivot_root . srv
umount -l /srv
export container=docker
exec /lib/systemd/systemd --system --unit=idle.target --log-target=console --show-status=no
