#!/bin/bash
# Runs a command in /src of the Debian system in a folder, as a privileged container would: with this machine's network
# and devices, and none of its files or variables. Mounts and processes end with the command. Needs root.
#   enter.sh [--logs DIR] FOLDER COMMAND...        DIR is the system's /src/build-logs
# It calls itself a second time, as the first process of the system.
set -euo pipefail
[[ $$ -eq 1 ]] || exec unshare --mount --pid --fork --kill-child "${BASH_SOURCE[0]}" "$@"

logs=''
[[ $1 != --logs ]] || { logs=$2; shift 2; }
folder=$(realpath "$1")
shift
mount --bind "$folder" "$folder"
[[ -z $logs ]] || mount --mkdir --bind "$logs" "$folder/src/build-logs"
cd "$folder"
mount -t proc proc proc
mount --rbind /sys sys
mount --rbind /dev dev
# After a chroot alone, the kernel would refuse the user namespaces that tests make.
mkdir -p mnt/host
pivot_root . mnt/host
# The shell stays, and reaps the processes whose parents tests kill.
# shellcheck disable=SC2016 # the inner shell's
exec env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=/root ${http_proxy:+http_proxy="$http_proxy"} \
    ${SIERRADB_TEST_PORT:+SIERRADB_TEST_PORT="$SIERRADB_TEST_PORT"} \
    chroot . bash -c 'umount --lazy /mnt/host && cd /src && "$@"; exit' bash "$@"
