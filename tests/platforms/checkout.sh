#!/bin/bash
# Inside a Debian system, `deploy/run` starts a node, which stores, reads and has a console.
set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.." || exit
. tests/platforms/expect.sh

sierradb=build/supervisor/sierradb
deploy/run &
node=$!
answers() { says '^PONG' "$sierradb" run PING >/dev/null; }
answers_or_has_ended() { answers || [[ ! -d /proc/$node ]]; }
if ! within_s 1800 answers_or_has_ended || ! answers; then
    echo "FAILED: deploy/run: no node answers"
    kill "$node"
    echo "0 passed, 1 failed"
    exit 1
fi
expect "an event is stored" says '^stream_version 0' "$sierradb" run EAPPEND tea Brewed PAYLOAD green
expect "and read" says 'tea 0 Brewed green' "$sierradb" tail tea --from start --no-follow
expect "the node is well" within_s 120 says '^HTTP/1.. 200' page /healthz
expect "the console has its page" says '<title>SierraDB' page /
expect "and figures" says '^sierradb_' page /metrics
expect "no process of the node ended meanwhile" says '^webd +[0-9]+ +up +[^ ]+ +0 ' "$sierradb" status
"$sierradb" stop
wait "$node" # `expect` has a subshell, which can't wait for this shell's child
expect "it stops cleanly" test $? -eq 0
expect "meson test builds and runs a test" says '^Ok: +1' meson test -C build uuid
finish
