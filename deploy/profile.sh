# Profile-guided builds, for packages, tarballs and images. A process that wakes up finds little of its code in the
# CPU's caches, and with a profile the compiler puts the code that requests use into fewer pages. Sourced after
# common.sh. Needs the packages of [profile].
# shellcheck shell=bash disable=SC2154 # root comes with common.sh

trained_programs=(supervisor/sierradb netd/sierradb-netd bucketd/sierradb-bucketd)

# build_with_profile DIR LINKER-ARGUMENTS MESON-OPTION...: builds instrumented programs in DIR, trains them, and builds
# everything with their profile. Code that the training doesn't reach is optimised as usual.
build_with_profile() {
    local dir=$1 links=$2
    shift 2
    # An earlier profile wouldn't fit a changed source. With b_lto, the first build generates its code only once.
    mkdir -p "$dir" && find "$dir/" -mindepth 1 -delete &&
        gcc -O2 -fPIC -c "$root/deploy/training.c" -o "$dir/training.o" &&
        meson setup "$dir" "$root" "$@" -Ddebug=false -Db_pgo=generate -Db_lto=true \
            -Dc_link_args="$links $dir/training.o -Wl,--wrap=_exit,--wrap=syscall -lgcov" &&
        ninja -C "$dir" ${JOBS:+-j "$JOBS"} "${trained_programs[@]}" &&
        train "$dir" 1 && train "$dir" 3 &&
        has_profile "$dir/netd" && has_profile "$dir/bucketd" &&
        meson configure "$dir" -Db_pgo=use -Db_lto=false -Dc_link_args="$links" \
            -Dc_args='-fprofile-partial-training -Wno-missing-profile' &&
        ninja -C "$dir" ${JOBS:+-j "$JOBS"}
}

has_profile() {
    [[ -n $(find "$1" -name main.c.gcda) ]] || { echo "the training left no profile in $1" >&2; return 1; }
}

# train DIR NODES: starts a store of so many nodes on a random loopback address, sends it requests, and stops it. The
# machine's own settings of SierraDB don't reach it.
train() (
    local dir=$1 count=$2 host=127.$((RANDOM % 250 + 1)).$((RANDOM % 256)).1 data index
    local cluster peers=() pids=()
    data=$(mktemp -d) || exit
    trap 'kill "${pids[@]}"; wait; rm -rf "$data"' EXIT
    echo "{cluster: {secret: $SRANDOM$SRANDOM$SRANDOM}, http: {address: ''}, segment: {size_bytes: 4MiB}}" \
        >"$data/config.yaml"
    for ((index = 0; index < count; index++)); do
        peers+=("$host:$((19190 + index))")
    done
    for ((index = 0; index < count; index++)); do
        cluster=(--cluster-address "${peers[index]}" --peers "$(IFS=, && echo "${peers[*]}")" -i "$index")
        [[ $count -gt 1 ]] || cluster=()
        env -i "$dir/supervisor/sierradb" -c "$data/config.yaml" -d "$data/$index" -l warn \
            --client-address "$host:$((19090 + index))" "${cluster[@]}" &
        pids+=($!)
    done
    until [[ $(redis-cli -h "$host" -p 19090 XADD ready '*' a b 2>&1) == [0-9]*-* ]]; do
        for index in "${!pids[@]}"; do
            kill -0 "${pids[index]}" || exit
        done
        sleep 0.1
    done
    send_requests "$host" 1 $((3000 / count)) && send_requests "$host" 16 $((20000 / count))
)

# send_requests HOST CLIENTS COUNT: what applications do most, so many times each.
send_requests() {
    local text request words stream=order-__rand_int__
    text=$(seq -s , 1000 1050)
    for request in "XADD $stream * event_name ItemAdded payload $text" \
        "EAPPEND $stream ItemAdded EXPECTED_VERSION any PAYLOAD $text" \
        "XADD $stream IDMP service __rand_int__-__rand_int__ * event_name ItemAdded payload $text" \
        "ECOMMIT REQUEST __rand_int__-__rand_int__-__rand_int__ EVENT $stream ItemAdded $text TAGS item:__rand_int__" \
        "XRANGE $stream - +" "ESCAN $stream - +"; do
        read -ra words <<<"$request"
        redis-benchmark -h "$1" -p 19090 -c "$2" -n "$3" -r 10000 --csv "${words[@]}" || return
    done
}
