/* The first entries of a segment, read as a lagging replica gets them and written anew. */
#include "supervisor/backup/prefix.h"

#include "bucketd/core/log/history.h"
#include "bucketd/core/log/segment.h"
#include "bucketd/core/repair/rewrite.h"

static enum err write_sealed(const struct prefix *prefix, const struct wal_pass *begin,
                             const struct segment_header *header, struct log_end *ret_end);
static enum err copy_entries(const struct prefix *prefix, struct history_read *read,
                             struct rewrite *rewrite);

enum err prefix_write(const struct prefix *prefix, struct log_end *ret_end)
{
    struct wal_scan scan = {0};
    struct wal_reader reader;
    struct wal_front front;
    struct wal_pass pass;
    enum err err =
        wal_pass_open(&pass, &reader, prefix->from, prefix->wal, prefix->segment, &scan, &front);
    if (err != ERR_OK)
        return err;
    err = write_sealed(prefix, &pass, &front.header, ret_end);
    wal_pass_close(&pass);
    enum err removed = err == ERR_OK ? ERR_OK : rewrite_remove(prefix->to);
    if (removed == ERR_OK)
        removed = prefix->to->ops->unlink(prefix->to, REWRITE_DIR);
    if (err == ERR_OK)
        return removed;
    return err == ERR_NOTFOUND ? ERR_CORRUPT : err;
}

/* `begin`: the state at the segment's beginning. */
static enum err write_sealed(const struct prefix *prefix, const struct wal_pass *begin,
                             const struct segment_header *header, struct log_end *ret_end)
{
    const struct rewrite_start start = {.segment = prefix->segment,
                                        .disk_id = header->disk_id,
                                        .begun_ms = header->begun_ms,
                                        .state = begin->state,
                                        .config = *wal_undo_in_force(&begin->undo)};
    struct rewrite rewrite = {0};
    struct history_read read;
    history_init(&read, &begin->salt);
    read.config = prefix->wal;
    read.first_segment = start.segment;
    read.durable = (struct lsn){.segment = start.segment, .offset = begin->reader->size};
    read.to_idx = prefix->idx;
    read.bytes = WAL_READ_BYTES;
    read.unsure = true;
    enum err err = prefix->to->ops->mkdir(prefix->to, "segments");
    if (err == ERR_OK)
        err = rewrite_begin(&rewrite, prefix->to, prefix->wal, &start, prefix->idx, NULL);
    if (err == ERR_OK)
        err = copy_entries(prefix, &read, &rewrite);
    if (prefix->idx == PREFIX_INTACT && (read.err == ERR_CORRUPT || read.err == ERR_NOTFOUND))
        err = ERR_OK;
    else if (err == ERR_OK && rewrite.state.last_chain != prefix->chain)
        err = ERR_CORRUPT;
    if (err == ERR_OK)
        err = rewrite_seal(&rewrite);
    if (err == ERR_OK)
        err = rewrite_publish(&rewrite);
    if (err == ERR_OK)
        *ret_end = (struct log_end){wal_state_point(&rewrite.state), rewrite.state.events};
    rewrite_release(&rewrite);
    history_release(&read);
    return err;
}

static enum err copy_entries(const struct prefix *prefix, struct history_read *read,
                             struct rewrite *rewrite)
{
    const uint64_t first = rewrite->state.last_idx;
    uint64_t told = 0;
    enum err err = ERR_OK;
    while (err == ERR_OK && rewrite->state.last_idx < read->to_idx) {
        read->from_idx = rewrite->state.last_idx + 1;
        history_work(&read->job, prefix->from);
        err = read->err;
        struct entry_head head;
        struct span left = err == ERR_OK ? buf_span(&read->entries) : (struct span){0};
        while (err == ERR_OK && left.len > 0) {
            err = wal_peek_entry(left, &head);
            if (err == ERR_OK)
                err = rewrite_add(rewrite, span_of(left.ptr, head.len));
            if (err != ERR_OK)
                break;
            left = span_of(left.ptr + head.len, left.len - head.len);
            if (prefix->pace != NULL)
                pace_keep(prefix->pace, head.len);
        }
        /* Entries are larger than what the file has of them, which is compressed. */
        double share = (double)(rewrite->state.last_idx - first) / (double)(read->to_idx - first);
        uint64_t done = (uint64_t)(share * (double)prefix->bytes);
        if (prefix->progress != NULL)
            progress_add(prefix->progress, done - told);
        told = done;
    }
    return err;
}
