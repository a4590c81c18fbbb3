#!/bin/bash
# Inside a Debian 13 system: builds for 64-bit Arm, and runs tests of what is about bytes and processors in an emulator.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
. "$root/deploy/common.sh"

need_packages build
dpkg --add-architecture arm64
apt-get -q update >/dev/null
mapfile -t libraries < <(packages_of build | sed -n 's/^lib.*-dev$/&:arm64/p')
apt-get -q -y install --no-install-recommends gcc-aarch64-linux-gnu qemu-user-static pkgconf:arm64 check:arm64 \
    "${libraries[@]}" >/dev/null
meson setup /build "$root" --cross-file "$root/tests/platforms/aarch64.ini" -Dtests=enabled --buildtype=debug >/dev/null
ninja -C /build | tail -1
# An emulated test takes some twenty times as long.
export CK_TIMEOUT_MULTIPLIER=30
tests=(address uuid config placement messages index wal_write event_line)
meson test -C /build --no-rebuild --suite unit --timeout-multiplier 30 "${tests[@]}" || true
passed=$(grep -c '"result": "OK"' /build/meson-logs/testlog.json)
echo "$passed passed, $((${#tests[@]} - passed)) failed"
