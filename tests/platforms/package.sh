#!/bin/bash
# Inside a fresh Debian system with systemd: somebody installs the package, and lives with it.
#   package.sh SIERRADB.deb NEWER.deb
set -uo pipefail
. "$(dirname "${BASH_SOURCE[0]}")/expect.sh"

package=$1 newer=$2
config=/etc/sierradb/sierradb.yaml
data=/var/lib/sierradb
export DEBIAN_FRONTEND=noninteractive
events() { sierradb tail --all --from start --no-follow --json; }
answers() { within_s 120 says '^PONG' sierradb run PING; }
has_failed_often() { [[ $(systemctl show --property NRestarts --value sierradb) -gt 6 ]]; }

expect "apt installs it" apt-get install -q -y "$package"
expect "the node is there at once" answers
for file in /usr/share/man/man1/sierradb.1.gz /usr/share/bash-completion/completions/sierradb.bash \
    /usr/share/zsh/vendor-completions/_sierradb; do
    expect "the package brings it" test -s "$file"
done
expect "its files have checksums" grep -q ' usr/bin/sierradb$' /var/lib/dpkg/info/sierradb.md5sums
expect "the configuration may hold a password" says '^640 root sierradb$' stat -c '%a %U %G' "$config"
expect "events are the service's alone" says '^700 sierradb$' stat -c '%a %U' "$data"
expect "status finds the node" says "data in $data" sierradb status

expect "an event is stored" says '^stream_version 0' sierradb run EAPPEND tea Brewed PAYLOAD green
printf '{"stream":"tea","name":"Poured","payload":{"cup":%d}}\n' {1..500} >/tmp/lines
expect "and many" says '^500 events' sierradb append </tmp/lines
events >/tmp/before
expect "all are read" test "$(wc -l </tmp/before)" = 501
expect "it starts again" systemctl restart sierradb
expect "and answers" answers
expect "with the same events" cmp /tmp/before <(events)

# An address that comes late, as with DHCP: systemd's own limit are five starts in ten seconds.
cp -p "$config" /tmp/config
sed -i 's/^  client_address: .*/  client_address: 192.0.2.7:9090/' "$config"
systemctl restart sierradb
expect "without its address it fails again and again" within_s 240 has_failed_often
ip address add 192.0.2.7/32 dev lo
expect "and starts when the address is there" answers
cp -p /tmp/config "$config"

echo '# mine' >>"$config"
expect "it can be upgraded" apt-get install -q -y "$newer"
# shellcheck disable=SC2016 # dpkg-query fills it in
expect "the newer one is there" says '\+newer$' dpkg-query -W -f '${Version}\n' sierradb
expect "the upgraded node answers" answers
expect "the upgrade keeps the events" cmp /tmp/before <(events)
expect "and the configuration" grep -q '^# mine' "$config"

expect "it can be removed" apt-get remove -q -y sierradb
expect "then no node runs" test -z "$(pidof sierradb)"
expect "its configuration stays" grep -q '^# mine' "$config"
expect "purge says what it keeps" says "events in $data are kept" apt-get purge -q -y sierradb
expect "and deletes the configuration" test ! -e /etc/sierradb
expect "it can be installed again" apt-get install -q -y "$package"
expect "the new node answers" answers
expect "and has the events" cmp /tmp/before <(events)
[[ $failed -eq 0 ]] || journalctl --no-pager -u sierradb | tail -50
finish
