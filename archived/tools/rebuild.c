/* A log is rebuilt as a row of pieces: a piece is a range of entries for which one object has the
 * highest rank. For each piece:
 *
 * 1. Its entries come from that object, which the fetcher has downloaded ahead.
 * 2. If the object is missing, a leader has probably merged it. The bucket is listed again, and the
 *    pieces are chosen anew. The log still ends where the first listing did.
 * 3. If it stays missing, or can't be read, the other objects with these entries are tried in the
 *    order of their rank. They are older, and may have content that has been erased since.
 * 4. If compaction has emptied an entry, another object may still have its content: see
 *    choose_content.
 *
 * Invariants: the journal has a record for an entry before the log has the entry. The queue has the
 * objects of the pieces from the log's end up to ahead_idx, in order. */
#include "archived/tools/rebuild.h"

#include "bucketd/core/log/event.h"
#include "bucketd/core/log/prepare.h"
#include "bucketd/disk_posix.h"
#include "common/layout.h"

/* A missing object counts as lost after this many listings without progress. */
#define LISTINGS_MAX 3U

struct work {
    struct rebuilding *out;
    const struct archive *archive;
    struct storage *storage;
    const struct listing *listing;
    uint64_t end_idx, ahead_idx;
    struct fetch_queue queue;
    struct boundaries boundaries;
    struct journal journal;
    struct log_writer writer;
    bool may_list;        /* A missing object leads to step 2, not to step 3. */
    bool has_disk_failed; /* The last error is of the local disk, not of an object. */
    /* The lists below are cleared after each piece. */
    struct buf copies;     /* struct object_reader: the other objects that step 4 has opened */
    struct buf unreadable; /* struct object_name */
};

static enum err resume(struct work *work);
static enum err take_pieces(struct work *work);
static void fetch_ahead(struct work *work);
static enum err take_piece(struct work *work);
static bool may_try_another(const struct work *work, enum err err);
static enum err take_copies(struct work *work, const struct object_name *chosen, uint64_t last,
                            enum err err);
static const struct listed *find_copy(const struct work *work, uint64_t idx);
static bool is_candidate(const struct work *work, const struct listed *object, uint64_t idx);
static enum err take_entries(struct work *work, struct object_reader *reader, uint64_t last,
                             struct provenance provenance);
static enum err choose_content(struct work *work, const struct object_reader *source,
                               struct wal_record *record);
static enum err read_copy(struct work *work, const struct object_name *name, uint64_t idx,
                          struct wal_record *record);
static uint64_t count_emptied(const struct wal_record *record);
static void forget_copies(struct work *work);
static enum err list_again(struct work *work);
static enum err blame_disk(struct work *work, enum err err);

static uint64_t last_idx(const struct work *work)
{
    return work->writer.facts.last.idx;
}

void rebuild_log(struct rebuilding *rebuilding, struct storage *storage, const struct log *log)
{
    const struct archive *archive = rebuilding->archive;
    const struct listing *listing = &archive->listings[rebuilding->bucket];
    struct disk *disk =
        disk_posix_open(layout_bucket(rebuilding->dir, rebuilding->bucket).text, log);
    struct work work = {.out = rebuilding,
                        .archive = archive,
                        .storage = storage,
                        .listing = listing,
                        .end_idx = listing_gapless_idx(listing),
                        .journal = {.disk = disk,
                                    .listing = listing,
                                    .undoes_deletions = rebuilding->undoes_deletions},
                        .writer = {.disk = disk,
                                   .wal = {.cluster_id = archive->head.cluster_id,
                                           .bucket = rebuilding->bucket,
                                           .bucket_count = archive->head.bucket_count,
                                           .partition_count = archive->head.partition_count,
                                           .replica_count = 1,
                                           .segment_bytes = archive->head.segment_bytes},
                                   .boundaries = &work.boundaries,
                                   .keys = &archive->access->key,
                                   .kept_idx = rebuilding->kept_idx}};
    fetch_queue_init(&work.queue, rebuilding->fetcher);
    boundaries_collect(&work.boundaries, listing);
    enum err err = blame_disk(&work, disk != NULL ? resume(&work) : ERR_IO);
    if (err == ERR_OK)
        err = take_pieces(&work);
    if (err == ERR_OK || err == ERR_CORRUPT) {
        const enum err sealed = blame_disk(&work, log_writer_finish(&work.writer));
        err = sealed != ERR_OK ? sealed : err;
    }
    rebuilding->err = err;
    rebuilding->log = work.writer.facts;
    rebuilding->provenance = journal_provenance(&work.journal);
    fetch_queue_clear(&work.queue);
    log_writer_release(&work.writer);
    journal_close(&work.journal);
    boundaries_release(&work.boundaries);
    buf_release(&work.copies);
    buf_release(&work.unreadable);
    if (disk != NULL)
        disk_posix_close(disk);
}

/* The objects are sorted by their first entry, so `seen` skips only what has been read. */
void rebuild_find_dropped(struct rebuilding *rebuilding, struct storage *storage)
{
    const struct archive *archive = rebuilding->archive;
    const uint32_t bucket = rebuilding->bucket;
    const struct listing *listing = &archive->listings[bucket];
    uint64_t seen = rebuilding->log.last.idx;
    for (size_t i = listing_first_reaching(listing, seen); i < listing_count(listing); i++) {
        const struct listed *object = listing_at(listing, i);
        if (object->owner == OWNER_FOREIGN || object->usable_idx <= seen)
            continue;
        struct object_reader reader = {0};
        struct archive_text problem;
        struct wal_record record;
        struct event_read event;
        enum err err = archive_fetch(archive, storage, bucket, &object->name, &reader, &problem);
        while (err == ERR_OK && reader.point.idx < object->usable_idx) {
            err = archive_next(archive, bucket, &reader, &record, &problem);
            if (err != ERR_OK || reader.point.idx <= seen)
                continue;
            seen = reader.point.idx;
            /* A deletion is alone in its transaction. */
            if (record.kind == ENTRY_TX && event_read(record.bytes, &event) &&
                event.view.deletes.len > 0)
                buf_append(&rebuilding->dropped, record.bytes.ptr, event.len);
        }
        object_reader_release(&reader);
        if (err != ERR_OK)
            fprintf(stderr, "sierradb: warning: %s. Erasures in it can't be listed\n",
                    problem.text);
    }
}

static enum err resume(struct work *work)
{
    struct rebuilding *out = work->out;
    uint64_t valid_idx = 0;
    bool is_outdated = false;
    bool was_corrupt = false;
    enum err err = journal_open(&work->journal, &valid_idx, &is_outdated);
    if (err == ERR_OK)
        err = log_writer_open(&work->writer, min_u64(valid_idx, work->end_idx), &was_corrupt);
    if (err == ERR_OK)
        err = journal_truncate(&work->journal, last_idx(work));
    if (err != ERR_OK)
        return err;
    if (was_corrupt || is_outdated)
        fprintf(stderr,
                "sierradb: bucket %" PRIu32 ": %s, so the entries from %" PRIu64
                " on are downloaded again\n",
                out->bucket,
                was_corrupt ? "what was kept is incomplete or corrupt"
                            : "the archive or the options have changed",
                last_idx(work) + 1);
    out->on_progress(out->ctx, work->writer.bytes, true);
    work->ahead_idx = last_idx(work);
    return ERR_OK;
}

/* --- Steps 1 and 2 --- */

static enum err take_pieces(struct work *work)
{
    enum err err = ERR_OK;
    for (unsigned listings = 0; err == ERR_OK && last_idx(work) < work->end_idx;) {
        const uint64_t before = last_idx(work);
        work->may_list = listings < LISTINGS_MAX;
        fetch_ahead(work);
        err = take_piece(work);
        forget_copies(work);
        listings = last_idx(work) > before ? 0 : listings + 1;
        if (err == ERR_NOTFOUND)
            err = work->may_list ? list_again(work) : ERR_CORRUPT;
    }
    return err;
}

static void fetch_ahead(struct work *work)
{
    while (work->ahead_idx < work->end_idx) {
        uint64_t last = 0;
        const struct listed *object = listing_choose(work->listing, work->ahead_idx, &last);
        if (object == NULL || !fetch_queue_add(&work->queue, work->out->bucket, &object->name))
            return;
        work->ahead_idx = last;
    }
}

static enum err take_piece(struct work *work)
{
    struct rebuilding *out = work->out;
    uint64_t last = 0;
    const struct listed *chosen = listing_choose(work->listing, last_idx(work), &last);
    if (chosen == NULL) { /* A later listing has a gap, where the first had none. */
        (void)snprintf(out->problem.text, sizeof out->problem.text,
                       "bucket %" PRIu32 ": no object has entry %" PRIu64 " any more", out->bucket,
                       last_idx(work) + 1);
        return ERR_NOTFOUND;
    }
    last = min_u64(last, work->end_idx);
    struct fetch *fetch = fetch_queue_wait(&work->queue);
    ASSERT(fetch != NULL && memcmp(&fetch->name, &chosen->name, sizeof chosen->name) == 0);
    enum err err = fetch->err;
    if (err == ERR_OK)
        err = take_entries(work, &fetch->reader, last, (struct provenance){0});
    else
        out->problem = fetch->problem;
    fetch_queue_pop(&work->queue);
    return may_try_another(work, err) ? take_copies(work, &chosen->name, last, err) : err;
}

static enum err list_again(struct work *work)
{
    fetch_queue_clear(&work->queue);
    work->ahead_idx = last_idx(work);
    enum err err = archive_list_bucket(work->archive, work->storage, work->out->bucket);
    if (err != ERR_OK)
        memcpy(work->out->problem.text, work->storage->error, sizeof work->storage->error);
    else if (!forks_select_again(work->archive, work->storage, work->out->bucket))
        err = ERR_AGAIN; /* `problem` still names the missing object. */
    boundaries_collect(&work->boundaries, work->listing);
    return err;
}

/* --- Step 3 --- */

/* Whether the error concerns one object, not the storage as a whole, the disk, or the bucket's
 * history. */
static bool may_try_another(const struct work *work, enum err err)
{
    return !work->has_disk_failed && (err == ERR_CORRUPT || err == ERR_COLD || err == ERR_IO ||
                                      (err == ERR_NOTFOUND && !work->may_list));
}

/* Takes the rest of a piece from other objects. `err` is why the chosen one failed. If no copy
 * helps, the result is the error that an operator can correct, such as a cold object. Only if there
 * is none, the entries count as lost. */
static enum err take_copies(struct work *work, const struct object_name *chosen, uint64_t last,
                            enum err err)
{
    struct rebuilding *out = work->out;
    const struct archive_text chosen_problem = out->problem;
    struct archive_text problem = chosen_problem;
    BUF_PUSH(struct object_name, &work->unreadable, *chosen);
    while (last_idx(work) < last) {
        const struct listed *copy = find_copy(work, last_idx(work) + 1);
        if (copy == NULL) {
            out->problem = problem;
            return err;
        }
        const bool differs = memcmp(copy->name.hash, chosen->hash, sizeof chosen->hash) != 0;
        /* An object has nothing that the entries up to its erased_idx erase. So the copy may still
         * have content that the chosen object had lost. */
        const bool is_unerased =
            differs && chosen->erased_idx > max_u64(copy->name.erased_idx, copy->name.after);
        struct object_reader reader = {0};
        enum err failed = archive_fetch(work->archive, work->storage, out->bucket, &copy->name,
                                        &reader, &out->problem);
        if (failed == ERR_OK)
            failed = take_entries(
                work, &reader, min_u64(last, copy->usable_idx),
                (struct provenance){.is_from_older_copy = differs,
                                    .unerased_idx = is_unerased ? chosen->erased_idx : 0});
        object_reader_release(&reader);
        if (failed == ERR_OK)
            continue;
        if (!may_try_another(work, failed))
            return failed;
        BUF_PUSH(struct object_name, &work->unreadable, copy->name);
        if (failed == ERR_COLD || failed == ERR_IO) {
            err = failed;
            problem = out->problem;
        }
    }
    fprintf(stderr, "sierradb: warning: %s. Another copy of these entries was used\n",
            chosen_problem.text);
    return ERR_OK;
}

/* Returns the highest candidate, or NULL. */
static const struct listed *find_copy(const struct work *work, uint64_t idx)
{
    const struct listed *best = NULL;
    const size_t end = listing_first_from(work->listing, idx);
    for (size_t i = listing_first_reaching(work->listing, idx - 1); i < end; i++) {
        const struct listed *object = listing_at(work->listing, i);
        if (is_candidate(work, object, idx) &&
            (best == NULL || object_outranks(&object->name, &best->name)))
            best = object;
    }
    return best;
}

/* Whether the object has this entry, and hasn't failed yet. */
static bool is_candidate(const struct work *work, const struct listed *object, uint64_t idx)
{
    for (size_t i = 0; i < BUF_COUNT(struct object_name, &work->unreadable); i++) {
        if (memcmp(&BUF_ITEMS(struct object_name, &work->unreadable)[i], &object->name,
                   sizeof object->name) == 0)
            return false;
    }
    return object->owner != OWNER_FOREIGN && object->name.after < idx && idx <= object->usable_idx;
}

/* --- Entries --- */

static enum err add_entry(struct work *work, const struct object_reader *reader,
                          const struct wal_record *record)
{
    struct rebuilding *out = work->out;
    const enum err err = log_writer_add(&work->writer, reader, record);
    if (err == ERR_CORRUPT)
        (void)snprintf(out->problem.text, sizeof out->problem.text,
                       "bucket %" PRIu32 ": entry %" PRIu64 " doesn't follow the one before",
                       out->bucket, record->entry.idx);
    return err == ERR_CORRUPT || err == ERR_EXISTS ? err : blame_disk(work, err);
}

/* Takes the entries from the log's end up to `last`. The object may begin earlier. */
static enum err take_entries(struct work *work, struct object_reader *reader, uint64_t last,
                             struct provenance provenance)
{
    struct rebuilding *out = work->out;
    const uint64_t bytes_before = work->writer.bytes;
    provenance.data_format = reader->head.data_format;
    enum err err = blame_disk(work, journal_add(&work->journal, last_idx(work), provenance));
    while (err == ERR_OK && reader->point.idx < last) {
        struct wal_record record;
        if (reader->point.idx == last_idx(work) &&
            reader->point.chain != work->writer.facts.last.chain)
            return ERR_EXISTS;
        err = archive_next(work->archive, out->bucket, reader, &record, &out->problem);
        if (err != ERR_OK || reader->point.idx <= last_idx(work))
            continue;
        err = choose_content(work, reader, &record);
        if (err == ERR_OK)
            err = add_entry(work, reader, &record);
    }
    out->on_progress(out->ctx, work->writer.bytes - bytes_before, false);
    return err == ERR_OK ? blame_disk(work, log_writer_flush(&work->writer)) : err;
}

/* --- Step 4 --- */

/* An entry comes from the object that has most of its content if --until is given, which undoes a
 * later deletion. A prepare always does, because the archive may lack the entry that settles it.
 * The restored node's compaction empties it again. */
static enum err choose_content(struct work *work, const struct object_reader *source,
                               struct wal_record *record)
{
    const uint64_t idx = record->entry.idx;
    if (!work->out->undoes_deletions && record->kind != ENTRY_PREPARE)
        return ERR_OK;
    uint64_t emptied = count_emptied(record);
    if (emptied == 0)
        return ERR_OK;
    const size_t end = listing_first_from(work->listing, idx);
    for (size_t i = listing_first_reaching(work->listing, idx - 1); i < end && emptied > 0; i++) {
        const struct listed *object = listing_at(work->listing, i);
        struct wal_record other = *record;
        if (memcmp(&object->name, &source->name, sizeof source->name) == 0 ||
            !is_candidate(work, object, idx))
            continue;
        const enum err err = read_copy(work, &object->name, idx, &other);
        if (err != ERR_OK)
            return err;
        if (other.entry.chain == record->entry.chain && count_emptied(&other) < emptied) {
            *record = other;
            emptied = count_emptied(record);
        }
    }
    return ERR_OK;
}

/* Replaces *record by this object's copy of it. A copy that is lost for good is reported and
 * skipped, because the entry itself is at hand. */
static enum err read_copy(struct work *work, const struct object_name *name, uint64_t idx,
                          struct wal_record *record)
{
    struct rebuilding *out = work->out;
    struct object_reader *copy = NULL;
    struct wal_record read = *record;
    enum err err = ERR_OK;
    for (size_t i = 0; i < BUF_COUNT(struct object_reader, &work->copies); i++) {
        struct object_reader *opened = &BUF_ITEMS(struct object_reader, &work->copies)[i];
        copy = memcmp(&opened->name, name, sizeof *name) == 0 ? opened : copy;
    }
    if (copy == NULL) {
        copy = memset(buf_extend(&work->copies, sizeof *copy), 0, sizeof *copy);
        err = archive_fetch(work->archive, work->storage, out->bucket, name, copy, &out->problem);
    }
    while (err == ERR_OK && copy->point.idx < idx)
        err = archive_next(work->archive, out->bucket, copy, &read, &out->problem);
    if (err == ERR_OK)
        *record = read;
    if (err != ERR_CORRUPT && (err != ERR_NOTFOUND || work->may_list))
        return err;
    BUF_PUSH(struct object_name, &work->unreadable, *name);
    fprintf(stderr, "sierradb: warning: %s. A newer copy of these entries was used\n",
            out->problem.text);
    const struct provenance provenance = {.lacks_undo = out->undoes_deletions};
    return blame_disk(work, journal_add(&work->journal, idx - 1, provenance));
}

static uint64_t count_emptied(const struct wal_record *record)
{
    struct prepare prepare;
    struct event_read event;
    const struct span bytes = record->bytes;
    uint64_t count = 0;
    if (record->kind == ENTRY_PREPARE)
        return prepare_read(bytes, &prepare, NULL) && prepare.emptied;
    for (size_t at = 0; record->kind == ENTRY_TX && at < bytes.len &&
                        event_read(span_of(bytes.ptr + at, bytes.len - at), &event);
         at += event.len)
        count += (event.view.more & MORE_EMPTIED) != 0;
    return count;
}

static void forget_copies(struct work *work)
{
    for (size_t i = 0; i < BUF_COUNT(struct object_reader, &work->copies); i++)
        object_reader_release(&BUF_ITEMS(struct object_reader, &work->copies)[i]);
    work->copies.len = work->unreadable.len = 0;
}

/* Any error of the local disk becomes ERR_IO, so that none is taken for one of an object. */
static enum err blame_disk(struct work *work, enum err err)
{
    struct rebuilding *out = work->out;
    if (err == ERR_OK)
        return ERR_OK;
    work->has_disk_failed = true;
    (void)snprintf(out->problem.text, sizeof out->problem.text, "%.1000s: %s", out->dir,
                   err_text(err));
    return ERR_IO;
}
