# Shell functions that deploy/run, deploy/example-flights and tests/run share: install what is missing,
# build, make the Python environment. Sourced by bash with `set -euo pipefail`; $root is the project's folder.

# Toolchains go here if those of the machine are too old.
toolchains=$root/build/toolchains
PATH=$toolchains/bin:$toolchains/node/bin:$toolchains/java/bin:$PATH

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

# Fails unless the compiler knows C23 by that name. meson.build has the same check.
need_compiler() {
    local compiler=${CC:-cc}
    $compiler -std=gnu23 -fsyntax-only -x c /dev/null 2>/dev/null ||
        fail "SierraDB needs GCC 14 or clang 18, or newer, and $compiler isn't: build on Debian 13, or set CC"
}

# conda_forge FOLDER PACKAGE...: installs the packages into that folder of the toolchains.
conda_forge() {
    micromamba create --yes --quiet --prefix "$toolchains/$1" --override-channels --channel conda-forge "${@:2}"
}

# install_python VERSION: installs it as python/bin/pythonVERSION of the toolchains, since Debian 13 has only an older
# one. It comes from conda-forge if micromamba is in PATH. Otherwise uv, which is on PyPI, fetches its own build.
install_python() {
    say "installing Python $1 into build/toolchains"
    rm -rf "$toolchains/python"
    if command -v micromamba >/dev/null; then
        conda_forge python "python=$1"
        return
    fi
    need_packages python
    /usr/bin/python3 -m venv "$toolchains/uv" &&
        "$toolchains/uv/bin/pip" install --quiet --disable-pip-version-check uv==0.13.8 &&
        "$toolchains/uv/bin/uv" python install --no-bin --install-dir "$toolchains/uv/pythons" "$1" &&
        ln -sr "$toolchains/uv/pythons/cpython-$1"-* "$toolchains/python"
}

# python_of VERSION PROGRAM: prints the program's real path if it is that Python, and can make virtual environments.
python_of() {
    env -C "$root" "$2" -c 'import ensurepip, os, sys
sys.version.startswith(sys.argv[1] + ".") or sys.exit(1)
print(os.path.realpath(sys.executable))' "$1" 2>/dev/null
}

# Makes python3 in PATH the version in .python-version, the newest that has builds of all the tests' packages. The
# machine's own serves if it has one. The server's build doesn't need this.
need_python() {
    local version found
    version=$(<"$root/.python-version")
    mkdir -p "$toolchains/bin"
    (
        flock 9
        [[ ! -x $toolchains/bin/python$version ]] || exit 0
        found=$(python_of "$version" "python$version") ||
            { install_python "$version" >&2 && found=$(python_of "$version" "$toolchains/python/bin/python3"); } ||
            fail "this needs Python $version, which couldn't be installed: put python$version into PATH"
        ln -sf "$found" "$toolchains/bin/python3"
        ln -sf "$found" "$toolchains/bin/python$version"
    ) 9>"$toolchains/.python-lock"
    hash -r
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
    local argument files=() stamp python
    for argument in "$@"; do
        [[ ! -f "$argument" ]] || files+=("$argument")
    done
    stamp="$root/.venv/.done-$(printf '%s\n' "${@#"$root"/}" | cat - "${files[@]}" | sha256sum | cut -c1-16)"
    python=$root/.venv/bin/python$(<"$root/.python-version")
    need_python
    [[ ! -f $stamp || ! -x $python ]] || return 0
    mkdir -p "$root/.venv"
    (
        flock 9
        say "installing into .venv: $*"
        [[ -x $python && -x $root/.venv/bin/pip ]] || python3 -m venv --clear "$(realpath "$root/.venv")"
        # Python compiles what it imports, which is a small part.
        "$python" -m pip install --quiet --disable-pip-version-check --no-compile "$@"
        touch "$stamp"
    ) 9<"$root/.venv"
}
