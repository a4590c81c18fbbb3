/* Each entry goes through rewrite_add, which checks its chain and its sequence. */
#include "archived/tools/rebuild.h"

#include "archived/tools/forks.h"
#include "bucketd/core/log/event.h"
#include "bucketd/core/log/prepare.h"
#include "bucketd/core/repair/rewrite.h"
#include "bucketd/disk_posix.h"
#include "common/layout.h"

/* adopt_log gives the disk its id. */
#define DISK_ID_FOR_NOW 1U
#define BATCH_BYTES     (256U << 10)
#define LISTINGS_MAX    3U /* without progress */

struct work {
    struct rebuilding *out;
    const struct archive *archive;
    struct storage *storage;
    struct listing *listing;
    struct boundaries boundaries;
    struct object_reader reader;
    struct buf copies; /* struct object_reader: other objects with the entries at hand */
    struct disk *disk;
    struct wal_config wal;
    struct rewrite rewrite;
    struct rewrite_start start; /* of the next segment */
    struct buf entry;           /* as it travels */
};

static enum err take_objects(struct work *work);
static enum err take_piece(struct work *work, struct object_name name, uint64_t last);
static enum err choose_copy(struct work *work, struct wal_record *record);
static void release_copies(struct work *work);
static enum err add_entry(struct work *work, const struct wal_record *record);
static enum err seal_segment(struct work *work);

void rebuild_log(struct rebuilding *rebuilding, struct storage *storage, const struct log *log)
{
    const struct object_head *head = &rebuilding->archive->head;
    struct work work = {
        .out = rebuilding,
        .archive = rebuilding->archive,
        .storage = storage,
        .listing = &rebuilding->archive->listings[rebuilding->bucket],
        .disk = disk_posix_open(layout_bucket(rebuilding->dir, rebuilding->bucket).text, log),
        .wal = {.cluster_id = head->cluster_id,
                .bucket = rebuilding->bucket,
                .bucket_count = head->bucket_count,
                .partition_count = head->partition_count,
                .replica_count = 1},
        .start.disk_id = DISK_ID_FOR_NOW};
    enum err err = work.disk != NULL ? work.disk->ops->mkdir(work.disk, "segments") : ERR_IO;
    if (err == ERR_OK)
        err = wal_start_read(work.disk, &work.wal, 0, &work.start.state, &work.start.config);
    boundaries_collect(&work.boundaries, work.listing);
    if (err == ERR_OK)
        err = take_objects(&work);
    const enum err sealed = err == ERR_OK || err == ERR_CORRUPT ? seal_segment(&work) : ERR_OK;
    rebuilding->err = sealed != ERR_OK ? sealed : err;
    if (rebuilding->err != ERR_OK && (sealed != ERR_OK || rebuilding->problem.text[0] == '\0'))
        (void)snprintf(rebuilding->problem.text, sizeof rebuilding->problem.text, "%.1000s: %s",
                       rebuilding->dir, err_text(rebuilding->err));
    rewrite_release(&work.rewrite);
    /* After another error, an unfinished segment is in there, and the caller removes all. */
    if (work.disk != NULL && sealed == ERR_OK && (err == ERR_OK || err == ERR_CORRUPT))
        (void)work.disk->ops->unlink(work.disk, REWRITE_DIR);
    if (work.disk != NULL)
        disk_posix_close(work.disk);
    free(work.start.state.next_seq);
    boundaries_release(&work.boundaries);
    object_reader_release(&work.reader);
    buf_release(&work.copies);
    buf_release(&work.entry);
}

/* --- Objects --- */

/* A leader may merge objects meanwhile. The log still ends where the first listing did. */
static enum err take_objects(struct work *work)
{
    struct rebuilding *out = work->out;
    const uint64_t end = listing_gapless_idx(work->listing);
    const bool may_list = work->archive->task->end.len == 0;
    for (unsigned listings = 0; out->last.idx < end;) {
        uint64_t last = 0;
        const struct listed *object = listing_choose(work->listing, out->last.idx, &last);
        const uint64_t before = out->last.idx;
        enum err err =
            object != NULL ? take_piece(work, object->name, min_u64(last, end)) : ERR_NOTFOUND;
        release_copies(work);
        listings = out->last.idx > before ? 0 : listings + 1;
        if (err == ERR_OK)
            continue;
        if (err != ERR_NOTFOUND || listings > LISTINGS_MAX || !may_list)
            return err == ERR_NOTFOUND ? ERR_CORRUPT : err;
        err = storage_read_listing(work->storage, work->archive->generation, out->bucket,
                                   work->listing);
        if (err != ERR_OK) {
            memcpy(out->problem.text, work->storage->error, sizeof work->storage->error);
            return err;
        }
        boundaries_collect(&work->boundaries, work->listing);
    }
    out->problem.text[0] = '\0';
    return ERR_OK;
}

static enum err take_piece(struct work *work, struct object_name name, uint64_t last)
{
    struct rebuilding *out = work->out;
    struct object_reader *reader = &work->reader;
    enum err err =
        archive_fetch(work->archive, work->storage, out->bucket, &name, reader, &out->problem);
    boundaries_seek(&work->boundaries, out->last.idx + 1);
    uint64_t bytes = 0;
    while (err == ERR_OK && reader->point.idx < last) {
        struct wal_record record;
        if (reader->point.idx == out->last.idx && reader->point.chain != out->last.chain)
            return ERR_EXISTS;
        err = archive_next(work->archive, out->bucket, reader, &record, &out->problem);
        if (err != ERR_OK || reader->point.idx <= out->last.idx)
            continue;
        if (!boundaries_match(&work->boundaries, &work->archive->access->key, &reader->point))
            return ERR_EXISTS;
        out->data_format = max_u64(out->data_format, reader->head.data_format);
        bytes += record.bytes.len;
        err = choose_copy(work, &record);
        if (err == ERR_OK)
            err = add_entry(work, &record);
    }
    out->on_read(out->ctx, bytes);
    return err;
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

/* *ret_reader: valid until the next call. */
static enum err open_copy(struct work *work, const struct object_name *name,
                          struct object_reader **ret_reader)
{
    struct object_reader *readers = BUF_ITEMS(struct object_reader, &work->copies);
    for (size_t i = 0; i < BUF_COUNT(struct object_reader, &work->copies); i++) {
        *ret_reader = &readers[i];
        if (memcmp(&readers[i].name, name, sizeof *name) == 0)
            return ERR_OK;
    }
    BUF_PUSH(struct object_reader, &work->copies, (struct object_reader){0});
    *ret_reader = BUF_ITEMS(struct object_reader, &work->copies) +
                  BUF_COUNT(struct object_reader, &work->copies) - 1;
    return archive_fetch(work->archive, work->storage, work->out->bucket, name, *ret_reader,
                         &work->out->problem);
}

/* A prepare always comes with its content if it can: the archive may lack its parts. The restored
 * node's compaction empties it again. */
static enum err choose_copy(struct work *work, struct wal_record *record)
{
    const struct listing *listing = work->listing;
    const uint64_t idx = record->entry.idx;
    if (!work->out->undoes_deletions && record->kind != ENTRY_PREPARE)
        return ERR_OK;
    uint64_t emptied = count_emptied(record);
    for (size_t i = emptied > 0 ? listing_first_reaching(listing, idx - 1) : SIZE_MAX;
         emptied > 0 && i < listing_count(listing) && listing_at(listing, i)->name.after < idx;
         i++) {
        const struct listed *object = listing_at(listing, i);
        struct object_reader *copy = NULL;
        struct wal_record other = *record;
        if (object->lineage == LINEAGE_FOREIGN || object->usable_idx < idx ||
            memcmp(&object->name, &work->reader.name, sizeof object->name) == 0)
            continue;
        enum err err = open_copy(work, &object->name, &copy);
        while (err == ERR_OK && copy->point.idx < idx)
            err = archive_next(work->archive, work->out->bucket, copy, &other, &work->out->problem);
        if (err != ERR_OK)
            return err;
        if (other.entry.chain == record->entry.chain && count_emptied(&other) < emptied) {
            *record = other;
            emptied = count_emptied(record);
        }
    }
    work->out->has_emptied_prepares |= emptied > 0 && record->kind == ENTRY_PREPARE;
    return ERR_OK;
}

static void release_copies(struct work *work)
{
    for (size_t i = 0; i < BUF_COUNT(struct object_reader, &work->copies); i++)
        object_reader_release(&BUF_ITEMS(struct object_reader, &work->copies)[i]);
    work->copies.len = 0;
}

/* --- Segments --- */

/* Replicas end their segments in different places, so after a failover one may get too long. A late
 * date for the next one only delays retention. */
static enum err make_room(struct work *work, const struct wal_record *record)
{
    const struct object_reader *reader = &work->reader;
    struct rewrite *rewrite = &work->rewrite;
    const bool begins = reader->block.begins_segment != 0;
    if (rewrite->file != NULL && !begins &&
        batch_next_offset(&rewrite->batch) + record->bytes.len <= work->wal.segment_bytes)
        return ERR_OK;
    enum err err = seal_segment(work);
    work->wal.segment_bytes = reader->head.segment_bytes;
    work->start.segment = work->out->segments;
    work->start.begun_ms = begins ? reader->block.begun_ms : reader->head.written_ms;
    if (err == ERR_OK)
        err = rewrite_begin(rewrite, work->disk, &work->wal, &work->start, UINT64_MAX, NULL);
    rewrite->batch_bytes = BATCH_BYTES;
    return err;
}

static enum err add_entry(struct work *work, const struct wal_record *record)
{
    struct rebuilding *out = work->out;
    const struct wal_config *wal = &work->wal;
    const struct wal_group_id group = {wal->cluster_id, wal->bucket, wal->bucket_count,
                                       wal->partition_count};
    enum err err = make_room(work, record);
    work->entry.len = 0;
    buf_append(&work->entry, &record->entry, sizeof record->entry);
    buf_append_span(&work->entry, record->bytes);
    if (err == ERR_OK)
        err = rewrite_add(&work->rewrite, buf_span(&work->entry));
    if (err == ERR_OK && record->kind == ENTRY_CONFIG) {
        work->start.config.idx = record->entry.idx;
        err = wal_config_parse(record->bytes, &group, &work->start.config.voters);
    }
    if (err == ERR_CORRUPT)
        (void)snprintf(out->problem.text, sizeof out->problem.text,
                       "bucket %" PRIu32 ": entry %" PRIu64 " doesn't follow the one before",
                       out->bucket, record->entry.idx);
    if (err != ERR_OK)
        return err;
    out->last = wal_state_point(&work->rewrite.state);
    out->has_groups |= record->kind == ENTRY_GROUP;
    if (out->last.idx == out->kept_idx) {
        out->kept = out->last;
        out->kept_segment = out->segments;
    }
    return ERR_OK;
}

static enum err seal_segment(struct work *work)
{
    struct rewrite *rewrite = &work->rewrite;
    if (rewrite->file == NULL)
        return ERR_OK;
    enum err err = rewrite_seal(rewrite);
    if (err == ERR_OK)
        err = rewrite_publish(rewrite);
    free(work->start.state.next_seq);
    work->start.state = rewrite->state;
    rewrite->state.next_seq = NULL;
    work->out->segments++;
    work->out->events = work->start.state.events;
    work->out->reached = work->start.state.stamps.reached;
    return err;
}
