# A Debian system in a folder, from the mirror that this machine's apt uses. Sourced after common.sh, by
# deploy/base-image and tests/platforms.
# shellcheck shell=bash

# run WHAT LOG COMMAND...: quiet, unless it fails.
run() {
    local what=$1 log=$2
    shift 2
    say "$what"
    "$@" >"$log" 2>&1 </dev/null || { tail -30 "$log" >&2; fail "$what: failed"; }
}

# repository LABEL: where this machine's apt gets Debian's archive of that label.
repository() {
    # shellcheck disable=SC2016 # apt fills these in
    apt-get indextargets --format '$(LABEL) $(REPO_URI)' 'Created-By: Packages' 2>/dev/null |
        awk -v label="$1" '$1 == label && !found { print $2; found = 1 }'
}

# A proxy isn't written down in a new system; it is in the environment from then on.
use_proxy_of_apt() {
    local proxy=''
    eval "$(apt-config shell proxy Acquire::http::Proxy)"
    [[ -z $proxy ]] || export http_proxy=$proxy
}

# debian SUITE FOLDER LOG: the smallest system, whose apt is set up as this machine's.
debian() {
    local suite=$1 folder=$2 log=$3 mirror security include=()
    mirror=$(repository Debian)
    security=$(repository Debian-Security)
    use_proxy_of_apt
    [[ $mirror$security != *https:* ]] || include=(--include=ca-certificates)
    run "debootstrap $suite" "$log" \
        debootstrap --variant=minbase "${include[@]}" "$suite" "$folder" ${mirror:+"$mirror"}

    # Without a mirror of Debian's in this machine's apt, debootstrap wrote the one it chose.
    if [[ -n $mirror ]]; then
        {
            printf 'deb %s %s main\n' "$mirror" "$suite" "$mirror" "$suite-updates"
            [[ -z $security ]] || printf 'deb %s %s main\n' "$security" "$suite-security"
        } >"$folder/etc/apt/sources.list"
    fi
    apt-config dump Acquire::Check-Valid-Until Acquire::Check-Date >"$folder/etc/apt/apt.conf.d/90-of-the-builder"
    printf '#!/bin/sh\nexit 101\n' >"$folder/usr/sbin/policy-rc.d"
    chmod 755 "$folder/usr/sbin/policy-rc.d"
    cp --remove-destination /etc/resolv.conf "$folder/etc/resolv.conf"
}

# within FOLDER COMMAND...: runs it in that system.
within() {
    local folder=$1
    shift
    env DEBIAN_FRONTEND=noninteractive LC_ALL=C.UTF-8 chroot "$folder" "$@"
}
