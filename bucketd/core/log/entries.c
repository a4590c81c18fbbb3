/* Drives the reader that serves lagging replicas (history.h) in the caller's thread, about
 * WAL_READ_BYTES at a time. With `unsure`, that reader also delivers the entries before a corrupt
 * stretch. A truncation is a later record in the same file, so the stretch could hide that they
 * were truncated. */
#include "bucketd/core/log/entries.h"

enum err entries_open(struct entries *entries, struct disk *disk, const struct wal_config *wal,
                      uint64_t segment)
{
    *entries = (struct entries){0};
    enum err err = wal_pass_open(&entries->begin, &entries->reader, disk, wal, segment,
                                 &entries->scan, &entries->front);
    if (err != ERR_OK)
        return err;
    entries->idx = entries->begin.state.last_idx;
    struct history_read *read = &entries->read;
    history_init(read, &entries->begin.salt);
    read->config = wal;
    read->first_segment = segment;
    read->durable = (struct lsn){.segment = segment, .offset = entries->reader.size};
    read->bytes = WAL_READ_BYTES;
    read->unsure = true;
    return ERR_OK;
}

void entries_close(struct entries *entries)
{
    history_release(&entries->read);
    wal_pass_close(&entries->begin);
}

enum err entries_next(struct entries *entries, uint64_t last_idx, struct entry_head *ret_head,
                      struct span *ret_entry)
{
    struct history_read *read = &entries->read;
    if (entries->left.len == 0) {
        read->from_idx = entries->idx + 1;
        read->to_idx = last_idx;
        history_work(&read->job, entries->reader.disk);
        if (read->err != ERR_OK)
            return read->err;
        entries->left = buf_span(&read->entries);
    }
    const struct span left = entries->left;
    enum err err = wal_peek_entry(left, ret_head);
    if (err != ERR_OK)
        return err;
    *ret_entry = span_of(left.ptr, ret_head->len);
    entries->left = span_of(left.ptr + ret_head->len, left.len - ret_head->len);
    entries->idx = ret_head->idx;
    return ERR_OK;
}
