/* A backup or a restore ends a log at a given entry by rewriting that entry's segment:
 *
 * 1. The new file begins with the same checkpoint, in a temporary directory.
 * 2. Each entry is read with its checksums, and added. Entries that Raft has truncated, and its
 *    votes, are left out.
 * 3. The hash chain after the last one must be the expected one, which proves that these are the
 *    log's entries. With PREFIX_INTACT, the copy ends before the first corruption instead.
 * 4. The file is sealed, and renamed into place. */
#include "supervisor/backup/prefix.h"

#include "bucketd/core/log/entries.h"
#include "bucketd/core/repair/rewrite.h"

static enum err write_sealed(const struct prefix *prefix, struct entries *entries,
                             struct log_end *ret_end);
static enum err copy_entries(const struct prefix *prefix, struct entries *entries,
                             struct rewrite *rewrite);

enum err prefix_write(const struct prefix *prefix, struct log_end *ret_end)
{
    struct entries entries;
    enum err err = entries_open(&entries, prefix->from, prefix->wal, prefix->segment);
    if (err != ERR_OK)
        return err;
    err = write_sealed(prefix, &entries, ret_end);
    entries_close(&entries);
    enum err removed = err == ERR_OK ? ERR_OK : rewrite_remove(prefix->to);
    if (removed == ERR_OK)
        removed = prefix->to->ops->unlink(prefix->to, REWRITE_DIR);
    if (err == ERR_OK)
        return removed;
    return err == ERR_NOTFOUND ? ERR_CORRUPT : err;
}

static enum err write_sealed(const struct prefix *prefix, struct entries *entries,
                             struct log_end *ret_end)
{
    const struct rewrite_start start = {.segment = prefix->segment,
                                        .disk_id = entries->front.header.disk_id,
                                        .begun_ms = entries->front.header.begun_ms,
                                        .state = entries->begin.state,
                                        .config = *wal_undo_in_force(&entries->begin.undo)};
    struct rewrite rewrite = {0};
    enum err err = prefix->to->ops->mkdir(prefix->to, "segments");
    if (err == ERR_OK)
        err = rewrite_begin(&rewrite, prefix->to, prefix->wal, &start, prefix->idx, NULL);
    if (err == ERR_OK)
        err = copy_entries(prefix, entries, &rewrite);
    if (err == ERR_OK && prefix->idx != PREFIX_INTACT && rewrite.state.last_chain != prefix->chain)
        err = ERR_CORRUPT;
    if (err == ERR_OK)
        err = rewrite_seal(&rewrite);
    if (err == ERR_OK)
        err = rewrite_publish(&rewrite);
    if (err == ERR_OK)
        *ret_end = log_end_of(&rewrite.state);
    rewrite_release(&rewrite);
    return err;
}

static enum err copy_entries(const struct prefix *prefix, struct entries *entries,
                             struct rewrite *rewrite)
{
    const uint64_t first = entries->idx;
    uint64_t told = 0;
    while (entries->idx < prefix->idx) {
        struct entry_head head;
        struct span entry;
        enum err err = entries_next(entries, prefix->idx, &head, &entry);
        if (prefix->idx == PREFIX_INTACT && (err == ERR_CORRUPT || err == ERR_NOTFOUND))
            return ERR_OK;
        if (err == ERR_OK)
            err = rewrite_add(rewrite, entry);
        if (err != ERR_OK)
            return err;
        if (prefix->pace != NULL)
            pace_keep(prefix->pace, entry.len);
        if (prefix->progress == NULL || entries->left.len > 0)
            continue;
        /* Progress is estimated by entries, because they are larger in memory than in the
         * compressed file. */
        double share = (double)(head.idx - first) / (double)(prefix->idx - first);
        uint64_t done = (uint64_t)(share * (double)prefix->bytes);
        progress_add(prefix->progress, done - told);
        told = done;
    }
    return ERR_OK;
}
