/* Rewrites one sealed segment, in background jobs. The deleted events in `plan` are *emptied* of
 * their content.
 *
 * 1. open_old decides from the footer and the plan: write at once, look first, or leave the file.
 * 2. A look reads the entries until one would lose content, and then begins to write from the
 *    start.
 * 3. Writing copies each entry to the new file. A planned event is replaced by its emptied form.
 * 4. finish seals the new file. The caller then exchanges the files.
 *
 * The log's hash chain doesn't change: an emptied event or prepare stores the chain value that it
 * had with its content. finish checks that the new file ends with the old file's chain.
 *
 * A trim only hides events, so they go when that pays. An erasure (`has_erased`) demands that they
 * go, however few they are. */
#include "bucketd/core/repair/segment_compaction.h"

#include "bucketd/core/log/event.h"
#include "bucketd/core/log/prepare.h"
#include "bucketd/core/runs/format.h"

/* A flush of the log waits for all that has gone to the disk before it. A piece therefore goes to
 * the disk at once, with its sync, and holds up few appends: its batches are too small to be
 * written earlier. */
#define PIECE_BYTES (4U << 20)
#define BATCH_BYTES (24U << 10)

static enum err whole_piece(struct segment_compaction *compaction, struct disk *disk);
static enum err begin_corrupt(struct segment_compaction *compaction, struct disk *disk);
static enum err damaged_piece(struct segment_compaction *compaction);
static enum err open_old(struct segment_compaction *compaction, struct disk *disk);
static bool has_new_trims(const struct segment_compaction *compaction,
                          const struct wal_front *front);
static bool is_worthwhile(const struct segment_compaction *compaction, struct disk *disk);
static enum err begin_new(struct segment_compaction *compaction, struct disk *disk);
static enum err take_entries(struct segment_compaction *compaction, struct disk *disk);
static bool empty_entry(struct segment_compaction *compaction, struct span entry, uint64_t chain);
static bool empty_prepare(struct segment_compaction *compaction, struct span entry);
static enum err finish(struct segment_compaction *compaction);

enum err segment_compaction_piece(struct segment_compaction *compaction, struct disk *disk)
{
    compaction->piece_bytes = 0;
    if (compaction->corrupt != NULL)
        return damaged_piece(compaction);
    const enum err err = whole_piece(compaction, disk);
    /* Compacting the corrupt file is the last resort. A read that has failed may succeed the next
     * time, and without the old header and checkpoint no new file can be made. */
    if (err != ERR_CORRUPT || !compaction->is_only_copy || compaction->read.err == ERR_IO ||
        compaction->start.state.next_seq == NULL)
        return err;
    return begin_corrupt(compaction, disk);
}

static enum err whole_piece(struct segment_compaction *compaction, struct disk *disk)
{
    if (compaction->state == COMPACTION_NEW)
        return open_old(compaction, disk);
    if (compaction->next_idx <= compaction->footer.last_idx)
        return take_entries(compaction, disk);
    if (compaction->state == COMPACTION_WRITES)
        return finish(compaction);
    compaction->state = COMPACTION_NEEDLESS;
    return ERR_OK;
}

void segment_compaction_release(struct segment_compaction *compaction)
{
    corrupt_compaction_free(compaction->corrupt);
    erasures_clear(&compaction->plan);
    free(compaction->start.state.next_seq);
    wal_reader_close(&compaction->old);
    history_release(&compaction->read);
    buf_release(&compaction->entry);
    rewrite_release(&compaction->rewrite);
    *compaction = (struct segment_compaction){0};
}

/* Trimmed events alone are no reason to touch a damaged file. */
static enum err begin_corrupt(struct segment_compaction *compaction, struct disk *disk)
{
    const struct corrupt_compaction_task task = {.config = &compaction->config,
                                                 .start = &compaction->start,
                                                 .plan = &compaction->plan,
                                                 .kept = &compaction->kept,
                                                 .rewrite = &compaction->rewrite,
                                                 .hash_seed = compaction->hash_seed,
                                                 .indexed = !compaction->is_unindexed};
    compaction->state =
        compaction->has_erased || compaction->minds_cuts ? COMPACTION_LOOKS : COMPACTION_NEEDLESS;
    return compaction->state == COMPACTION_LOOKS
               ? corrupt_compaction_open(&task, disk, &compaction->corrupt)
               : ERR_OK;
}

static enum err damaged_piece(struct segment_compaction *compaction)
{
    enum corrupt_pass pass = CORRUPT_LOCATES;
    const enum err err =
        corrupt_compaction_piece(compaction->corrupt, &pass, &compaction->piece_bytes);
    if (pass == CORRUPT_WRITTEN || pass == CORRUPT_NEEDLESS)
        compaction->state = pass == CORRUPT_WRITTEN ? COMPACTION_WRITTEN : COMPACTION_NEEDLESS;
    return err;
}

static enum err open_old(struct segment_compaction *compaction, struct disk *disk)
{
    const struct wal_scan scan = {0};
    struct wal_reader reader = {0};
    struct wal_front front;
    struct wal_pass pass;
    enum err err = wal_pass_open(&pass, &reader, disk, &compaction->config, compaction->segment,
                                 &scan, &front);
    if (err != ERR_OK)
        return err;
    rewrite_start_take(&compaction->start, &compaction->config, &pass, &front);
    front.footer.data_end = pass.data_limit; /* known even if the footer is damaged */
    wal_pass_close(&pass);
    /* A process may have ended before an earlier exchange was durable, so that the file before this
     * one could come back. */
    if (front.header.edition != 0) {
        char dir[32];
        err = disk->ops->sync_dir(disk, wal_segment_dir(compaction->segment, dir));
        if (err != ERR_OK)
            return err;
    }
    compaction->start.segment = compaction->segment;
    compaction->start.disk_id = compaction->disk_id;
    /* The next edition stays in the old one's family, so the sorted runs stay valid. */
    compaction->start.edition =
        front.header_bad ? compaction->edition
                         : run_next_edition(front.header.edition, (uint32_t)compaction->edition);
    compaction->old_edition = front.header.edition;
    compaction->start.trimmed = compaction->trimmed;
    compaction->footer = front.footer;
    compaction->next_idx = front.checkpoint.last_idx + 1;
    compaction->piece_bytes = front.header.data_start;
    if (!front.sealed || compaction->is_unindexed)
        return ERR_CORRUPT;

    const struct segment_footer *footer = &front.footer;
    /* The footer's `cuts` says whether the file has cuts or prepares: none, some, or unknown. */
    const bool may_have_cuts = compaction->minds_cuts && footer->cuts != CUTS_NONE;
    if ((compaction->minds_tags && has_new_trims(compaction, &front)) ||
        is_worthwhile(compaction, disk) ||
        (may_have_cuts && (footer->cuts == CUTS_SOME || footer->entries == 0)))
        return begin_new(compaction, disk);
    compaction->state =
        compaction->has_erased || may_have_cuts ? COMPACTION_LOOKS : COMPACTION_NEEDLESS;
    return ERR_OK;
}

/* Whether trimmed events may still have content. In one log, a trimmed event stays trimmed. So if
 * there are no more of them than at the last compaction, all are empty. The footer can't tell that,
 * because its count includes erased events. A restore, which may undo trims, resets the header's
 * count. */
static bool has_new_trims(const struct segment_compaction *compaction,
                          const struct wal_front *front)
{
    return compaction->trimmed > (front->header_bad ? 0 : front->header.trimmed);
}

/* Whether the plan takes half of the clients' events that have content, or half of the file's
 * bytes. An event that stays is thus copied only a few times, however many compactions there
 * are. */
static bool is_worthwhile(const struct segment_compaction *compaction, struct disk *disk)
{
    const struct segment_footer *footer = &compaction->footer;
    const uint64_t gain = compaction->planned - min_u64(compaction->planned, footer->emptied);
    return gain > 0 && ((2 * gain) + footer->emptied + compaction->records >= footer->events ||
                        2 * sample_estimate_bytes(&compaction->sample, disk, compaction->segment) >=
                            footer->data_end);
}

static enum err begin_new(struct segment_compaction *compaction, struct disk *disk)
{
    const struct format_salt salt = wal_salt(&compaction->config, 0);
    char path[48];
    wal_data_path(compaction->segment, false, path);
    compaction->state = COMPACTION_WRITES;
    compaction->next_idx = compaction->start.state.last_idx + 1;
    enum err err = wal_reader_open(&compaction->old, disk, path);
    if (err == ERR_OK)
        err = rewrite_begin(&compaction->rewrite, disk, &compaction->config, &compaction->start,
                            UINT64_MAX, index_new(compaction->hash_seed, &salt));
    compaction->rewrite.batch_bytes = BATCH_BYTES;
    return err;
}

static enum err take_entries(struct segment_compaction *compaction, struct disk *disk)
{
    struct history_read *read = &compaction->read;
    const struct format_salt salt = wal_salt(&compaction->config, 0);
    const bool writes = compaction->state == COMPACTION_WRITES;
    if (read->job.work == NULL)
        history_init(read, &salt);
    read->config = &compaction->config;
    read->first_segment = compaction->segment;
    read->durable = (struct lsn){.segment = compaction->segment + 1};
    read->from_idx = compaction->next_idx;
    read->to_idx = compaction->footer.last_idx;
    read->bytes = PIECE_BYTES;
    history_work(&read->job, disk);
    if (read->err != ERR_OK)
        return ERR_CORRUPT;
    compaction->next_idx = read->last_idx + 1;
    compaction->piece_bytes = read->entries.len;

    bool changed = compaction->minds_cuts && read->map.cuts_len > 0;
    uint64_t chain = read->prev_chain;
    enum err err = ERR_OK;
    struct entry_head head;
    for (struct span rest = buf_span(&read->entries);
         err == ERR_OK && wal_peek_entry(rest, &head) == ERR_OK;
         rest = span_of(rest.ptr + head.len, rest.len - head.len)) {
        changed |= empty_entry(compaction, span_of(rest.ptr, head.len), chain);
        chain = head.chain;
        if (writes) {
            err = rewrite_add(&compaction->rewrite, buf_span(&compaction->entry));
            compaction->piece_bytes += compaction->entry.len;
        }
    }
    if (writes)
        return err == ERR_OK ? rewrite_sync(&compaction->rewrite) : err;
    return changed ? begin_new(compaction, disk) : ERR_OK;
}

/* Builds compaction->entry from an entry in its replicated form. `chain` is the hash chain before
 * the entry. Returns true if the entry has lost content that must go. */
static bool empty_entry(struct segment_compaction *compaction, struct span entry, uint64_t chain)
{
    struct buf *out = &compaction->entry;
    struct entry_head head;
    struct event_read event;
    bool changed = false;
    memcpy(&head, entry.ptr, sizeof head);
    buf_clear(out, 2 * (size_t)PIECE_BYTES);
    size_t kept_len = entry.len;
    switch (head.kind) {
    case ENTRY_TX:
        kept_len = sizeof head;
        break;
    case ENTRY_PREPARE:
        if (empty_prepare(compaction, entry))
            return compaction->minds_cuts;
        break;
    case ENTRY_NOOP:
    case ENTRY_CONFIG:
    case ENTRY_GROUP:
    case ENTRY_BOUND:
    case ENTRY_SETTLED:
    case ENTRY_STEP:
        break;
    }
    buf_append(out, entry.ptr, kept_len);
    for (size_t at = out->len; event_read(span_of(entry.ptr + at, entry.len - at), &event);
         at += event.len) {
        const struct event_view *view = &event.view;
        const bool was_empty = (view->more & MORE_EMPTIED) != 0;
        const bool goes = !was_empty && erasures_have(&compaction->plan, view->partition,
                                                      view->stream, view->version);
        chain = was_empty ? event.chain : wal_chain(chain, head.term, entry.ptr + at, event.len);
        if (goes)
            out->len +=
                event_write_emptied(buf_reserve(out, event.len + EVENT_BYTES_BOUND), &event, chain);
        else
            buf_append(out, entry.ptr + at, event.len);
        changed |= goes;
        compaction->rewrite.emptied += goes || was_empty;
    }
    head.len = (uint32_t)out->len;
    memcpy(out->ptr, &head, sizeof head);
    return changed;
}

/* Like empty_entry, for a prepare. Returns false, and builds nothing, if the prepare stays as it
 * is. */
static bool empty_prepare(struct segment_compaction *compaction, struct span entry)
{
    struct buf *out = &compaction->entry;
    struct entry_head head;
    struct prepare prepare;
    memcpy(&head, entry.ptr, sizeof head);
    if (!prepare_read(span_of(entry.ptr + sizeof head, entry.len - sizeof head), &prepare, NULL) ||
        prepare.emptied || kept_has_idx(&compaction->kept, head.idx))
        return false;
    buf_append(out, &head, sizeof head);
    prepare_write_emptied(out, &prepare, head.term, head.chain);
    head.len = (uint32_t)out->len;
    memcpy(out->ptr, &head, sizeof head);
    return true;
}

/* An emptied event stores its own chain value. A wrong value in the last event shows only here. */
static enum err finish(struct segment_compaction *compaction)
{
    const struct wal_state *end = &compaction->rewrite.state;
    if (end->last_chain != compaction->footer.last_chain)
        return ERR_CORRUPT;
    const enum err err = rewrite_seal(&compaction->rewrite);
    if (err == ERR_OK)
        compaction->state = COMPACTION_WRITTEN;
    return err;
}
