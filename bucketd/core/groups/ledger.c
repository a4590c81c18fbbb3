/* Keeps the ledger in step with the log.
 *
 * An entry's changes wait in a queue until the entry is committed, and a truncation removes them
 * from the queue. The end of a segment waits in the same queue, with the timers as they were when
 * it was sealed (the `roll`). When that item comes out, `committed` has exactly the changes up to
 * the segment's last entry, and is written as the segment's snapshot.
 *
 * A start trusts a snapshot only if its last index and chain hash match the log. Otherwise it goes
 * back to an older snapshot, or to nothing, and replays the segments from there. If that fails too,
 * the ledger is lost: it offers no groups rather than wrong ones. */
#include "bucketd/core/groups/ledger.h"

#include <inttypes.h>

#include "bucketd/core/groups/file.h"
#include "bucketd/core/index/segment_files.h"
#include "bucketd/core/log/segment.h"
#include "bucketd/core/log/snapshot.h"

/* A rebuild gives up at this many failures to replay a segment. */
#define SCAN_TRIES 3u
/* Every segment gets a snapshot, unless the timers alone make it large; the groups' bytes don't
 * count here. Then one is due once the log has grown by this multiple of the timers' size, or by
 * this many segments. The first bounds what timers add to the writes, and both bound a start's
 * replay. */
#define SNAPSHOT_DUE_RATIO    2u
#define SNAPSHOT_DUE_SEGMENTS 16u
/* A large snapshot becomes needless with the second one after it. */
#define PRUNINGS_AFTER_LARGE 3u

/* The head of a queue item that marks a segment's end; its body is the saved timers. All other
 * items have no head, and changes as their body. */
struct segment_end {
    uint64_t segment, chain;
};

static void rebuild(struct ledger *ledger, uint64_t newest, const struct wal_point *before);
static uint64_t read_last_file(struct ledger *ledger, uint64_t below, struct wal_point *ret_end);
static enum err replay_segment(struct ledger *ledger, uint64_t segment, struct wal_point *end);
static void replay_entry(void *ctx, const struct wal_entry *entry);
static void replay_cut(void *ctx, uint64_t from_idx);
static void end_replayed(struct ledger *ledger, uint64_t segment, const struct wal_point *end,
                         bool is_last);
static void write_now(struct ledger *ledger, uint64_t segment, const struct wal_point *end);
static void submit(struct ledger *ledger, uint64_t segment, struct buf *bytes);
static void push(struct ledger *ledger, struct uncommitted_item item);
static void lose(struct ledger *ledger, const char *why);
static struct buf snapshot(const struct ledger *ledger, uint64_t segment,
                           const struct wal_point *end, struct span timers);

static bool is_same_end(const struct wal_point *a, const struct wal_point *b)
{
    return a->idx == b->idx && a->chain == b->chain;
}

static bool log_outweighs_snapshot(const struct ledger *ledger, uint64_t ratio)
{
    const uint64_t bytes = timer_table_saved_bytes(&ledger->timers);
    return !snapshot_is_large(bytes) || ledger->unsaved_bytes / ratio >= bytes;
}

static bool snapshot_is_due(const struct ledger *ledger)
{
    return log_outweighs_snapshot(ledger, SNAPSHOT_DUE_RATIO) ||
           ledger->unsaved_segments >= SNAPSHOT_DUE_SEGMENTS;
}

void ledger_init(struct ledger *ledger, struct env *env, const struct wal *wal)
{
    const struct wal_config *config = wal_settings(wal);
    struct groups none = {.bucket = config->bucket,
                          .bucket_count = config->bucket_count,
                          .partition_count = config->partition_count};
    *ledger = (struct ledger){.env = env,
                              .wal = wal,
                              .prunings_left = 1,
                              .committed = none,
                              .newest = none,
                              .timers.seed = timer_table_seed(&config->cluster_id)};
}

void ledger_release(struct ledger *ledger)
{
    groups_clear(&ledger->committed);
    groups_clear(&ledger->newest);
    timer_table_clear(&ledger->timers);
    uncommitted_release(&ledger->queue);
}

/* --- a start --- */

/* Loads the state before `segment`, the newest one. */
void ledger_begin(struct ledger *ledger, uint64_t segment, const struct wal_point *before)
{
    if (segment == 0)
        return;
    const struct wal_config *config = wal_settings(ledger->wal);
    struct format_salt salt = wal_salt(config, segment - 1);
    struct wal_point end;
    if (groups_file_read(ledger->env->disk, &salt, &ledger->committed, &ledger->timers, &end) ==
            ERR_OK &&
        is_same_end(&end, before))
        return;
    rebuild(ledger, segment, before);
}

void ledger_open(struct ledger *ledger, bool damaged)
{
    if (damaged)
        lose(ledger, "the newest segment is damaged");
    /* Only recovery defers changes of schedules to a backlog (timers/table.h). */
    ledger->timers.defers_from = 0;
    ledger_on_commit(ledger, wal_commit_idx(ledger->wal));
    const uint64_t newest = wal_segment(ledger->wal);
    if (newest > 0 && snapshot_is_large(timer_table_saved_bytes(&ledger->timers))) {
        ledger->prunings_left = PRUNINGS_AFTER_LARGE;
        /* An empty buffer makes the job only prune old snapshots. */
        submit(ledger, newest - 1, &(struct buf){0});
    }
}

static void rebuild(struct ledger *ledger, uint64_t newest, const struct wal_point *before)
{
    struct wal_point end;
    uint64_t segment = read_last_file(ledger, newest - 1, &end);
    uint64_t first = segment; /* the segment after the snapshot that was read */
    for (unsigned tries = 1; segment < newest;) {
        log_info(ledger->env->log, "groups.rebuild", "segment=%" PRIu64 " remaining=%" PRIu64,
                 segment, newest - segment);
        enum err err = replay_segment(ledger, segment, &end);
        if (err == ERR_OK && (segment + 1 < newest || is_same_end(&end, before))) {
            end_replayed(ledger, segment, &end, segment + 1 == newest);
            segment++;
        } else if (err == ERR_IO && tries++ < SCAN_TRIES) {
            first = segment = read_last_file(ledger, segment, &end);
        } else if (err == ERR_INVALID && segment > 0 &&
                   (segment == first || tries++ < SCAN_TRIES)) {
            /* Any number of snapshots may be of another log, such as the one before a split. */
            first = segment = read_last_file(ledger, segment - 1, &end);
        } else {
            ledger->needs_repair = true;
            ledger->damaged_segment = segment;
            lose(ledger, "a segment is missing or damaged, and so is its file " GROUPS_FILE);
            return;
        }
    }
}

/* Resets the ledger to the last intact snapshot of a segment below `below`, or to nothing. Returns
 * the first segment to replay. */
static uint64_t read_last_file(struct ledger *ledger, uint64_t below, struct wal_point *ret_end)
{
    groups_clear(&ledger->committed);
    timer_table_clear(&ledger->timers);
    uncommitted_release(&ledger->queue);
    ledger->lost = false;
    ledger->unsaved_segments = ledger->unsaved_bytes = 0;
    *ret_end = (struct wal_point){0};
    for (; below > 0; below--) {
        struct format_salt salt = wal_salt(wal_settings(ledger->wal), below - 1);
        if (groups_file_read(ledger->env->disk, &salt, &ledger->committed, &ledger->timers,
                             ret_end) == ERR_OK)
            break;
    }
    return below;
}

/* Replays a segment, and moves *end from before the segment to its last entry. Returns ERR_INVALID
 * if the segment doesn't begin at *end, and ERR_CORRUPT if it lacks entries. */
static enum err replay_segment(struct ledger *ledger, uint64_t segment, struct wal_point *end)
{
    const struct snapshot_replay replay = {
        .ctx = ledger, .on_entry = replay_entry, .on_cut = replay_cut, .before = end};
    struct wal_scan_result result;
    const enum err err =
        snapshot_replay(ledger->env->disk, wal_settings(ledger->wal), segment, &replay, &result);
    if (err != ERR_OK)
        return err;
    ledger_on_commit(ledger, result.last_idx);
    ledger->unsaved_segments++;
    ledger->unsaved_bytes += result.data_end;
    *end = (struct wal_point){.idx = result.last_idx, .chain = result.last_chain};
    return ledger->lost ? ERR_CORRUPT : ERR_OK;
}

static void replay_entry(void *ctx, const struct wal_entry *entry)
{
    ledger_on_entry(ctx, entry);
}

static void replay_cut(void *ctx, uint64_t from_idx)
{
    ledger_on_cut(ctx, from_idx);
}

/* A long replay writes only the snapshots that pruning would keep. A file that a replayed segment
 * already has can't be used, so it is replaced or removed. */
static void end_replayed(struct ledger *ledger, uint64_t segment, const struct wal_point *end,
                         bool is_last)
{
    if (is_last ? snapshot_is_due(ledger) : log_outweighs_snapshot(ledger, SNAPSHOT_KEPT_RATIO)) {
        write_now(ledger, segment, end);
        return;
    }
    snapshot_remove(ledger->env->disk, GROUPS_FILE, segment);
    if (timer_table_backlog(&ledger->timers) > 2ull * TIMERS_MAX)
        timer_table_catch_up(&ledger->timers, UINT64_MAX);
}

static void write_now(struct ledger *ledger, uint64_t segment, const struct wal_point *end)
{
    ledger->unsaved_segments = ledger->unsaved_bytes = 0;
    struct buf timers = {0};
    timer_table_save(&ledger->timers, &timers);
    struct buf bytes = snapshot(ledger, segment, end, buf_span(&timers));
    buf_release(&timers);
    segment_file_write(ledger->env, SEGMENT_FILE_GROUPS, segment, &bytes);
}

/* --- the log goes on --- */

void ledger_on_entry(struct ledger *ledger, const struct wal_entry *entry)
{
    if (!ledger->lost)
        timer_table_on_entry(&ledger->timers, entry);
    struct span changes = wal_entry_changes(entry);
    if (changes.len == 0)
        return;
    ledger_on_commit(ledger, entry->commit_idx);
    push(ledger, (struct uncommitted_item){.idx = entry->head->idx, .body = changes});
}

/* The decision's entry reaches the queue separately, once it is in the log. */
void ledger_on_decided(struct ledger *ledger, struct span changes, uint64_t now_ns)
{
    bool fits = groups_apply(&ledger->newest, changes, now_ns);
    ASSERT(fits);
}

void ledger_on_written(struct ledger *ledger, struct span changes)
{
    push(ledger, (struct uncommitted_item){.idx = wal_last_idx(ledger->wal), .body = changes});
}

void ledger_on_cut(struct ledger *ledger, uint64_t from_idx)
{
    uncommitted_cut(&ledger->queue, from_idx);
    timer_table_on_cut(&ledger->timers, from_idx);
}

void ledger_on_commit(struct ledger *ledger, uint64_t idx)
{
    struct uncommitted_item item;
    timer_table_on_commit(&ledger->timers, idx);
    while (uncommitted_take(&ledger->queue, idx, &item)) {
        if (item.head.len > 0) {
            struct segment_end head;
            memcpy(&head, item.head.ptr, sizeof head);
            struct wal_point end = {.idx = item.idx, .chain = head.chain};
            struct buf bytes = snapshot(ledger, head.segment, &end, item.body);
            submit(ledger, head.segment, &bytes);
        } else if (!groups_apply(&ledger->committed, item.body, 0)) {
            lose(ledger, "an entry doesn't fit those before it");
        }
    }
}

void ledger_on_roll(struct ledger *ledger, uint64_t segment)
{
    const struct wal *wal = ledger->wal;
    struct segment_end end = {.segment = segment, .chain = wal_last_chain(wal)};
    struct buf timers = {0};
    ledger->unsaved_segments++;
    ledger->unsaved_bytes += wal_durable_end(wal, segment);
    if (!snapshot_is_due(ledger))
        return;
    ledger->unsaved_segments = ledger->unsaved_bytes = 0;
    timer_table_save(&ledger->timers, &timers);
    push(ledger, (struct uncommitted_item){wal_last_idx(wal), span_of(&end, sizeof end),
                                           buf_span(&timers)});
    buf_release(&timers);
    ledger_on_commit(ledger, wal_commit_idx(wal));
}

void ledger_on_deposed(struct ledger *ledger)
{
    timer_table_rearm(&ledger->timers);
    groups_clear(&ledger->newest);
    ledger->has_newest = false;
}

struct groups *ledger_newest(struct ledger *ledger, uint64_t now_ns)
{
    if (!ledger->has_newest && !ledger->lost) {
        struct changes saved = {0};
        struct uncommitted_item item;
        chains_begin(&ledger->newest, ledger->hash_seed);
        groups_save(&ledger->committed, &saved);
        bool fits = groups_apply(&ledger->newest, buf_span(&saved.bytes), now_ns);
        for (size_t at = 0; uncommitted_next(&ledger->queue, &at, &item);)
            fits &= item.head.len > 0 || groups_apply(&ledger->newest, item.body, now_ns);
        buf_release(&saved.bytes);
        ledger->has_newest = true;
        if (ledger->newest.pending > 0)
            groups_resume_delays(&ledger->newest, now_ns, env_time_ms(ledger->env));
        if (!fits)
            lose(ledger, "an entry doesn't fit those before it");
    }
    return ledger->lost ? NULL : &ledger->newest;
}

/* Pruning looks at every segment, so it runs only where it may find something. */
static void submit(struct ledger *ledger, uint64_t segment, struct buf *bytes)
{
    if (snapshot_is_large(bytes->len))
        ledger->prunings_left = PRUNINGS_AFTER_LARGE;
    if (ledger->prunings_left == 0) {
        segment_file_submit(ledger->env, SEGMENT_FILE_GROUPS, segment, bytes);
        return;
    }
    ledger->prunings_left--;
    segment_file_supersede(ledger->env, SEGMENT_FILE_GROUPS, segment, bytes);
}

static void push(struct ledger *ledger, struct uncommitted_item item)
{
    if (!ledger->lost)
        uncommitted_push(&ledger->queue, &item);
}

static void lose(struct ledger *ledger, const char *why)
{
    log_error(ledger->env->log, "groups.lost",
              "why=\"%s\" effect=\"no consumer groups or timers here\"", why);
    ledger->lost = true;
    timer_table_clear(&ledger->timers);
    uncommitted_release(&ledger->queue);
}

static struct buf snapshot(const struct ledger *ledger, uint64_t segment,
                           const struct wal_point *end, struct span timers)
{
    struct format_salt salt = wal_salt(wal_settings(ledger->wal), segment);
    struct buf bytes = {0};
    groups_file_make(&ledger->committed, timers, &salt, end, &bytes);
    return bytes;
}
