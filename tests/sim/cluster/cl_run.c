/* One run in a process of its own; shrinking. */
#include "tests/sim/cluster/cl_run.h"

#include <errno.h>
#include <malloc.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "tests/sim/planted/planted.h"
#include "tests/sim/cluster/cl_internal.h"

/* SLOWDOWN is how many times as much CPU a run may take in this build. */
#if defined(__SANITIZE_ADDRESS__)
#include <sanitizer/lsan_interface.h>
#define LEAKS()  __lsan_do_recoverable_leak_check()
#define SLOWDOWN 10u
#else
#define LEAKS()  0
#define SLOWDOWN 1u
#endif

const char *const cl_plant_names[] = {
    [PLANT_NONE] = "nothing",
    [PLANT_ACK_BEFORE_SYNC] = "ack-before-sync",
    [PLANT_GRANT_BEFORE_SYNC] = "grant-before-sync",
    [PLANT_COMMIT_BY_LAST_IDX] = "commit-by-last-idx",
    [PLANT_COMMIT_OLD_TERM] = "commit-old-term",
    [PLANT_NO_NOOP] = "no-noop",
    [PLANT_NO_PREV_CHECK] = "no-prev-check",
    [PLANT_CUT_ON_SHORT_APPEND] = "cut-on-short-append",
    [PLANT_CONFLICT_BEFORE_COMMIT] = "conflict-before-commit",
    [PLANT_WATERMARK_INCLUSIVE] = "watermark-inclusive",
    [PLANT_ROT_AS_TORN] = "rot-as-torn",
    [PLANT_CUT_AS_TORN] = "cut-as-torn",
    [PLANT_READY_TOO_EARLY] = "ready-too-early",
    [PLANT_EMPTY_DISK_VOTES] = "empty-disk-votes",
    [PLANT_OFFSET_WITHOUT_SEGMENT] = "offset-without-segment",
    [PLANT_MISSING_AS_EMPTY] = "missing-as-empty",
    [PLANT_TRUST_COMMITTED] = "trust-committed",
    [PLANT_EMPTIED_ANSWERS] = "emptied-answers",
    [PLANT_TERMS_AGAIN] = "terms-again",
    [PLANT_GUARDS_FIRST] = "guards-first",
    [PLANT_GUARDS_ON_COMMITTED] = "guards-on-committed",
    [PLANT_HALF_VISIBLE] = "half-visible",
    [PLANT_REPEATED_ANEW] = "repeated-anew",
    [PLANT_LIST_UNCOMMITTED] = "list-uncommitted",
    [PLANT_FEED_UNCOMMITTED] = "feed-uncommitted",
    [PLANT_LET_GO_UNSETTLED] = "let-go-unsettled",
    [PLANT_CHANGE_UNSETTLED] = "change-unsettled",
    [PLANT_TWO_CHANGES] = "two-changes",
    [PLANT_SEND_UNSYNCED] = "send-unsynced",
    [PLANT_ONE_TO_TWO] = "one-to-two",
    [PLANT_OLD_WANTED] = "old-wanted",
    [PLANT_LET_GO_AT_ONCE] = "let-go-at-once",
    [PLANT_TERMS_NOT_COMPARED] = "terms-not-compared",
    [PLANT_NEWCOMER_FOUNDS] = "newcomer-founds",
    [PLANT_SHOWN_UNCOMMITTED] = "shown-uncommitted",
    [PLANT_DEPOSED_SHOWS] = "deposed-shows",
    [PLANT_FILTER_SKIPS] = "filter-skips",
    [PLANT_GROUP_ANSWERS_EARLY] = "group-answers-early",
    [PLANT_NEWEST_KEPT] = "newest-kept",
    [PLANT_ACKS_FIRST] = "acks-first",
    [PLANT_GROUPS_OF_OTHER_FILE] = "groups-of-other-file",
    [PLANT_GROUP_LOOKS_TOO_FAR] = "group-looks-too-far",
    [PLANT_RISE_EARLY] = "rise-early",
    [PLANT_FIRST_NOT_CARRIED] = "first-not-carried",
    [PLANT_ERASED_NOTED_EARLY] = "erased-noted-early",
    [PLANT_ERASED_KEPT_AFTER_REPAIR] = "erased-kept-after-repair",
    [PLANT_CUTS_KEPT] = "cuts-kept",
    [PLANT_END_NOT_COMPARED] = "end-not-compared",
    [PLANT_ERASURES_NOT_LOADED] = "erasures-not-loaded",
    [PLANT_RETRY_UNERASES] = "retry-unerases",
    [PLANT_ERASED_SENT_AGAIN] = "erased-sent-again",
    [PLANT_SHELF_UNTRIMMED] = "shelf-untrimmed",
    [PLANT_SHELF_FIRST_LOST] = "shelf-first-lost",
    [PLANT_RUN_NOT_ERASED] = "run-not-erased",
    [PLANT_RUN_MERGED_NOT_ERASED] = "run-merged-not-erased",
    [PLANT_RUN_KEEPS_TRIMMED] = "run-keeps-trimmed",
    [PLANT_MERGE_IN_ROUND] = "merge-in-round",
    [PLANT_RUN_SHOWS_ERASED] = "run-shows-erased",
    [PLANT_RUN_UNTRIMMED] = "run-untrimmed",
    [PLANT_IDLE_SEGMENT_STAYS] = "idle-segment-stays",
    [PLANT_LANES] = "lanes",
    [PLANT_FIT] = "fit",
    [PLANT_ABOVE_HIGH] = "above-high",
    [PLANT_INHERIT] = "inherit",
    [PLANT_RAISE_HIGH] = "raise-high",
    [PLANT_BOUND] = "bound",
    [PLANT_BOUND_COMMITTED] = "bound-committed",
    [PLANT_DRAIN] = "drain",
    [PLANT_SETTLED] = "settled",
    [PLANT_PROOF] = "proof",
    [PLANT_STICKY] = "sticky",
    [PLANT_OLD_WAITS] = "old-waits",
    [PLANT_HIGH_NOT_IN_CHECKPOINT] = "high-not-in-checkpoint",
    [PLANT_HIGH_LOST_BY_REPAIR] = "high-lost-by-repair",
    [PLANT_EMPTIED_UNSTAMPED] = "emptied-unstamped",
    [PLANT_DUPLICATE_STAMPED] = "duplicate-stamped",
    [PLANT_SHELF_WITHOUT_REACHED] = "shelf-without-reached",
    [PLANT_CHAIN] = "chain",
    [PLANT_LEARN_ACKS] = "learn-acks",
    [PLANT_LEARN_READS] = "learn-reads",
    [PLANT_LEARN_AT_START] = "learn-at-start",
    [PLANT_CLOSE_BEHIND_OWN] = "close-behind-own",
    [PLANT_NO_CLOCK] = "no-clock",
    [PLANT_REACH_LAST] = "reach-last",
    [PLANT_GAP_AT_HUB] = "gap-at-hub",
    [PLANT_DRAWN_AFTER_CLOCK] = "drawn-after-clock",
    [PLANT_DRAWN_AFTER_ANEW] = "drawn-after-anew",
    [PLANT_RETRY_UNMARKED] = "retry-unmarked",
    [PLANT_ORDER_LOST] = "order-lost",
    [PLANT_ANSWERED_TWICE] = "answered-twice",
    [PLANT_GAP_AT_SEAM] = "gap-at-seam",
    [PLANT_UNKNOWN_AS_REFUSED] = "unknown-as-refused",
    [PLANT_DIVIDED_ENTRY_KEPT] = "divided-entry-kept",
    [PLANT_DIVIDED_CHANGES_LOST] = "divided-changes-lost",
    [PLANT_DIVIDED_RENUMBERED] = "divided-renumbered",
    [PLANT_DIVIDED_WITH_CUT] = "divided-with-cut",
    [PLANT_DIVIDED_AS_NEW] = "divided-as-new",
    [PLANT_DIVIDED_UNBOUND] = "divided-unbound",
    [PLANT_ZONES_COUNT_EARLY] = "zones-count-early",
    [PLANT_LEVEL_BEYOND_LIMIT] = "level-beyond-limit",
    [PLANT_ZONE_NOT_HASHED] = "zone-not-hashed",
    [PLANT_SILENT_STAYS_WANTED] = "silent-stays-wanted",
    [PLANT_ACKS_FORGOTTEN] = "acks-forgotten",
    [PLANT_START_KNOWS_ALL] = "start-knows-all",
    [PLANT_NO_WITNESS] = "no-witness",
    [PLANT_LATEST_FROM_HUB] = "latest-from-hub",
    [PLANT_ROUND_JOINED] = "round-joined",
    [PLANT_INDEX_UNPROVEN] = "index-unproven",
    [PLANT_ASCENDING] = "ascending",
    [PLANT_ALL_KEYS_AT_ONCE] = "all-keys-at-once",
    [PLANT_HOLD_COMMIT_KEY] = "hold-commit-key",
    [PLANT_HOLD_WRITTEN] = "hold-written",
    [PLANT_HOLD_WATCHED] = "hold-watched",
    [PLANT_HOLD_LOGGED] = "hold-logged",
    [PLANT_ANSWER_COMMITTED] = "answer-committed",
    [PLANT_OWN_HOLD] = "own-hold",
    [PLANT_PLAIN_WAITS] = "plain-waits",
    [PLANT_LEAVE_FRAME] = "leave-frame",
    [PLANT_SAME_WRITER] = "same-writer",
    [PLANT_DUPLICATES_FIRST] = "duplicates-first",
    [PLANT_DEADLINE] = "deadline",
    [PLANT_LATE_NEVER_WAITS] = "late-never-waits",
    [PLANT_SKIP_STORED] = "skip-stored",
    [PLANT_SETTLED_LAST] = "settled-last",
    [PLANT_PROMISE_FIRST] = "promise-first",
    [PLANT_PROMISE_DURABLE] = "promise-durable",
    [PLANT_SAME_TRANSACTION] = "same-transaction",
    [PLANT_UNREADABLE_IS_UNKNOWN] = "unreadable-is-unknown",
    [PLANT_ASK_IF_MAYBE] = "ask-if-maybe",
    [PLANT_TOKEN_FIRST] = "token-first",
    [PLANT_OVERDUE] = "overdue",
    [PLANT_READS_WAIT] = "reads-wait",
    [PLANT_SHELF_HIDES] = "shelf-hides",
    [PLANT_SHELF_NOT_HELD] = "shelf-not-held",
    [PLANT_HOLD_ACKS] = "hold-acks",
    [PLANT_COMMIT_ABOVE] = "commit-above",
    [PLANT_PARTS_ABOVE] = "parts-above",
    [PLANT_CUT_PREPARE_HOLDS] = "cut-prepare-holds",
    [PLANT_HOLDS_LOST_AT_ROLL] = "holds-lost-at-roll",
    [PLANT_BEGUN_WHILE_HELD] = "begun-while-held",
    [PLANT_DELETION_PASSES_HOLD] = "deletion-passes-hold",
    [PLANT_LIMIT_AT_SETTLE] = "limit-at-settle",
    [PLANT_SETTLED_PREPARE_KEPT] = "settled-prepare-kept",
    [PLANT_OPEN_PREPARE_EMPTIED] = "open-prepare-emptied",
    [PLANT_EMPTIED_AS_ABORT] = "emptied-as-abort",
    [PLANT_WAITS_BLOCKS_CLOSE] = "waits-blocks-close",
    [PLANT_CONDITION_ON_COMMITTED] = "condition-on-committed",
    [PLANT_CONDITION_FIRST] = "condition-first",
    [PLANT_CONDITION_TOLD_EARLY] = "condition-told-early",
    [PLANT_POSITION_LATE] = "position-late",
    [PLANT_AFTER_OFF_BY_ONE] = "after-off-by-one",
    [PLANT_FAR_HOLDS] = "far-holds",
    [PLANT_FAR_SKIPS] = "far-skips",
    [PLANT_TERMS_KEPT_AFTER_CUT] = "terms-kept-after-cut",
    [PLANT_TERMS_LOST_AS_NONE] = "terms-lost-as-none",
    [PLANT_TERM_BELIEVED] = "term-believed",
    [PLANT_TERM_TABLE_LOST] = "term-table-lost",
    [PLANT_TERM_OFFSETS_STALE] = "term-offsets-stale",
    [PLANT_TABLE_DROPS_DELETED] = "table-drops-deleted",
    [PLANT_TABLE_STOPS_AT_COLLISION] = "table-stops-at-collision",
    [PLANT_TABLE_LOST_AS_NONE] = "table-lost-as-none",
    [PLANT_TABLE_STALE_BELIEVED] = "table-stale-believed",
    [PLANT_GAP_STAYS_OPEN] = "gap-stays-open",
    [PLANT_GAP_TOO_LONG] = "gap-too-long",
    [PLANT_KEY_IGNORED] = "key-ignored",
    [PLANT_DELETED_MATCHES] = "deleted-matches",
    [PLANT_SYNC_LIES] = "sync-lies",
    [PLANT_CUT_TAKES_SYNCED] = "cut-takes-synced",
    [PLANT_ANSWER_CHANGED] = "answer-changed",
    [PLANT_REFUSAL_CHANGED] = "refusal-changed",
    [PLANT_TAIL_DROPPED] = "tail-dropped",
};
_Static_assert(sizeof cl_plant_names / sizeof cl_plant_names[0] == PLANT_COUNT, "a name for each");

static void run_child(const struct cl_options *options, unsigned seconds_max, int result_fd,
                      int error_fd);
static size_t read_all(int fd, void *to, size_t len);

void cl_run(const struct cl_options *options, unsigned seconds_max, struct cl_result *ret_result)
{
    int result[2], error[2];
    seconds_max *= SLOWDOWN;
    fflush(stdout);
    ASSERT(pipe(result) == 0 && pipe(error) == 0);
    pid_t child = fork();
    ASSERT(child >= 0);
    if (child == 0) {
        close(result[0]);
        close(error[0]);
        run_child(options, seconds_max, result[1], error[1]);
    }
    close(result[1]);
    close(error[1]);
    /* Errors first: their end is the child's, and the result fits the pipe. */
    char text[4096];
    size_t text_len = read_all(error[0], text, sizeof text - 1);
    text[text_len] = '\0';
    size_t len = read_all(result[0], ret_result, sizeof *ret_result);
    close(result[0]);
    close(error[0]);
    int status = 0;
    while (waitpid(child, &status, 0) < 0 && errno == EINTR)
        continue;
    if (len == sizeof *ret_result && status == 0)
        return;
    *ret_result = (struct cl_result){0};
    int number = WIFSIGNALED(status) ? WTERMSIG(status) : 0;
    if (number == SIGPROF)
        snprintf(ret_result->failure, sizeof ret_result->failure, "it takes more than %u s of CPU",
                 seconds_max);
    else
        snprintf(ret_result->failure, sizeof ret_result->failure,
                 "the process ended (signal %d, status %d): %.480s", number, status, text);
}

_Noreturn static void run_child(const struct cl_options *options, unsigned seconds_max,
                                int result_fd, int error_fd)
{
    struct cl_result result = {0};
    dup2(error_fd, STDERR_FILENO);
    close(error_fd);
    /* Of CPU, so that a busy machine fails no seed. */
    const struct itimerval limit = {.it_value.tv_sec = (time_t)seconds_max};
    setitimer(ITIMER_PROF, &limit, NULL);
    /* Memory that is given back and taken again costs a tenth of a run. */
    mallopt(M_TRIM_THRESHOLD, 1 << 30);
    mallopt(M_MMAP_THRESHOLD, 32 << 20);
    result.ok = cluster_run(options, &result.totals, result.failure);
    if (LEAKS() != 0 && result.ok) {
        result.ok = false;
        snprintf(result.failure, sizeof result.failure, "its end: memory is left");
    }
    fflush(stdout);
    _exit(write(result_fd, &result, sizeof result) == (ssize_t)sizeof result ? 0 : 1);
}

/* What is beyond len is read and dropped. */
static size_t read_all(int fd, void *to, size_t len)
{
    size_t at = 0;
    for (;;) {
        char spare[512];
        bool full = at == len;
        ssize_t got = read(fd, full ? spare : (char *)to + at, full ? sizeof spare : len - at);
        if (got == 0 || (got < 0 && errno != EINTR))
            return at;
        at += full || got < 0 ? 0 : (size_t)got;
    }
}

static void print_classes(const char *before, const bool classes[CL_FAULT_COUNT], struct buf *out)
{
    for (unsigned i = 0; i < CL_FAULT_COUNT; i++) {
        if (!classes[i])
            continue;
        buf_printf(out, "%s%s", before, cl_fault_names[i]);
        before = ",";
    }
}

void cl_print_arguments(const struct cl_options *options, struct buf *out)
{
    buf_printf(out, "--seed %lu", options->seed);
    print_classes(" --with ", options->with, out);
    print_classes(" --without ", options->without, out);
    if (options->ops_max != UINT64_MAX)
        buf_printf(out, " --ops %lu", options->ops_max);
    if (options->crashes_max != UINT64_MAX)
        buf_printf(out, " --crashes %lu", options->crashes_max);
    if (options->storms_max != UINT64_MAX)
        buf_printf(out, " --storms %lu", options->storms_max);
    if (options->plant != PLANT_NONE)
        buf_printf(out, " --plant %s", cl_plant_names[options->plant]);
    if (options->unplanted)
        buf_printf(out, " --unplanted");
}

/* --- shrinking --- */

struct shrink {
    struct cl_options best;
    char failure[600], kind[600];
    time_t deadline;
    unsigned tries;
};

/* What went wrong, without numbers: a smaller run must fail in the same way. */
static void kind_of(const char *failure, char kind[static 600])
{
    const char *what = strstr(failure, " ms: ");
    what = what == NULL ? failure : what + 5;
    snprintf(kind, 600, "%.*s", (int)strcspn(what, "0123456789"), what);
}

/* Whether this smaller run fails too; then it's the best so far. */
static bool try_smaller(struct shrink *shrink, const struct cl_options *options)
{
    if (time(NULL) >= shrink->deadline)
        return false;
    struct cl_result result;
    char kind[600];
    cl_run(options, 20, &result);
    shrink->tries++;
    kind_of(result.failure, kind);
    if (result.ok || strcmp(kind, shrink->kind) != 0)
        return false;
    shrink->best = *options;
    snprintf(shrink->failure, sizeof shrink->failure, "%s", result.failure);
    return true;
}

static bool drop_classes(struct shrink *shrink)
{
    bool any = false;
    for (unsigned i = 0; i < CL_FAULT_COUNT; i++) {
        struct cl_options options = shrink->best;
        struct cl_swarm swarm;
        cl_swarm_draw(&swarm, &options);
        if (options.without[i])
            continue;
        options.without[i] = true;
        if (!swarm.faults[i])
            continue;
        any = try_smaller(shrink, &options) || any;
    }
    return any;
}

/* The smallest value of a number that still fails, by halves. */
static bool lower(struct shrink *shrink, size_t number, uint64_t most)
{
    uint64_t good = 0, bad = most; /* at `good` it may not fail, at `bad` it does */
    bool any = false;
    while (good < bad) {
        uint64_t middle = good + (bad - good) / 2;
        struct cl_options options = shrink->best;
        memcpy((char *)&options + number, &middle, sizeof middle);
        if (try_smaller(shrink, &options)) {
            bad = middle;
            any = true;
        } else {
            good = middle + 1;
        }
    }
    return any;
}

void cl_shrink(const struct cl_options *options, const char *failure, unsigned seconds_max)
{
    struct shrink shrink = {.best = *options, .deadline = time(NULL) + (time_t)seconds_max};
    kind_of(failure, shrink.kind);
    for (bool more = true; more && time(NULL) < shrink.deadline;) {
        struct cl_swarm swarm;
        cl_swarm_draw(&swarm, &shrink.best);
        more = lower(&shrink, offsetof(struct cl_options, storms_max), swarm.storms);
        more = drop_classes(&shrink) || more;
        more = lower(&shrink, offsetof(struct cl_options, crashes_max), swarm.crashes_max) || more;
        more = lower(&shrink, offsetof(struct cl_options, ops_max), swarm.ops) || more;
    }
    struct buf arguments = {0};
    cl_print_arguments(&shrink.best, &arguments);
    printf("shrunk in %u runs: %.*s\n", shrink.tries, (int)arguments.len,
           (const char *)arguments.ptr);
    if (shrink.failure[0] != '\0')
        printf("  it fails at %s\n", shrink.failure);
    buf_release(&arguments);
}
