/* Copies a bucket's log into a backup, up to its *point* (copy.h):
 *
 * 1. It reads segments/newest, and then lists the segments. Those that begin behind the point are
 *    left out, and so are the files of another log.
 * 2. Each sealed segment is linked from the last backup if it is unchanged, and otherwise copied.
 * 3. The last segment is written anew up to the point, and sealed. Without a committed point, all
 *    that is intact in it is kept.
 * 4. If segments are corrupt, it adds what a restore can't derive from them: their indexes, the
 *    next snapshot of the groups, and the sorted runs that may have their events.
 *
 * A copy never passes for more than it is. Where another replica can repair the log, corruption or
 * a lost end fails the backup, and elsewhere the backup records it. A split's switch gives the same
 * paths to other logs, so it fails the copy too. */
#include "supervisor/backup/copy.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "bucketd/core/log/entries.h"
#include "bucketd/core/index/inventory.h"
#include "bucketd/core/index/segment_files.h"
#include "bucketd/core/log/segment.h"
#include "bucketd/core/runs/file.h"
#include "bucketd/disk_posix.h"
#include "bucketd/readonly/disk_read.h"
#include "common/assert.h"
#include "common/datadir_write.h"
#include "common/layout.h"
#include "supervisor/backup/unsettled.h"
#include "supervisor/files/sums.h"
#include "supervisor/files/whole_end.h"
#include "supervisor/node/swap.h"

/* One bucket's copy. */
struct bucket_copy {
    struct copy *copy;
    const struct point *point;
    struct disk *from, *to;
    struct wal_config wal;
    bool refuses_damage; /* the node can repair it: a backup is made afterwards */
    bool behind_damage;  /* the segment before is corrupt or missing */
    bool lacks_snapshot; /* of the groups, since the last corrupt segment */
    bool ends_early;     /* as the last backup does: no data follows up to the point */
    bool *strays;        /* a flag for each segment */
    struct copied done;  /* so far */
    struct unsettled unsettled;
};

static bool copy_log(struct bucket_copy *bucket);
static bool is_overtaken(const struct copy *copy);
static void find_strays(struct bucket_copy *bucket, uint64_t disk_id, uint64_t count);
static bool copy_runs(struct bucket_copy *bucket);
static bool copy_snapshot(struct bucket_copy *bucket, uint64_t segment);
static bool follow_prepares(struct bucket_copy *bucket, uint64_t segment, uint64_t copied_before);
static void on_segment_name(void *ctx, const char *name);
static bool begins_behind_point(const struct bucket_copy *bucket, uint64_t segment);
static struct layout_name log_name(const struct bucket_copy *bucket, uint64_t segment);
static struct layout_path log_path(const struct bucket_copy *bucket, uint64_t segment);
static bool copy_to_point(struct bucket_copy *bucket, uint64_t segment);
static bool is_needed(const struct bucket_copy *bucket, const struct wal_front *front);
static bool is_whole(const struct bucket_copy *bucket, const struct wal_front *front);
static enum err copy_if_partial(struct bucket_copy *bucket, uint64_t segment,
                                struct wal_front *ret_front);
static bool copy_sealed(struct bucket_copy *bucket, uint64_t segment);
static bool read_ends(const struct copy *copy, uint32_t bucket, uint64_t segment,
                      struct segment_ends *ret_last, struct segment_ends *ret_own);
static bool reuse_sealed(struct bucket_copy *bucket, uint64_t segment);
static bool reuse_newest(struct bucket_copy *bucket, uint64_t segment);
static bool has_no_data_after(const struct bucket_copy *bucket, struct entries *entries,
                              const struct segment_footer *footer);
static bool reuse(struct bucket_copy *bucket, uint64_t segment, uint64_t bytes);
static void on_problem(void *ctx, enum wal_problem kind, uint64_t offset, const char *what);
static bool salvage_newest(struct bucket_copy *bucket, uint64_t segment);
static bool has_lost_end(const struct bucket_copy *bucket, uint64_t segment);
static bool find_end(struct bucket_copy *bucket, uint64_t segment, const char *path);
static bool keep_corrupt(struct bucket_copy *bucket, uint64_t segment);
static bool note_copied(struct copy *copy, const char *name);

uint64_t copy_bytes_due(const struct copy *copy, const struct point *point)
{
    uint64_t due = 0, end = 1;
    for (uint64_t segment = 0; end > 0; segment++) {
        const struct layout_name name =
            layout_segment_file(point->bucket, segment, LAYOUT_LOG_FILE);
        struct segment_ends last, own;
        end = tree_data_end(layout_path(copy->from, name.text).text);
        if (!read_ends(copy, point->bucket, segment, &last, &own) ||
            memcmp(&last, &own, sizeof own) != 0)
            due += end;
    }
    return due;
}

bool copy_bucket(struct copy *copy, const struct point *point, struct copied *ret_copied)
{
    const struct layout_path from = layout_bucket(copy->from, point->bucket);
    const struct layout_path to = layout_bucket(copy->to.dir, point->bucket);
    struct bucket_copy bucket = {
        .copy = copy,
        .point = point,
        .from = disk_read_open(from.text),
        .to = disk_posix_open(to.text, &copy->log),
        .wal = copy->wal,
        .refuses_damage = copy->repairable && point->kind == POINT_COMMITTED,
    };
    bucket.wal.bucket = point->bucket;
    const size_t sums_len = copy->to.sums.len;
    bool copied =
        bucket.to != NULL && !is_overtaken(copy) && copy_log(&bucket) && !is_overtaken(copy);
    struct copied *done = &bucket.done;
    done->lacks_parts = !unsettled_is_empty(&bucket.unsettled);
    unsettled_release(&bucket.unsettled);
    free(bucket.strays);
    if (point->kind == POINT_COMMITTED) {
        done->end_lost |= done->end.last.idx < point->idx && !bucket.ends_early;
        done->commit_idx = done->end.last.idx;
    }
    if (copied && done->end_lost && bucket.refuses_damage) {
        fprintf(stderr,
                "sierradb: %s: entries from %" PRIu64 " on are missing: see `sierradb status`\n",
                from.text, done->end.last.idx + 1);
        copied = false;
    }
    disk_read_close(bucket.from);
    if (bucket.to != NULL)
        disk_posix_close(bucket.to);
    /* An emptied replica has the first entry, too: it must not pass for an empty bucket. */
    if (copied && done->end.last.idx < LOG_BEGUN_IDX &&
        (point->kind != POINT_COMMITTED || done->end_lost)) {
        *done = (struct copied){0};
        copy->to.sums.len = sums_len;
        copied = tree_remove(to.text);
    }
    *ret_copied = *done;
    return copied;
}

const char *copy_derived_file(unsigned i)
{
    _Static_assert(COPY_DERIVED_FILES == INDEX_FILES + 3, "the indexes, and the others");
    const char *const others[] = {INDEX_TERMS_FILE, segment_files[SEGMENT_FILE_GROUPS].name,
                                  segment_files[SEGMENT_FILE_HOLDS].name};
    return i < INDEX_FILES ? index_file_names[i] : others[i - INDEX_FILES];
}

bool copy_is_corrupt(struct span sums, uint32_t bucket, uint64_t segment)
{
    char sum[SUM_TEXT_SIZE];
    return sums_find(sums, layout_segment_file(bucket, segment, COPY_CORRUPT_FILE).text, sum);
}

/* The segments up to the last one that has its file. */
struct listing {
    const struct bucket_copy *bucket;
    uint64_t count;
};

/* segments/newest is read first: a segment has its file before it is named there. */
static bool copy_log(struct bucket_copy *bucket)
{
    const struct format_salt salt = wal_salt(&bucket->wal, 0);
    struct newest_record record;
    struct listing listing = {.bucket = bucket};
    bool is_inferred = false;
    const bool is_backup =
        access(layout_path(bucket->copy->from, DATADIR_BACKUP_FILE).text, F_OK) == 0;
    const enum err found =
        is_backup ? ERR_NOTFOUND : wal_newest_find(bucket->from, &salt, &record, &is_inferred);
    const bool recorded = found == ERR_OK;
    enum err err = bucket->from->ops->list(bucket->from, "segments", on_segment_name, &listing);
    if (err != ERR_OK && err != ERR_NOTFOUND) {
        fprintf(stderr, "sierradb: %s/segments: %s\n",
                layout_bucket(bucket->copy->from, bucket->point->bucket).text, err_text(err));
        return false;
    }
    /* After an I/O error nothing tells where the log ends, and the listing may lack a segment. */
    bucket->done.end_lost = recorded ? record.segment >= listing.count : found == ERR_IO;
    if (listing.count == 0)
        return true;
    while (listing.count > 1 && begins_behind_point(bucket, listing.count - 1))
        listing.count--;
    find_strays(bucket, recorded ? record.disk_id : 0, listing.count);
    for (; listing.count > 0 && bucket->strays[listing.count - 1]; listing.count--)
        bucket->done.end_lost = true;
    for (uint64_t segment = 0; segment < listing.count; segment++) {
        const uint64_t copied_before = bucket->copy->copied_files;
        if (is_overtaken(bucket->copy))
            return false;
        if (!(segment + 1 < listing.count              ? copy_sealed(bucket, segment)
              : bucket->point->kind == POINT_COMMITTED ? copy_to_point(bucket, segment)
                                                       : salvage_newest(bucket, segment)))
            return false;
        if (!follow_prepares(bucket, segment, copied_before))
            return false;
        if (bucket->lacks_snapshot && segment + 1 < listing.count &&
            !copy_snapshot(bucket, segment))
            return false;
    }
    return !bucket->copy->takes_runs || bucket->done.corrupt == 0 || copy_runs(bucket);
}

/* After a split's switch the same paths name other logs, or nothing. That is no damage. */
static bool is_overtaken(const struct copy *copy)
{
    return swap_read_count(copy->from) > copy->wal.bucket_count;
}

/* `disk_id` is that of segments/newest, which may be missing or of another copy. Unless the first
 * segment confirms it, the last segment tells the log's disk id. */
static void find_strays(struct bucket_copy *bucket, uint64_t disk_id, uint64_t count)
{
    const struct format_salt first = wal_salt(&bucket->wal, 0);
    const struct format_salt last = wal_salt(&bucket->wal, count - 1);
    struct segment_header header;
    const bool is_confirmed =
        wal_header_peek(bucket->from, &first, &header) == ERR_OK && header.disk_id == disk_id;
    if (!is_confirmed && wal_header_peek(bucket->from, &last, &header) == ERR_OK)
        disk_id = header.disk_id;
    bucket->strays = segments_find_strays(bucket->from, &bucket->wal, disk_id, count);
    for (uint64_t segment = 0; segment < count; segment++) {
        if (bucket->strays[segment])
            fprintf(stderr, "sierradb: %s " COPY_STRAY_TEXT ", and counts as missing\n",
                    log_path(bucket, segment).text);
    }
}

struct run_listing {
    struct bucket_copy *bucket;
    bool is_copied;
};

static void on_run_name(void *ctx, const char *name)
{
    struct run_listing *listing = ctx;
    struct copy *copy = listing->bucket->copy;
    const uint32_t number = listing->bucket->point->bucket;
    struct run_file *file = NULL;
    char path[RUN_PATH_LEN];
    if (!listing->is_copied || !run_file_path_of_name(name, path) ||
        run_file_open(listing->bucket->from, path, &file) != ERR_OK)
        return;
    bool is_needed = false, unreadable = false;
    for (uint64_t segment = file->header.id.from; segment < file->header.id.to; segment++)
        is_needed |=
            store_find(&copy->to, layout_segment_file(number, segment, COPY_CORRUPT_FILE).text) ==
            ERR_OK;
    run_file_free(file);
    const struct layout_path whole = layout_path(layout_bucket(".", number).text, path);
    const char *own = whole.text + strlen("./");
    if (is_needed)
        listing->is_copied = store_put(&copy->to, own, copy->from, &copy->pace, &unreadable) &&
                             note_copied(copy, own);
}

/* `restore --accept-loss` takes the events of corrupt segments from their copies in the runs. */
static bool copy_runs(struct bucket_copy *bucket)
{
    struct run_listing listing = {.bucket = bucket, .is_copied = true};
    const enum err err = bucket->from->ops->list(bucket->from, RUNS_DIR, on_run_name, &listing);
    (void)err; /* There may be no runs. */
    return listing.is_copied;
}

/* A restored node can't replay its groups and timers across a corrupt segment, and not every
 * segment has a snapshot. So the backup takes the first one at or after it. */
static bool copy_snapshot(struct bucket_copy *bucket, uint64_t segment)
{
    struct copy *copy = bucket->copy;
    const struct layout_name name = layout_segment_file(bucket->point->bucket, segment,
                                                        segment_files[SEGMENT_FILE_GROUPS].name);
    bool unreadable = false;
    if (store_find(&copy->to, name.text) != ERR_OK &&
        access(layout_path(copy->from, name.text).text, F_OK) == 0 &&
        !(store_put(&copy->to, name.text, copy->from, &copy->pace, &unreadable) &&
          note_copied(copy, name.text)))
        return false;
    bucket->lacks_snapshot = store_find(&copy->to, name.text) != ERR_OK;
    return true;
}

/* What is emptied in a linked segment was settled before this backup's point was taken. */
static bool follow_prepares(struct bucket_copy *bucket, uint64_t segment, uint64_t copied_before)
{
    const struct copy *copy = bucket->copy;
    if (store_find(&copy->to, log_name(bucket, segment).text) == ERR_NOTFOUND ||
        (copy->copied_files == copied_before && unsettled_is_empty(&bucket->unsettled)))
        return true;
    const struct layout_path dir = layout_bucket(copy->to.dir, bucket->point->bucket);
    struct disk *disk = disk_read_open(dir.text);
    unsettled_read_segment(&bucket->unsettled, disk, &bucket->wal, segment, UINT64_MAX);
    return disk_read_finish(disk);
}

static void on_segment_name(void *ctx, const char *name)
{
    struct listing *listing = ctx;
    char *end;
    uint64_t segment = strtoull(name, &end, 10);
    if (end == name + 10 && *end == '\0' && segment >= listing->count &&
        access(log_path(listing->bucket, segment).text, F_OK) == 0)
        listing->count = segment + 1;
}

/* The bucket has gone on while the buckets before it were copied. */
static bool begins_behind_point(const struct bucket_copy *bucket, uint64_t segment)
{
    struct entries entries;
    if (bucket->point->kind != POINT_COMMITTED)
        return false;
    enum err err = entries_open(&entries, bucket->from, &bucket->wal, segment);
    /* The bucket may have sealed it meanwhile, which makes the file shorter. That happens once. */
    if (err != ERR_OK)
        err = entries_open(&entries, bucket->from, &bucket->wal, segment);
    if (err != ERR_OK)
        return false;
    entries_close(&entries);
    return entries.idx > bucket->point->idx;
}

static struct layout_name log_name(const struct bucket_copy *bucket, uint64_t segment)
{
    return layout_segment_file(bucket->point->bucket, segment, LAYOUT_LOG_FILE);
}

/* The node's file. */
static struct layout_path log_path(const struct bucket_copy *bucket, uint64_t segment)
{
    return layout_path(bucket->copy->from, log_name(bucket, segment).text);
}

/* --- the newest segment --- */

/* It may be being written. What stands before the point is final. */
static bool copy_to_point(struct bucket_copy *bucket, uint64_t segment)
{
    const struct layout_name name = log_name(bucket, segment);
    struct wal_front front;
    if (reuse_newest(bucket, segment))
        return true;
    enum err err = copy_if_partial(bucket, segment, &front);
    /* The bucket may have sealed it meanwhile, which makes the file shorter. That happens once. */
    if (err != ERR_OK && err != ERR_FULL)
        err = copy_if_partial(bucket, segment, &front);
    if (err != ERR_OK && err != ERR_FULL && !bucket->refuses_damage)
        return salvage_newest(bucket, segment);
    if (err != ERR_OK) {
        fprintf(stderr, "sierradb: %s/%s: %s\n",
                err == ERR_FULL ? bucket->copy->to.dir : bucket->copy->from, name.text,
                err_text(err));
        return false;
    }
    if (!is_whole(bucket, &front))
        return !is_needed(bucket, &front) || note_copied(bucket->copy, name.text);
    const struct segment_footer *footer = &front.footer;
    bucket->done.end =
        (struct log_end){.last = {footer->last_idx, footer->last_term, footer->last_chain},
                         .events = front.checkpoint.events + footer->events};
    return copy_sealed(bucket, segment);
}

/* It has entries up to the point, or `restore` can't tell the log's end from the one before. */
static bool is_needed(const struct bucket_copy *bucket, const struct wal_front *front)
{
    return front->checkpoint.last_idx < bucket->point->idx || bucket->behind_damage;
}

/* It is sealed, and has nothing behind the point. */
static bool is_whole(const struct bucket_copy *bucket, const struct wal_front *front)
{
    return front->sealed && front->footer.last_idx <= bucket->point->idx;
}

/* Copies it only if a part of it is needed. */
static enum err copy_if_partial(struct bucket_copy *bucket, uint64_t segment,
                                struct wal_front *ret_front)
{
    struct wal_scan scan = {0};
    struct wal_reader reader;
    struct wal_pass pass;
    enum err err =
        wal_pass_open(&pass, &reader, bucket->from, &bucket->wal, segment, &scan, ret_front);
    if (err != ERR_OK)
        return err;
    bucket->done.end = log_end_of(&pass.state);
    wal_pass_close(&pass);
    if (is_whole(bucket, ret_front) || !is_needed(bucket, ret_front))
        return ERR_OK;
    const struct wal_point begin = bucket->done.end.last;
    const bool empty = begin.idx >= bucket->point->idx;
    const struct prefix prefix = {
        .from = bucket->from,
        .to = bucket->to,
        .wal = &bucket->wal,
        .segment = segment,
        .idx = empty ? begin.idx : bucket->point->idx,
        .chain = empty ? begin.chain : bucket->point->chain,
        .pace = &bucket->copy->pace,
        .progress = bucket->copy->progress,
        .bytes = tree_data_end(log_path(bucket, segment).text),
    };
    return prefix_write(&prefix, &bucket->done.end);
}

/* All that it has. It is sealed unless entries are missing in it. */
static bool salvage_newest(struct bucket_copy *bucket, uint64_t segment)
{
    struct copy *copy = bucket->copy;
    const struct layout_name name = log_name(bucket, segment);
    const bool is_cut_short = has_lost_end(bucket, segment);
    bool unreadable = false;
    if (!store_put(&copy->to, name.text, copy->from, &copy->pace, &unreadable))
        return false;
    bucket->done.end_lost |= is_cut_short;
    enum err err = ERR_CORRUPT;
    if (find_end(bucket, segment, log_path(bucket, segment).text) && !unreadable && !is_cut_short) {
        const struct prefix prefix = {.from = bucket->to,
                                      .to = bucket->to,
                                      .wal = &bucket->wal,
                                      .segment = segment,
                                      .idx = bucket->done.end.last.idx,
                                      .chain = bucket->done.end.last.chain};
        err = prefix_write(&prefix, &bucket->done.end);
    }
    if (err == ERR_OK)
        return note_copied(bucket->copy, name.text);
    if (err == ERR_CORRUPT)
        return keep_corrupt(bucket, segment);
    fprintf(stderr, "sierradb: %s/%s: %s\n", copy->to.dir, name.text, err_text(err));
    return false;
}

/* Only the node's files can tell, since a backup has no segments/newest. If the segment can't be
 * read, its copy shows that. */
static bool has_lost_end(const struct bucket_copy *bucket, uint64_t segment)
{
    struct whole_end found;
    if (whole_end_look(bucket->from, &bucket->wal, segment, &found) != ERR_OK ||
        found.shortfall == NULL)
        return false;
    struct layout_path path = log_path(bucket, segment);
    on_problem(path.text, WAL_ROT, found.end, found.shortfall);
    return true;
}

/* Of the copy, in this segment or the last one before that tells. False: entries of this segment
 * are missing. */
static bool find_end(struct bucket_copy *bucket, uint64_t segment, const char *path)
{
    struct wal_scan scan = {.ctx = (void *)(uintptr_t)path, .on_problem = on_problem};
    struct wal_reader reader;
    struct wal_front front;
    struct wal_pass pass;
    uint64_t at = segment;
    while (wal_pass_open(&pass, &reader, bucket->to, &bucket->wal, at, &scan, &front) != ERR_OK) {
        scan.on_problem = NULL; /* those of older segments were told */
        if (at-- == 0)
            return false;
    }
    pass.complete = front.sealed;
    bool whole = wal_pass_run(&pass) == ERR_OK && pass.hole_first == 0 && at == segment;
    bucket->done.end = log_end_of(&pass.state);
    bucket->done.commit_idx = pass.undo.commit_idx;
    wal_pass_close(&pass);
    return whole;
}

/* --- sealed segments --- */

static bool copy_sealed(struct bucket_copy *bucket, uint64_t segment)
{
    struct copy *copy = bucket->copy;
    const struct layout_name name = log_name(bucket, segment);
    struct layout_path from = log_path(bucket, segment);
    bool unreadable = false;
    bucket->behind_damage = false;
    if (bucket->strays[segment])
        return keep_corrupt(bucket, segment);
    if (reuse_sealed(bucket, segment))
        return true;
    if (access(from.text, F_OK) != 0 && errno == ENOENT)
        return keep_corrupt(bucket, segment);
    if (!store_put(&copy->to, name.text, copy->from, &copy->pace, &unreadable))
        return false;
    struct format_salt salt = wal_salt(&bucket->wal, segment);
    struct wal_scan scan = {.ctx = from.text, .on_problem = on_problem};
    struct wal_scan_result result;
    enum err err = wal_scan_segment(bucket->to, segment, &salt, &scan, &result);
    if (err == ERR_OK && result.problems == 0 && result.sealed && !unreadable)
        return note_copied(bucket->copy, name.text);
    return keep_corrupt(bucket, segment);
}

/* With its indexes a restored node knows which streams the lost events were of, and takes appends
 * to all others. */
static bool keep_corrupt(struct bucket_copy *bucket, uint64_t segment)
{
    struct copy *copy = bucket->copy;
    struct layout_name name = log_name(bucket, segment);
    bool there = store_find(&copy->to, name.text) != ERR_NOTFOUND;
    if (!bucket->strays[segment])
        fprintf(stderr, "sierradb: %s/%s is %s\n", copy->from, name.text,
                there ? "corrupt" : "missing");
    if (bucket->refuses_damage) {
        copy->damaged = true;
        copy->damaged_bucket = bucket->point->bucket;
        copy->damaged_segment = segment;
        return false;
    }
    if (bucket->done.corrupt++ == 0)
        bucket->done.first_corrupt = segment;
    bucket->behind_damage = bucket->lacks_snapshot = true;
    bool kept = !there || note_copied(copy, name.text), unreadable = false;
    /* Files that were derived from a stray are no more the log's than the stray is. */
    const struct format_salt salt = wal_salt(&bucket->wal, segment);
    const bool has_derived =
        !bucket->strays[segment] || index_find_origin(bucket->from, &salt) == ORIGIN_FOREIGN;
    for (unsigned i = 0; kept && has_derived && i < COPY_DERIVED_FILES; i++) {
        name = layout_segment_file(bucket->point->bucket, segment, copy_derived_file(i));
        kept = access(layout_path(copy->from, name.text).text, F_OK) != 0 ||
               (store_put(&copy->to, name.text, copy->from, &copy->pace, &unreadable) &&
                note_copied(copy, name.text));
    }
    name = layout_segment_file(bucket->point->bucket, segment, COPY_CORRUPT_FILE);
    return kept && store_put_empty(&copy->to, name.text) &&
           store_note(&copy->to, name.text, &copy->copied_bytes);
}

static void on_problem(void *ctx, enum wal_problem kind, uint64_t offset, const char *what)
{
    if (kind == WAL_ROT) /* a torn write was never acknowledged */
        fprintf(stderr, "sierradb: %s, offset %" PRIu64 ": %s\n", (const char *)ctx, offset, what);
}

/* --- what the last backup has --- */

/* False: one of the two lacks this segment, or the backup has it corrupt. */
static bool read_ends(const struct copy *copy, uint32_t bucket, uint64_t segment,
                      struct segment_ends *ret_last, struct segment_ends *ret_own)
{
    const struct layout_name name = layout_segment_file(bucket, segment, LAYOUT_LOG_FILE);
    return copy->last.dir != NULL &&
           !copy_is_corrupt(buf_span(&copy->last.sums), bucket, segment) &&
           store_read_ends(&copy->last, name.text, ret_last) &&
           store_read_ends(&(struct store){.dir = copy->from}, name.text, ret_own);
}

static bool reuse_sealed(struct bucket_copy *bucket, uint64_t segment)
{
    struct segment_ends last, own;
    return read_ends(bucket->copy, bucket->point->bucket, segment, &last, &own) &&
           memcmp(&last, &own, sizeof own) == 0 && reuse(bucket, segment, last.bytes);
}

/* Once a segment is written anew, it lacks content that the last backup may have. */
static bool reuse_newest(struct bucket_copy *bucket, uint64_t segment)
{
    struct segment_ends last, own;
    struct entries entries;
    if (!read_ends(bucket->copy, bucket->point->bucket, segment, &last, &own) ||
        own.header.edition != 0 || own.header.disk_id != last.header.disk_id ||
        last.footer.magic != FOOTER_MAGIC ||
        entries_open(&entries, bucket->from, &bucket->wal, segment) != ERR_OK)
        return false;
    const bool is_current = has_no_data_after(bucket, &entries, &last.footer);
    const uint64_t events = entries.front.checkpoint.events + last.footer.events;
    entries_close(&entries);
    if (!is_current || !reuse(bucket, segment, last.bytes))
        return false;
    bucket->done.end = (struct log_end){
        .last = {last.footer.last_idx, last.footer.last_term, last.footer.last_chain},
        .events = events};
    bucket->ends_early = true;
    return true;
}

/* Each backup's own EPOSITION leaves a bound behind it, and each start a no-op. */
static bool has_no_data_after(const struct bucket_copy *bucket, struct entries *entries,
                              const struct segment_footer *footer)
{
    const struct point *point = bucket->point;
    struct entry_head head = {.kind = ENTRY_NOOP};
    struct span entry;
    if (footer->last_idx <= entries->idx || footer->last_idx > point->idx)
        return false;
    entries->idx = footer->last_idx - 1;
    bool is_same = entries_next(entries, point->idx, &head, &entry) == ERR_OK &&
                   head.chain == footer->last_chain;
    while (is_same && entries->idx < point->idx)
        is_same = entries_next(entries, point->idx, &head, &entry) == ERR_OK &&
                  (head.kind == ENTRY_BOUND || head.kind == ENTRY_NOOP);
    return is_same && head.chain == point->chain;
}

static bool reuse(struct bucket_copy *bucket, uint64_t segment, uint64_t bytes)
{
    struct copy *copy = bucket->copy;
    if (!store_reuse(&copy->to, &copy->last, log_name(bucket, segment).text))
        return false;
    pace_keep(&copy->pace, 2 * FORMAT_BLOCK); /* so much was read to compare them */
    copy->linked_files++;
    copy->linked_bytes += bytes;
    return true;
}

static bool note_copied(struct copy *copy, const char *name)
{
    copy->copied_files++;
    return store_note(&copy->to, name, &copy->copied_bytes);
}
