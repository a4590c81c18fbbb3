#!/bin/bash
# Boots the Debian system in a folder, with its own systemd, processes and network; ends when that does. Needs root.
#   boot.sh FOLDER [SHARED]        SHARED is a folder that the system has at /mnt/shared
# It calls itself a second time, as the first process of the new system.
set -euo pipefail
cd "$1"
if [[ $$ -ne 1 ]]; then
    # systemd manages what is below its own control group, so it gets one.
    mkdir -p groups
    trap 'umount --lazy groups' EXIT
    mount -t cgroup2 none groups
    group=groups/sierradb-test-$$
    mkdir "$group"
    echo $$ >"$group/cgroup.procs"
    unshare --mount --pid --net --uts --ipc --cgroup --fork --kill-child "${BASH_SOURCE[0]}" "$@" || true
    echo $$ >groups/cgroup.procs
    find "$group" -depth -type d -exec rmdir {} +
    exit
fi

mount --make-rprivate /
mount --bind . "$1"
cd "$1"
[[ $# -eq 1 ]] || mount --mkdir --bind "$2" mnt/shared
# It sees enough of the machine to start, and can change nothing there: systemd also sets values of the kernel and the
# modes of devices.
mount -t proc proc proc
mount --bind proc/sys proc/sys
mount -o remount,bind,ro proc/sys
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 none sys/fs/cgroup
mount -t tmpfs tmpfs run
mount -t tmpfs tmpfs dev
for device in null:3 zero:5 full:7 random:8 urandom:9 console:3; do
    mknod -m 666 "dev/${device%:*}" c 1 "${device#*:}"
done
mkdir dev/pts
mount -t devpts -o newinstance,ptmxmode=0666 devpts dev/pts
ln -s pts/ptmx dev/ptmx
ln -s /proc/self/fd dev/fd
ip link set lo up
mkdir -p mnt/host
pivot_root . mnt/host
exec env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin container=sierradb chroot . \
    sh -c 'umount --lazy /mnt/host &&
        exec setpriv --bounding-set=-sys_boot,-sys_module,-sys_time /lib/systemd/systemd'
