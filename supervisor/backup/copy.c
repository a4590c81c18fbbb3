/* Copies a bucket's segments. */
#include "supervisor/backup/copy.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "bucketd/core/log/entries.h"
#include "bucketd/core/index/segment_files.h"
#include "bucketd/core/log/segment.h"
#include "bucketd/disk_posix.h"
#include "common/assert.h"
#include "supervisor/backup/unsettled.h"
#include "supervisor/files/disk_read.h"
#include "supervisor/files/sums.h"

/* One bucket's copy. */
struct bucket_copy {
    struct copy *copy;
    const struct point *point;
    struct disk *from, *to;
    struct wal_config wal;
    bool refuses_damage; /* the node can repair it: a backup is made afterwards */
    bool behind_damage;  /* the segment before is corrupt or missing */
    struct copied done;  /* so far */
    struct unsettled unsettled;
};

/* The files of one segment. */
struct paths {
    char name[COPY_NAME_SIZE], from[4096], to[4096];
};

static bool copy_log(struct bucket_copy *bucket);
static void follow_prepares(struct bucket_copy *bucket, uint64_t segment, uint64_t copied_before);
static void on_segment_name(void *ctx, const char *name);
static bool begins_behind_point(const struct bucket_copy *bucket, uint64_t segment);
static struct paths paths_of(const struct bucket_copy *bucket, uint64_t segment, const char *file);
static bool make_dir_of(const char *path);
static bool copy_to_point(struct bucket_copy *bucket, uint64_t segment);
static bool is_needed(const struct bucket_copy *bucket, const struct wal_front *front);
static bool is_whole(const struct bucket_copy *bucket, const struct wal_front *front);
static enum err copy_if_partial(struct bucket_copy *bucket, uint64_t segment,
                                struct wal_front *ret_front);
static bool copy_sealed(struct bucket_copy *bucket, uint64_t segment);
static bool find_last(const struct copy *copy, uint32_t bucket, uint64_t segment,
                      char last[static 4096], char sum[static SUM_TEXT_SIZE], uint64_t *ret_bytes);
static bool link_last(struct bucket_copy *bucket, uint64_t segment);
static bool is_same_file(const char *one, const char *other, uint64_t *ret_bytes);
static void on_problem(void *ctx, enum wal_problem kind, uint64_t offset, const char *what);
static bool salvage_newest(struct bucket_copy *bucket, uint64_t segment);
static bool find_end(struct bucket_copy *bucket, uint64_t segment, const char *path);
static bool keep_corrupt(struct bucket_copy *bucket, uint64_t segment);
static bool note_copied(struct copy *copy, const char *name);

uint64_t copy_bytes_due(const struct copy *copy, const struct point *point)
{
    uint64_t due = 0, end = 1;
    for (uint64_t segment = 0; end > 0; segment++) {
        char name[COPY_NAME_SIZE], from[4096], last[4096], sum[SUM_TEXT_SIZE];
        uint64_t linked;
        copy_segment_name(point->bucket, segment, name);
        snprintf(from, sizeof from, "%s/%s", copy->from, name);
        end = tree_data_end(from);
        if (!find_last(copy, point->bucket, segment, last, sum, &linked))
            due += end;
    }
    return due;
}

bool copy_bucket(struct copy *copy, const struct point *point, struct copied *ret_copied)
{
    char from[4096], to[4096];
    snprintf(from, sizeof from, "%s/buckets/%05" PRIu32, copy->from, point->bucket);
    snprintf(to, sizeof to, "%s/buckets/%05" PRIu32, copy->to, point->bucket);
    struct bucket_copy bucket = {
        .copy = copy,
        .point = point,
        .from = disk_read_open(from),
        .to = disk_posix_open(to, &copy->log),
        .wal = copy->wal,
        .refuses_damage = copy->repairable && point->kind == POINT_COMMITTED,
    };
    bucket.wal.bucket = point->bucket;
    const size_t sums_len = copy->sums.len;
    bool copied = bucket.to != NULL && copy_log(&bucket);
    struct copied *done = &bucket.done;
    done->lacks_parts = !unsettled_is_empty(&bucket.unsettled);
    unsettled_release(&bucket.unsettled);
    if (point->kind == POINT_COMMITTED) {
        done->end_lost |= done->end.last.idx < point->idx;
        done->commit_idx = done->end.last.idx;
    }
    if (copied && done->end_lost && bucket.refuses_damage) {
        fprintf(stderr,
                "sierradb: %s: entries from %" PRIu64 " on are missing: see `sierradb status`\n",
                from, done->end.last.idx + 1);
        copied = false;
    }
    disk_read_close(bucket.from);
    if (bucket.to != NULL)
        disk_posix_close(bucket.to);
    /* An emptied replica has the first entry, too: it must not pass for an empty bucket. */
    if (copied && done->end.last.idx < LOG_BEGUN_IDX &&
        (point->kind != POINT_COMMITTED || done->end_lost)) {
        *done = (struct copied){0};
        copy->sums.len = sums_len;
        copied = tree_remove(to);
    }
    *ret_copied = *done;
    return copied;
}

void copy_segment_name(uint32_t bucket, uint64_t segment, char name[static COPY_NAME_SIZE])
{
    copy_file_name(bucket, segment, "data.evts", name);
}

void copy_file_name(uint32_t bucket, uint64_t segment, const char *file,
                    char name[static COPY_NAME_SIZE])
{
    snprintf(name, COPY_NAME_SIZE, "buckets/%05" PRIu32 "/segments/%010" PRIu64 "/%s", bucket,
             segment, file);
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
    char name[COPY_NAME_SIZE], sum[SUM_TEXT_SIZE];
    copy_file_name(bucket, segment, COPY_CORRUPT_FILE, name);
    return sums_find(sums, name, sum);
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
    bool recorded = wal_newest_read(bucket->from, &salt, &record) == ERR_OK;
    enum err err = bucket->from->ops->list(bucket->from, "segments", on_segment_name, &listing);
    if (err != ERR_OK && err != ERR_NOTFOUND) {
        fprintf(stderr, "sierradb: %s/buckets/%05" PRIu32 "/segments: %s\n", bucket->copy->from,
                bucket->point->bucket, err_text(err));
        return false;
    }
    bucket->done.end_lost = recorded && record.segment >= listing.count;
    if (listing.count == 0)
        return true;
    while (listing.count > 1 && begins_behind_point(bucket, listing.count - 1))
        listing.count--;
    for (uint64_t segment = 0; segment < listing.count; segment++) {
        const uint64_t copied_before = bucket->copy->copied_files;
        if (!(segment + 1 < listing.count              ? copy_sealed(bucket, segment)
              : bucket->point->kind == POINT_COMMITTED ? copy_to_point(bucket, segment)
                                                       : salvage_newest(bucket, segment)))
            return false;
        follow_prepares(bucket, segment, copied_before);
    }
    return true;
}

/* What is emptied in a linked segment was settled before this backup's point was taken. */
static void follow_prepares(struct bucket_copy *bucket, uint64_t segment, uint64_t copied_before)
{
    const struct copy *copy = bucket->copy;
    if (copy->has_prepares && access(paths_of(bucket, segment, "data.evts").to, F_OK) == 0 &&
        (copy->copied_files > copied_before || !unsettled_is_empty(&bucket->unsettled)))
        unsettled_read_segment(&bucket->unsettled, bucket->to, &bucket->wal, segment, UINT64_MAX);
}

static void on_segment_name(void *ctx, const char *name)
{
    struct listing *listing = ctx;
    char *end;
    uint64_t segment = strtoull(name, &end, 10);
    if (end == name + 10 && *end == '\0' && segment >= listing->count &&
        access(paths_of(listing->bucket, segment, "data.evts").from, F_OK) == 0)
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

static struct paths paths_of(const struct bucket_copy *bucket, uint64_t segment, const char *file)
{
    struct paths paths;
    copy_file_name(bucket->point->bucket, segment, file, paths.name);
    snprintf(paths.from, sizeof paths.from, "%s/%s", bucket->copy->from, paths.name);
    snprintf(paths.to, sizeof paths.to, "%s/%s", bucket->copy->to, paths.name);
    return paths;
}

static bool make_dir_of(const char *path)
{
    char dir[4096];
    snprintf(dir, sizeof dir, "%.*s", (int)(strrchr(path, '/') - path), path);
    return tree_make(dir);
}

/* --- the newest segment --- */

/* It may be being written. What stands before the point is final. */
static bool copy_to_point(struct bucket_copy *bucket, uint64_t segment)
{
    const struct paths paths = paths_of(bucket, segment, "data.evts");
    struct wal_front front;
    enum err err = copy_if_partial(bucket, segment, &front);
    /* The bucket may have sealed it meanwhile, which makes the file shorter. That happens once. */
    if (err != ERR_OK && err != ERR_FULL)
        err = copy_if_partial(bucket, segment, &front);
    if (err != ERR_OK && err != ERR_FULL && !bucket->refuses_damage)
        return salvage_newest(bucket, segment);
    if (err != ERR_OK) {
        fprintf(stderr, "sierradb: %s: %s\n", err == ERR_FULL ? paths.to : paths.from,
                err_text(err));
        return false;
    }
    if (!is_whole(bucket, &front))
        return !is_needed(bucket, &front) || note_copied(bucket->copy, paths.name);
    const struct segment_footer *footer = &front.footer;
    bucket->done.end = (struct log_end){
        .last = {footer->last_idx, footer->last_term, footer->last_chain},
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
        .bytes = tree_data_end(paths_of(bucket, segment, "data.evts").from),
    };
    return prefix_write(&prefix, &bucket->done.end);
}

/* All that it has. It is sealed unless entries are missing in it. */
static bool salvage_newest(struct bucket_copy *bucket, uint64_t segment)
{
    const struct paths paths = paths_of(bucket, segment, "data.evts");
    bool unreadable = false;
    if (!make_dir_of(paths.to) ||
        !tree_salvage_file(paths.from, paths.to, &bucket->copy->pace, &unreadable))
        return false;
    enum err err = ERR_CORRUPT;
    if (find_end(bucket, segment, paths.from) && !unreadable) {
        const struct prefix prefix = {.from = bucket->to,
                                      .to = bucket->to,
                                      .wal = &bucket->wal,
                                      .segment = segment,
                                      .idx = bucket->done.end.last.idx,
                                      .chain = bucket->done.end.last.chain};
        err = prefix_write(&prefix, &bucket->done.end);
    }
    if (err == ERR_OK)
        return note_copied(bucket->copy, paths.name);
    if (err == ERR_CORRUPT)
        return keep_corrupt(bucket, segment);
    fprintf(stderr, "sierradb: %s: %s\n", paths.to, err_text(err));
    return false;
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
    struct paths paths = paths_of(bucket, segment, "data.evts");
    bool unreadable = false;
    bucket->behind_damage = false;
    if (!make_dir_of(paths.to))
        return false;
    if (link_last(bucket, segment))
        return true;
    if (access(paths.from, F_OK) != 0 && errno == ENOENT)
        return keep_corrupt(bucket, segment);
    if (!tree_salvage_file(paths.from, paths.to, &bucket->copy->pace, &unreadable))
        return false;
    struct format_salt salt = wal_salt(&bucket->wal, segment);
    struct wal_scan scan = {.ctx = paths.from, .on_problem = on_problem};
    struct wal_scan_result result;
    enum err err = wal_scan_segment(bucket->to, segment, &salt, &scan, &result);
    if (err == ERR_OK && result.problems == 0 && result.sealed && !unreadable)
        return note_copied(bucket->copy, paths.name);
    return keep_corrupt(bucket, segment);
}

/* With its indexes a restored node knows which streams the lost events were of, and takes appends
 * to all others. */
static bool keep_corrupt(struct bucket_copy *bucket, uint64_t segment)
{
    struct copy *copy = bucket->copy;
    struct paths paths = paths_of(bucket, segment, "data.evts");
    bool there = access(paths.to, F_OK) == 0;
    fprintf(stderr, "sierradb: %s is %s\n", paths.from, there ? "corrupt" : "missing");
    if (bucket->refuses_damage) {
        copy->damaged = true;
        copy->damaged_bucket = bucket->point->bucket;
        copy->damaged_segment = segment;
        return false;
    }
    if (bucket->done.corrupt++ == 0)
        bucket->done.first_corrupt = segment;
    bucket->behind_damage = true;
    bool kept = !there || note_copied(copy, paths.name), unreadable = false;
    for (unsigned i = 0; kept && i < COPY_DERIVED_FILES; i++) {
        paths = paths_of(bucket, segment, copy_derived_file(i));
        kept = access(paths.from, F_OK) != 0 ||
               (tree_salvage_file(paths.from, paths.to, &copy->pace, &unreadable) &&
                note_copied(copy, paths.name));
    }
    paths = paths_of(bucket, segment, COPY_CORRUPT_FILE);
    int fd = kept ? open(paths.to, O_WRONLY | O_CREAT | O_CLOEXEC, 0600) : -1;
    if (kept && fd < 0)
        fprintf(stderr, "sierradb: %s: %s\n", paths.to, strerror(errno));
    return fd >= 0 && close(fd) == 0 && sums_add(&copy->sums, copy->to, paths.name);
}

static void on_problem(void *ctx, enum wal_problem kind, uint64_t offset, const char *what)
{
    if (kind == WAL_ROT) /* a torn write was never acknowledged */
        fprintf(stderr, "sierradb: %s, offset %" PRIu64 ": %s\n", (const char *)ctx, offset, what);
}

/* The last backup has this segment as it was written: there, with this sum. */
static bool find_last(const struct copy *copy, uint32_t bucket, uint64_t segment,
                      char last[static 4096], char sum[static SUM_TEXT_SIZE], uint64_t *ret_bytes)
{
    const struct span sums = buf_span(&copy->last_sums);
    char name[COPY_NAME_SIZE], from[4096];
    copy_segment_name(bucket, segment, name);
    if (copy->last == NULL || !sums_find(sums, name, sum) || copy_is_corrupt(sums, bucket, segment))
        return false;
    snprintf(from, sizeof from, "%s/%s", copy->from, name);
    snprintf(last, 4096, "%s/%s", copy->last, name);
    return is_same_file(from, last, ret_bytes);
}

/* Its sum is the one of then: nothing of it is read again. */
static bool link_last(struct bucket_copy *bucket, uint64_t segment)
{
    struct copy *copy = bucket->copy;
    const struct paths paths = paths_of(bucket, segment, "data.evts");
    char last[4096], sum[SUM_TEXT_SIZE];
    uint64_t bytes;
    if (!find_last(copy, bucket->point->bucket, segment, last, sum, &bytes) ||
        link(last, paths.to) != 0)
        return false; /* not every file system has links */
    buf_printf(&copy->sums, "%s  %s\n", sum, paths.name);
    pace_keep(&copy->pace, 2 * FORMAT_BLOCK); /* so much was read to compare them */
    copy->linked_files++;
    copy->linked_bytes += bytes;
    return true;
}

/* The header tells whose log it is and which edition of the file, and has a checksum; the footer
 * has the chain over all entries, and how many batches they are in. */
static bool is_same_file(const char *one, const char *other, uint64_t *ret_bytes)
{
    const char *paths[] = {one, other};
    uint8_t ends[2][FORMAT_BLOCK + sizeof(struct segment_footer)];
    uint64_t sizes[2] = {0};
    bool read = true;
    for (unsigned i = 0; i < 2 && read; i++) {
        struct stat info;
        const ssize_t foot = sizeof(struct segment_footer);
        int fd = open(paths[i], O_RDONLY | O_CLOEXEC);
        read = fd >= 0 && fstat(fd, &info) == 0 && info.st_size >= FORMAT_BLOCK + foot &&
               pread(fd, ends[i], FORMAT_BLOCK, 0) == FORMAT_BLOCK &&
               pread(fd, ends[i] + FORMAT_BLOCK, (size_t)foot, info.st_size - foot) == foot;
        sizes[i] = read ? (uint64_t)info.st_size : 0;
        if (fd >= 0)
            close(fd);
    }
    *ret_bytes = sizes[0];
    return read && sizes[0] == sizes[1] && memcmp(ends[0], ends[1], sizeof ends[0]) == 0;
}

static bool note_copied(struct copy *copy, const char *name)
{
    char path[4096];
    struct stat info;
    snprintf(path, sizeof path, "%s/%s", copy->to, name);
    copy->copied_files++;
    copy->copied_bytes += stat(path, &info) == 0 ? (uint64_t)info.st_size : 0;
    return sums_add(&copy->sums, copy->to, name);
}
