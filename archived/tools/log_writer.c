/* A restored segment grows in REWRITE_DIR, and is renamed into segments/ once it is sealed and
 * synced.
 *
 * To resume, nothing that an earlier run has left is trusted:
 *
 * 1. The sealed segments are read in order. Each is kept as it is if it is intact, continues its
 *    predecessor, and ends at or before the last valid entry.
 * 2. The first other segment, or else the open one, is salvaged: its entries are copied into a new
 *    open segment up to the first that is corrupt or not valid. A segment has up to 256 MiB by
 *    default, which is too much to download again for each bucket.
 * 3. All else is removed.
 *
 * A kill during these steps leaves a directory to which they apply again. */
#include "archived/tools/log_writer.h"

#include "bucketd/core/log/prepare.h"

/* The disk's id is a placeholder, which adopt_log replaces in a later step of the restore. */
#define DISK_ID_FOR_NOW 1U
#define BATCH_BYTES     (256U << 10)

struct rereading {
    struct log_writer *writer;
    uint64_t valid_idx;
    bool copies;
    enum err err; /* why an entry was refused; later ones are then ignored */
    struct wal_scan scan;
    struct wal_reader reader;
    struct wal_front front;
    struct wal_pass pass;
};

static enum err keep_segment(struct log_writer *writer, uint64_t valid_idx, bool *ret_was_corrupt);
static void reset_node(const struct log_writer *writer);
static enum err salvage_segment(struct log_writer *writer, uint64_t valid_idx);
static enum err remove_rest(struct log_writer *writer);
static enum err open_segment(struct rereading *rereading);
static void on_old_entry(void *ctx, const struct wal_entry *entry);
static enum err begin_segment(struct log_writer *writer, uint64_t begun_ms);
static enum err append(struct log_writer *writer, const struct entry_head *head, struct span bytes);
static bool is_of_history(struct log_writer *writer, const struct entry_head *head);
static void note_entry(struct log_writer *writer, const struct entry_head *head, struct span bytes);
static enum err seal_segment(struct log_writer *writer);
static void end_segment(struct log_writer *writer, struct wal_state *state);

enum err log_writer_open(struct log_writer *writer, uint64_t valid_idx, bool *ret_was_corrupt)
{
    struct rewrite_start *start = &writer->start;
    bool was_corrupt = false;
    start->disk_id = DISK_ID_FOR_NOW;
    enum err err = writer->disk->ops->mkdir(writer->disk, "segments");
    if (err == ERR_OK)
        err = wal_start_read(writer->disk, &writer->wal, 0, &start->state, &start->config);
    if (err != ERR_OK)
        return err;
    while (keep_segment(writer, valid_idx, &was_corrupt) == ERR_OK)
        continue;
    err = salvage_segment(writer, valid_idx);
    if (err == ERR_OK)
        err = remove_rest(writer);
    ASSERT(writer->facts.last.idx <= valid_idx);
    if (err == ERR_OK)
        *ret_was_corrupt = was_corrupt;
    return err;
}

/* Begins a new segment where the archived replica did, or when this one is full. Replicas end their
 * segments in different places, so after a failover one may get too long. The next one is then
 * dated by its object's upload, which is late, but only delays retention. */
enum err log_writer_add(struct log_writer *writer, const struct object_reader *source,
                        const struct wal_record *record)
{
    const struct rewrite *rewrite = &writer->rewrite;
    const bool begins = source->block.begins_segment != 0;
    enum err err = ERR_OK;
    if (rewrite->file != NULL && rewrite->entries > 0 &&
        (begins ||
         batch_next_offset(&rewrite->batch) + record->bytes.len > writer->wal.segment_bytes))
        err = seal_segment(writer);
    if (err == ERR_OK && rewrite->file == NULL) {
        writer->wal.segment_bytes = source->head.segment_bytes;
        err = begin_segment(writer, begins ? source->block.begun_ms : source->head.written_ms);
    }
    return err == ERR_OK ? append(writer, &record->entry, record->bytes) : err;
}

enum err log_writer_flush(struct log_writer *writer)
{
    return rewrite_flush(&writer->rewrite);
}

enum err log_writer_finish(struct log_writer *writer)
{
    const enum err err = writer->rewrite.file != NULL ? seal_segment(writer) : ERR_OK;
    if (err == ERR_OK) /* The directory is empty by now, or was never made. */
        (void)writer->disk->ops->unlink(writer->disk, REWRITE_DIR);
    return err;
}

void log_writer_release(struct log_writer *writer)
{
    rewrite_release(&writer->rewrite);
    free(writer->start.state.next_seq);
    buf_release(&writer->entry);
}

/* --- What an earlier run has left --- */

/* Step 1, for the next segment. After an error, the writer's facts and byte count are restored, so
 * the segment doesn't count. The file may have got reset_node's header. */
static enum err keep_segment(struct log_writer *writer, uint64_t valid_idx, bool *ret_was_corrupt)
{
    const struct log_facts facts = writer->facts;
    const uint64_t bytes = writer->bytes;
    struct rereading old = {.writer = writer, .valid_idx = valid_idx};
    reset_node(writer);
    enum err err = open_segment(&old);
    if (err != ERR_OK) {
        *ret_was_corrupt |= err != ERR_NOTFOUND && facts.last.idx < valid_idx;
        return err;
    }
    const struct wal_front *front = &old.front;
    const bool continues = old.pass.state.batch_no == writer->start.state.batch_no &&
                           old.pass.state.last_idx == facts.last.idx &&
                           old.pass.state.last_chain == facts.last.chain;
    const bool is_intact = front->sealed && continues && !front->header_bad &&
                           !front->checkpoint_bad[0] && !front->checkpoint_bad[1] &&
                           wal_pass_run(&old.pass) == ERR_OK && old.pass.problems == 0;
    *ret_was_corrupt |= !is_intact && facts.last.idx < valid_idx;
    err = is_intact && old.pass.entries > 0 ? old.err : ERR_CORRUPT;
    if (err == ERR_OK) {
        writer->start.config = *wal_undo_in_force(&old.pass.undo);
        end_segment(writer, &old.pass.state);
    } else {
        writer->facts = facts;
        writer->bytes = bytes;
    }
    wal_pass_close(&old.pass);
    return err;
}

/* Resets the node's index in the next segment's header. The later steps of a restore share the
 * segment by a hard link, and adopt_log may have written their node's index into its header. If
 * this fails, the segment counts as corrupt. */
static void reset_node(const struct log_writer *writer)
{
    struct disk *disk = writer->disk;
    const struct format_salt salt = wal_salt(&writer->wal, writer->facts.segments);
    struct wal_reader reader;
    struct wal_front front;
    struct buf what = {0};
    struct file *file;
    uint64_t *next_seq = NULL;
    char path[48];
    wal_data_path(salt.segment, false, path);
    if (wal_reader_open(&reader, disk, path) != ERR_OK)
        return;
    if (wal_front_read(&reader, &salt, NULL, &front, &next_seq, &what) == ERR_OK &&
        front.header.node != writer->wal.node &&
        disk->ops->open(disk, path, OPEN_WRITE, &file) == ERR_OK) {
        front.header.node = writer->wal.node;
        const enum err ignored = wal_header_write(disk, file, wal_salt_base(&salt), &front.header);
        (void)ignored;
        disk->ops->close(disk, file);
    }
    wal_reader_close(&reader);
    free(next_seq);
    buf_release(&what);
}

/* Step 2. The open segment first takes the place of the sealed one that doesn't exist, because its
 * own place is needed for the copy. A segment that can't be moved, opened or read only saves less,
 * and is no error. What is returned is a failure to add an entry to the copy, other than
 * ERR_CORRUPT and ERR_EXISTS, or to flush it. */
static enum err salvage_segment(struct log_writer *writer, uint64_t valid_idx)
{
    struct disk *disk = writer->disk;
    struct rereading old = {.writer = writer, .valid_idx = valid_idx, .copies = true};
    char dir[32];
    char path[48];
    if (writer->facts.last.idx == valid_idx)
        return ERR_OK;
    enum err err = open_segment(&old);
    if (err == ERR_NOTFOUND) {
        wal_data_path(writer->facts.segments, false, path);
        err = disk->ops->mkdir(disk, wal_segment_dir(writer->facts.segments, dir));
        if (err == ERR_OK)
            err = disk->ops->rename(disk, REWRITE_PATH, path);
        if (err == ERR_OK)
            err = open_segment(&old);
    }
    if (err != ERR_OK)
        return ERR_OK;
    if (!old.front.header_bad) { /* Otherwise the segment's date is lost. */
        const enum err ignored = wal_pass_run(&old.pass);
        (void)ignored;
    }
    wal_pass_close(&old.pass);
    const bool is_refusal = old.err == ERR_CORRUPT || old.err == ERR_EXISTS;
    return old.err == ERR_OK || is_refusal ? log_writer_flush(writer) : old.err;
}

static void on_segment_name(void *ctx, const char *name)
{
    BUF_PUSH(uint64_t, (struct buf *)ctx, strtoull(name, NULL, 10));
}

/* Step 3. Removes the segments that weren't kept. */
static enum err remove_rest(struct log_writer *writer)
{
    struct disk *disk = writer->disk;
    struct buf segments = {0};
    enum err err = writer->rewrite.file == NULL ? rewrite_remove(disk) : ERR_OK;
    if (err == ERR_OK)
        err = disk->ops->list(disk, "segments", on_segment_name, &segments);
    for (size_t i = BUF_COUNT(uint64_t, &segments); i-- > 0 && err == ERR_OK;) {
        const uint64_t segment = BUF_ITEMS(uint64_t, &segments)[i];
        char dir[32];
        if (segment >= writer->facts.segments)
            err = wal_dir_remove(disk, wal_segment_dir(segment, dir), false);
    }
    if (err == ERR_OK && segments.len > 0)
        err = disk->ops->sync_dir(disk, "segments");
    buf_release(&segments);
    return err;
}

/* Prepares a pass over the segment that follows the sealed ones. */
static enum err open_segment(struct rereading *rereading)
{
    struct log_writer *writer = rereading->writer;
    rereading->scan = (struct wal_scan){.ctx = rereading, .on_entry = on_old_entry};
    const enum err err =
        wal_pass_open(&rereading->pass, &rereading->reader, writer->disk, &writer->wal,
                      writer->facts.segments, &rereading->scan, &rereading->front);
    rereading->pass.complete = err == ERR_OK && rereading->front.sealed;
    return err;
}

static void on_old_entry(void *ctx, const struct wal_entry *entry)
{
    struct rereading *old = ctx;
    struct log_writer *writer = old->writer;
    const struct entry_head *head = entry->head;
    if (old->err != ERR_OK)
        return;
    if (head->idx > old->valid_idx || head->idx != writer->facts.last.idx + 1) {
        old->err = ERR_CORRUPT;
    } else if (old->copies) {
        if (writer->rewrite.file == NULL)
            old->err = begin_segment(writer, old->front.header.begun_ms);
        if (old->err == ERR_OK)
            old->err = append(writer, head, entry->bytes);
    } else if (is_of_history(writer, head)) {
        note_entry(writer, head, entry->bytes);
    } else {
        old->err = ERR_EXISTS;
    }
}

/* --- Writing --- */

static enum err begin_segment(struct log_writer *writer, uint64_t begun_ms)
{
    writer->start.segment = writer->facts.segments;
    writer->start.begun_ms = begun_ms;
    const enum err err = rewrite_begin(&writer->rewrite, writer->disk, &writer->wal, &writer->start,
                                       UINT64_MAX, NULL);
    writer->rewrite.batch_bytes = BATCH_BYTES;
    return err;
}

static enum err append(struct log_writer *writer, const struct entry_head *head, struct span bytes)
{
    const struct wal_config *wal = &writer->wal;
    const struct wal_group_id group = {wal->cluster_id, wal->bucket, wal->bucket_count,
                                       wal->partition_count};
    if (!is_of_history(writer, head))
        return ERR_EXISTS;
    writer->entry.len = 0;
    buf_append(&writer->entry, head, sizeof *head);
    buf_append_span(&writer->entry, bytes);
    enum err err = rewrite_add(&writer->rewrite, buf_span(&writer->entry));
    if (err == ERR_OK && head->kind == ENTRY_CONFIG) {
        writer->start.config.idx = head->idx;
        err = wal_config_parse(bytes, &group, &writer->start.config.voters);
    }
    if (err == ERR_OK)
        note_entry(writer, head, bytes);
    return err;
}

static bool is_of_history(struct log_writer *writer, const struct entry_head *head)
{
    const struct wal_point point = {head->idx, head->term, head->chain};
    boundaries_seek(writer->boundaries, head->idx);
    return boundaries_match(writer->boundaries, writer->keys, &point);
}

static void note_entry(struct log_writer *writer, const struct entry_head *head, struct span bytes)
{
    struct log_facts *facts = &writer->facts;
    struct prepare prepare;
    writer->bytes += bytes.len;
    facts->last = (struct wal_point){head->idx, head->term, head->chain};
    facts->has_groups |= head->kind == ENTRY_GROUP;
    facts->has_emptied_prepares |=
        head->kind == ENTRY_PREPARE && prepare_read(bytes, &prepare, NULL) && prepare.emptied;
    if (head->idx == writer->kept_idx) {
        facts->kept = facts->last;
        facts->kept_segment = facts->segments;
    }
}

static enum err seal_segment(struct log_writer *writer)
{
    enum err err = rewrite_seal(&writer->rewrite);
    if (err == ERR_OK)
        err = rewrite_publish(&writer->rewrite);
    if (err == ERR_OK)
        end_segment(writer, &writer->rewrite.state);
    return err;
}

/* Counts a sealed segment. The next one begins with its end state, and takes ownership of that
 * state's array of sequences. */
static void end_segment(struct log_writer *writer, struct wal_state *state)
{
    free(writer->start.state.next_seq);
    writer->start.state = *state;
    state->next_seq = NULL;
    writer->facts.segments++;
    writer->facts.events = state->events;
    writer->facts.reached = state->stamps.reached;
}
