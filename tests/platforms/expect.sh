# For scripts that run inside a Debian system: expectations, and a node to wait for.
# shellcheck shell=bash

passed=0 failed=0

# expect WHAT COMMAND...: what the command must do, and the command.
expect() {
    local what=$1 said
    shift
    if said=$("$@" 2>&1); then
        passed=$((passed + 1))
    else
        failed=$((failed + 1))
        printf 'FAILED: %s: %s: %s\n' "$what" "$*" "$said"
    fi
}

# within_s SECONDS COMMAND...: tries until it succeeds; says what the last try said.
within_s() {
    local until=$((SECONDS + $1)) said
    shift
    until said=$("$@" 2>&1); do
        [[ $SECONDS -lt $until ]] || { printf 'timed out: %s\n' "$said"; return 1; }
        sleep 0.1
    done
}

# says PATTERN COMMAND...: the command's output has it.
says() {
    local pattern=$1 said
    shift
    said=$("$@" 2>&1)
    printf '%s\n' "$said"
    grep -qE -e "$pattern" <<<"$said"
}

# page PATH: what the console answers.
page() {
    exec 3<>/dev/tcp/127.0.0.1/9290 && printf 'GET %s HTTP/1.0\r\nHost: localhost\r\n\r\n' "$1" >&3 && cat <&3
}

finish() {
    echo "$passed passed, $failed failed"
    [[ $failed -eq 0 ]]
}
