/* The steps that read and write files when deleted events are emptied. They run as jobs. */
#include "bucketd/core/repair/emptying.h"

#include "bucketd/core/log/event.h"
#include "bucketd/core/log/prepare.h"
#include "bucketd/core/runs/format.h"

/* A flush of the log waits for all that has gone to the disk before it. So a piece goes there at
 * once, with its sync, and holds up few appends: its batches are too small to be written before. */
#define PIECE_BYTES (4U << 20)
#define BATCH_BYTES (24U << 10)

static enum err whole_piece(struct emptying *emptying, struct disk *disk);
static enum err begin_purge(struct emptying *emptying, struct disk *disk);
static enum err damaged_piece(struct emptying *emptying);
static enum err open_old(struct emptying *emptying, struct disk *disk);
static enum err begin_new(struct emptying *emptying, struct disk *disk);
static enum err take_entries(struct emptying *emptying, struct disk *disk);
static bool empty_entry(struct emptying *emptying, struct span entry, uint64_t chain);
static bool empty_prepare(struct emptying *emptying, struct span entry);
static enum err finish(struct emptying *emptying);

enum err emptying_piece(struct emptying *emptying, struct disk *disk)
{
    emptying->piece_bytes = 0;
    if (emptying->purge != NULL)
        return damaged_piece(emptying);
    const enum err err = whole_piece(emptying, disk);
    /* A read that has failed may succeed the next time. Without its front there is no new file. */
    if (err != ERR_CORRUPT || !emptying->is_only_copy || emptying->read.err == ERR_IO ||
        emptying->start.state.next_seq == NULL)
        return err;
    return begin_purge(emptying, disk);
}

static enum err whole_piece(struct emptying *emptying, struct disk *disk)
{
    if (emptying->state == EMPTYING_NEW)
        return open_old(emptying, disk);
    if (emptying->next_idx <= emptying->footer.last_idx)
        return take_entries(emptying, disk);
    if (emptying->state == EMPTYING_WRITES)
        return finish(emptying);
    emptying->state = EMPTYING_NEEDLESS;
    return ERR_OK;
}

void emptying_release(struct emptying *emptying)
{
    purge_free(emptying->purge);
    erasures_clear(&emptying->plan);
    free(emptying->start.state.next_seq);
    wal_reader_close(&emptying->old);
    history_release(&emptying->read);
    buf_release(&emptying->entry);
    rewrite_release(&emptying->rewrite);
    *emptying = (struct emptying){0};
}

/* Trimmed events alone are no reason to touch a damaged file. */
static enum err begin_purge(struct emptying *emptying, struct disk *disk)
{
    const struct purge_task task = {.config = &emptying->config,
                                    .start = &emptying->start,
                                    .plan = &emptying->plan,
                                    .kept = &emptying->kept,
                                    .rewrite = &emptying->rewrite,
                                    .hash_seed = emptying->hash_seed,
                                    .indexed = !emptying->is_unindexed};
    emptying->state =
        emptying->has_erased || emptying->minds_cuts ? EMPTYING_LOOKS : EMPTYING_NEEDLESS;
    return emptying->state == EMPTYING_LOOKS ? purge_open(&task, disk, &emptying->purge) : ERR_OK;
}

static enum err damaged_piece(struct emptying *emptying)
{
    enum purge_pass pass = PURGE_SURVEYS;
    const enum err err = purge_piece(emptying->purge, &pass, &emptying->piece_bytes);
    if (pass == PURGE_WRITTEN || pass == PURGE_NEEDLESS)
        emptying->state = pass == PURGE_WRITTEN ? EMPTYING_WRITTEN : EMPTYING_NEEDLESS;
    return err;
}

/* Its footer tells whether it must be written anew, or read to find that out. */
static enum err open_old(struct emptying *emptying, struct disk *disk)
{
    const struct wal_scan scan = {0};
    struct wal_reader reader = {0};
    struct wal_front front;
    struct wal_pass pass;
    enum err err =
        wal_pass_open(&pass, &reader, disk, &emptying->config, emptying->segment, &scan, &front);
    if (err != ERR_OK)
        return err;
    rewrite_start_take(&emptying->start, &emptying->config, &pass, &front);
    front.footer.data_end = pass.data_limit; /* also where the footer is damaged */
    wal_pass_close(&pass);
    /* A process may have ended before its name was durable: the old file could come back. */
    if (front.header.edition != 0) {
        char dir[32];
        err = disk->ops->sync_dir(disk, wal_segment_dir(emptying->segment, dir));
        if (err != ERR_OK)
            return err;
    }
    emptying->start.segment = emptying->segment;
    emptying->start.disk_id = emptying->disk_id;
    emptying->start.edition =
        front.header_bad ? emptying->edition
                         : run_next_edition(front.header.edition, (uint32_t)emptying->edition);
    emptying->footer = front.footer;
    emptying->next_idx = front.checkpoint.last_idx + 1;
    emptying->piece_bytes = front.header.data_start;
    if (!front.sealed || emptying->is_unindexed)
        return ERR_CORRUPT;

    const struct segment_footer *footer = &front.footer;
    const uint64_t gain = emptying->planned - min_u64(emptying->planned, footer->emptied);
    const bool may_have_cuts = emptying->minds_cuts && footer->cuts != CUTS_NONE;
    if ((gain > 0 && 2 * gain + footer->emptied >= footer->events) ||
        (may_have_cuts && (footer->cuts == CUTS_SOME || footer->entries == 0)))
        return begin_new(emptying, disk);
    emptying->state = emptying->has_erased || may_have_cuts ? EMPTYING_LOOKS : EMPTYING_NEEDLESS;
    return ERR_OK;
}

static enum err begin_new(struct emptying *emptying, struct disk *disk)
{
    const struct format_salt salt = wal_salt(&emptying->config, 0);
    char path[48];
    wal_data_path(emptying->segment, false, path);
    emptying->state = EMPTYING_WRITES;
    emptying->next_idx = emptying->start.state.last_idx + 1;
    enum err err = wal_reader_open(&emptying->old, disk, path);
    if (err == ERR_OK)
        err = rewrite_begin(&emptying->rewrite, disk, &emptying->config, &emptying->start,
                            UINT64_MAX, index_new(emptying->hash_seed, &salt));
    emptying->rewrite.batch_bytes = BATCH_BYTES;
    return err;
}

static enum err take_entries(struct emptying *emptying, struct disk *disk)
{
    struct history_read *read = &emptying->read;
    const struct format_salt salt = wal_salt(&emptying->config, 0);
    const bool writes = emptying->state == EMPTYING_WRITES;
    if (read->job.work == NULL)
        history_init(read, &salt);
    read->config = &emptying->config;
    read->first_segment = emptying->segment;
    read->durable = (struct lsn){.segment = emptying->segment + 1};
    read->from_idx = emptying->next_idx;
    read->to_idx = emptying->footer.last_idx;
    read->bytes = PIECE_BYTES;
    history_work(&read->job, disk);
    if (read->err != ERR_OK)
        return ERR_CORRUPT;
    emptying->next_idx = read->last_idx + 1;
    emptying->piece_bytes = read->entries.len;

    bool changed = emptying->minds_cuts && read->map.cuts_len > 0;
    uint64_t chain = read->prev_chain;
    enum err err = ERR_OK;
    struct entry_head head;
    for (struct span rest = buf_span(&read->entries);
         err == ERR_OK && wal_peek_entry(rest, &head) == ERR_OK;
         rest = span_of(rest.ptr + head.len, rest.len - head.len)) {
        changed |= empty_entry(emptying, span_of(rest.ptr, head.len), chain);
        chain = head.chain;
        if (writes) {
            err = rewrite_add(&emptying->rewrite, buf_span(&emptying->entry));
            emptying->piece_bytes += emptying->entry.len;
        }
    }
    if (writes)
        return err == ERR_OK ? rewrite_sync(&emptying->rewrite) : err;
    return changed ? begin_new(emptying, disk) : ERR_OK;
}

/* Makes emptying->entry of one as it travels. chain: before it. True: it has lost content
 * that must go. */
static bool empty_entry(struct emptying *emptying, struct span entry, uint64_t chain)
{
    struct buf *out = &emptying->entry;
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
        if (empty_prepare(emptying, entry))
            return emptying->minds_cuts;
        break;
    case ENTRY_NOOP:
    case ENTRY_CONFIG:
    case ENTRY_GROUP:
    case ENTRY_BOUND:
    case ENTRY_SETTLED:
        break;
    }
    buf_append(out, entry.ptr, kept_len);
    for (size_t at = out->len; event_read(span_of(entry.ptr + at, entry.len - at), &event);
         at += event.len) {
        const struct event_view *view = &event.view;
        const bool was_empty = (view->more & MORE_EMPTIED) != 0;
        const bool goes = !was_empty && erasures_have(&emptying->plan, view->partition,
                                                      view->stream, view->version);
        chain = was_empty ? event.chain : wal_chain(chain, head.term, entry.ptr + at, event.len);
        if (goes && PLANTED(&emptying->config, PLANT_END_NOT_COMPARED) &&
            head.idx == emptying->footer.last_idx && head.count == 1)
            head.chain = ++chain;
        if (PLANTED(&emptying->config, PLANT_EMPTIED_UNSTAMPED))
            event.view.position = 0;
        if (goes)
            out->len +=
                event_write_emptied(buf_reserve(out, event.len + EVENT_BYTES_BOUND), &event, chain);
        else
            buf_append(out, entry.ptr + at, event.len);
        changed |= goes;
        emptying->rewrite.emptied += goes || was_empty;
    }
    head.len = (uint32_t)out->len;
    memcpy(out->ptr, &head, sizeof head);
    return changed;
}

/* The same for a prepare. False: it stays as it is, and nothing was made. */
static bool empty_prepare(struct emptying *emptying, struct span entry)
{
    struct buf *out = &emptying->entry;
    struct entry_head head;
    struct prepare prepare;
    memcpy(&head, entry.ptr, sizeof head);
    if (!prepare_read(span_of(entry.ptr + sizeof head, entry.len - sizeof head), &prepare, NULL) ||
        prepare.emptied || kept_has_idx(&emptying->kept, head.idx))
        return false;
    buf_append(out, &head, sizeof head);
    prepare_write_emptied(out, &prepare, head.term, head.chain);
    head.len = (uint32_t)out->len;
    memcpy(out->ptr, &head, sizeof head);
    return true;
}

/* An emptied event tells its chain itself. If that of the last one is wrong, it shows only here. */
static enum err finish(struct emptying *emptying)
{
    const struct wal_state *end = &emptying->rewrite.state;
    if (end->last_chain != emptying->footer.last_chain &&
        !PLANTED(&emptying->config, PLANT_END_NOT_COMPARED))
        return ERR_CORRUPT;
    const enum err err = rewrite_seal(&emptying->rewrite);
    if (err == ERR_OK)
        emptying->state = EMPTYING_WRITTEN;
    return err;
}
