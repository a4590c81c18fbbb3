# Shell functions that deploy/run, deploy/example-flights and tests/run share: install what is missing,
# build, make the Python environment. Sourced by bash with `set -euo pipefail`; $root is the project's folder.

# tests/install puts toolchains here if those of the machine are too old.
PATH=$root/build/toolchains/node/bin:$root/build/toolchains/java/bin:$PATH

say() {
    printf '==> %s\n' "$*" >&2
}

fail() {
    printf 'error: %s\n' "$*" >&2
    exit 1
}

# Packages of the named sections of deploy/packages.txt, as this Debian calls them.
packages_of() {
    local section release
    release=$(. /etc/os-release && echo "${VERSION_ID:-13}") # testing has no number
    for section in "$@"; do
        awk -v want="[$section]" -v release="$((${release%%.*} < 13 ? 12 : 13))" '
            /^\[/ { on = ($1 == want); found = found || on; next }
            on && NF && $1 !~ /^#/ && (NF == 1 || $2 == release) { print $1 }
            END { exit !found }' "$root/deploy/packages.txt" ||
            fail "deploy/packages.txt has no section [$section]"
    done | sort -u
}

# Those of its arguments that aren't installed.
packages_missing() {
    local name
    for name in "$@"; do
        [[ "$(dpkg-query -W -f='${db:Status-Abbrev}' "$name" 2>/dev/null)" == ii* ]] || echo "$name"
    done
}

apt() {
    local sudo=()
    if [[ $EUID -ne 0 ]]; then
        command -v sudo >/dev/null || fail "installing packages needs root: run as root or install sudo"
        sudo=(sudo)
    fi
    # Steps of tests/run install at the same time, and apt waits only for some of its locks.
    flock --close "$root/deploy/packages.txt" \
        "${sudo[@]}" env DEBIAN_FRONTEND=noninteractive apt-get -y -q -o DPkg::Lock::Timeout=300 "$@"
}

# Installs what is missing of the named sections; the package lists are fetched only if they are
# absent or too old to be of use.
need_packages() {
    command -v dpkg-query >/dev/null ||
        fail "this is not Debian: install what deploy/packages.txt names and build with meson"
    local missing
    mapfile -t missing < <(packages_missing $(packages_of "$@"))
    [[ ${#missing[@]} -gt 0 ]] || return 0
    say "installing ${missing[*]}"
    local log
    log=$(mktemp)
    if ! apt install --no-install-recommends "${missing[@]}" >"$log" 2>&1; then
        apt update >"$log" 2>&1 || { cat "$log" >&2; fail "apt-get update failed"; }
        apt install --no-install-recommends "${missing[@]}" >"$log" 2>&1 ||
            { cat "$log" >&2; fail "apt-get install failed"; }
    fi
    rm -f "$log"
    mapfile -t missing < <(packages_missing "${missing[@]}")
    [[ ${#missing[@]} -eq 0 ]] || fail "still not installed: ${missing[*]}"
}

# targets_outside DIR PATTERN: what a build in DIR makes, but for the paths that begin with this regular expression.
targets_outside() {
    ninja -C "$1" build.ninja >&2
    ninja -C "$1" -t query all | sed -n 's/^    //p' | grep -vE "^(meson-|$2)"
}

# build [--without PATTERN] DIR MESON-OPTION...: configures where needed and builds. A folder whose configuration was
# interrupted is configured anew. One at a time for each folder. JOBS, if set, limits the compilers that run at once.
build() {
    local without='' targets=()
    [[ $1 != --without ]] || { without=$2; shift 2; }
    local dir=$1
    shift
    mkdir -p "$dir"
    (
        flock 9
        if [[ ! -f "$dir/build.ninja" ]]; then
            rm -rf "$dir/meson-private" "$dir/meson-info" "$dir/meson-logs"
            meson setup "$dir" "$root" "$@" || exit 1
        fi
        [[ -z $without ]] || mapfile -t targets < <(targets_outside "$dir" "$without")
        ninja -C "$dir" ${JOBS:+-j "$JOBS"} "${targets[@]}"
    ) 9>"$dir/.lock"
}

# -O2 with the symbols that perf and backtraces need; ASSERT isn't NDEBUG's, so it stays in any case.
release_options=(--buildtype=release -Doptimization=2 -Ddebug=true -Db_ndebug=false)
asan_options=(--buildtype=debugoptimized -Db_sanitize=address,undefined -Db_lundef=false)

# venv PIP-ARGUMENT...: the project's .venv with these packages. A stamp in it says what was
# installed, so that the second time costs nothing and an interrupted first time is done again.
venv() {
    local argument files=() stamp
    for argument in "$@"; do
        [[ ! -f "$argument" ]] || files+=("$argument")
    done
    stamp="$root/.venv/.done-$(printf '%s\n' "${@#"$root"/}" | cat - "${files[@]}" | sha256sum | cut -c1-16)"
    [[ ! -f "$stamp" ]] || return 0
    mkdir -p "$root/.venv"
    (
        flock 9
        # Python compiles what it imports, which is a small part.
        install=("$root/.venv/bin/python" -m pip install --quiet --disable-pip-version-check --no-compile)
        say "installing into .venv: $*"
        if [[ ! -x "$root/.venv/bin/pip" ]]; then
            # .python-version is the newest that has builds of all packages. Without it, Debian's of [python] serves.
            python=python$(<"$root/.python-version")
            if ! "$python" -c 'import ensurepip' 2>/dev/null; then
                say "$python is missing, or lacks ensurepip: using $(/usr/bin/python3 --version) instead"
                python=/usr/bin/python3
            fi
            "$python" -m venv "$root/.venv"
            # Debian 12's pip takes twice as long to install the tests' packages.
            "${install[@]}" pip==26.3.1
        fi
        "${install[@]}" "$@"
        touch "$stamp"
    ) 9>"$root/.venv/.lock"
}
