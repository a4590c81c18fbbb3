/* The file `holds` is a snapshot (log/snapshot.h) whose body is an array of struct stored_hold.
 *
 * The file says only where each prepare's entry lies, so it has no content that an erasure would
 * have to remove. Beside the place, it has the ids and the deadline by which the transaction's
 * outcome can be asked for, even if its entry is unreadable. A file whose indexes don't ascend, or
 * point beyond its segment, counts as corrupt. */
#include "bucketd/core/holds/file.h"

#include "bucketd/core/log/snapshot.h"

/* The size limit is more than the open prepares of a bucket can take (common/limits.h). */
static const struct snapshot_kind kind = {"holds", HOLDS_MAGIC, 128U << 20};

struct loading {
    uint64_t segment;
    struct buf *listed;
};

static snapshot_loader load;

void holds_file_make(const struct holds *holds, const struct format_salt *salt,
                     const struct wal_point *end, struct buf *out)
{
    snapshot_begin(out, &(struct snapshot_header){
                            .magic = HOLDS_MAGIC, .last_idx = end->idx, .last_chain = end->chain});
    for (const struct hold *hold = holds_next(holds, HOLDS_NEWEST, NULL); hold != NULL;
         hold = holds_next(holds, HOLDS_NEWEST, hold)) {
        const struct stored_hold stored = {.idx = hold->idx,
                                           .segment = hold->at.segment,
                                           .offset = hold->at.offset,
                                           .transaction_id = hold->prepare.transaction_id,
                                           .commit_event = hold->prepare.commit_event,
                                           .deadline = hold->prepare.deadline};
        buf_append(out, &stored, sizeof stored);
    }
    snapshot_seal(out, salt);
}

enum err holds_file_read(struct disk *disk, const struct format_salt *salt, struct buf *listed,
                         struct wal_point *ret_end)
{
    return snapshot_read(disk, salt, &kind, load, &(struct loading){salt->segment, listed},
                         ret_end);
}

bool holds_file_is_damaged(struct disk *disk, const struct format_salt *salt)
{
    struct buf listed = {0};
    struct wal_point end;
    const enum err err = holds_file_read(disk, salt, &listed, &end);
    buf_release(&listed);
    return err != ERR_OK && err != ERR_NOTFOUND;
}

static bool load(void *ctx, const struct snapshot_header *header, struct span body)
{
    const struct loading *loading = ctx;
    struct stored_hold stored = {0};
    if (body.len % sizeof stored != 0)
        return false;
    for (size_t at = 0; at < body.len; at += sizeof stored) {
        const uint64_t before = stored.idx;
        memcpy(&stored, body.ptr + at, sizeof stored);
        if (stored.idx <= before || stored.idx > header->last_idx ||
            stored.segment > loading->segment)
            return false;
    }
    buf_append_span(loading->listed, body);
    return true;
}
