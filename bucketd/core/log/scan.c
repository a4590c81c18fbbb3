/* The pass over the batches of a segment, for recovery, verify and repair. It tells a torn tail (a
 * crash during a write) from rot (damage to what was synced). Bad bytes were synced if a later mark
 * follows them. At the log's end none does, so there the end records of segments/newest tell.
 * Without those records, only an end that no crash leaves is a loss. Without the whole file, any
 * end is one that doesn't look complete. */
#include "bucketd/core/log/segment.h"
#include "common/partition_map.h"

#include <stdlib.h>

/* What lies behind a bad place. */
struct wal_behind {
    uint64_t next;          /* where the next whole mark is, 0: nowhere */
    struct batch_mark last; /* the last whole mark from the bad place on; number 0: none */
    uint64_t nonzero_end;   /* behind the last byte that isn't zero; else the bad place */
    bool is_footer;         /* the bad place is an intact footer, though not at the file's end */
};

static const char batch_number[] = "batch number";
static const char contradiction[] = "batch contradicts its records";

static bool is_alone(const struct wal_pass *pass);
static enum err pass_bad_place(struct wal_pass *pass, bool whole, const char *what,
                               uint64_t *offset, bool *ret_end);
static const char *find_shortfall(const struct wal_pass *pass, uint64_t offset,
                                  const struct wal_behind *behind);
static bool ends_plainly(const struct wal_pass *pass, uint64_t offset,
                         const struct wal_behind *behind);
static bool ends_as_no_crash_does(const struct wal_pass *pass, uint64_t offset,
                                  const struct wal_behind *behind);
static bool has_outrun_allocation(const struct wal_pass *pass, uint64_t offset,
                                  const struct wal_behind *behind);
static enum err batch_read(struct wal_pass *pass, uint64_t offset, struct batch_mark *ret_mark,
                           const uint8_t **ret_bytes, const char **ret_what);
static const char *batch_apply(struct wal_pass *pass, const struct batch_mark *mark,
                               const uint8_t *bytes);
static const char *batch_begins(struct wal_pass *pass, const struct batch_mark *mark);
static const char *vote_apply(struct wal_pass *pass, const struct wal_record *vote);
static const char *cut_apply(struct wal_pass *pass, const struct wal_record *cut,
                             const struct wal_point *before);
static const char *entry_apply(struct wal_pass *pass, uint64_t offset,
                               const struct wal_record *record);
static const char *entry_check(struct wal_pass *pass, const struct wal_record *record);
static void hole_add(struct wal_pass *pass, uint64_t next_idx);
static bool undo(struct wal_pass *pass, uint64_t from_idx);
static void end_adopt(struct wal_pass *pass, const struct wal_behind *behind);
static enum err look_behind(struct wal_pass *pass, uint64_t bad, struct wal_behind *ret);

void wal_pass_problem(struct wal_pass *pass, enum wal_problem kind, uint64_t offset,
                      const char *what)
{
    pass->problems++;
    if (kind == WAL_ROT && pass->rots++ == 0)
        pass->rot_offset = offset;
    if (kind == WAL_ROT)
        pass->rot_last = offset;
    if (pass->scan->on_problem != NULL)
        pass->scan->on_problem(pass->scan->ctx, kind, offset, what);
}

/* --- the pass over the batches --- */

void wal_pass_begin(struct wal_pass *pass, const struct wal_front *front)
{
    const struct checkpoint *checkpoint = &front->checkpoint;
    pass->base = wal_salt_base(&pass->salt);
    pass->data_start = front->header.data_start;
    pass->data_limit = front->sealed ? front->footer.data_end : pass->reader->size;
    pass->footer = front->sealed ? &front->footer : NULL;
    pass->header = front->header;
    if (pass->scan->ends != NULL) {
        pass->expected = wal_end_expected(pass->scan->ends, &front->header);
        pass->is_unrecorded = pass->scan->ends->is_missing;
    }
    pass->state.term = checkpoint->term;
    pass->state.voted_for = checkpoint->voted_for;
    pass->state.last_idx = checkpoint->last_idx;
    pass->state.last_term = checkpoint->last_term;
    pass->state.last_chain = checkpoint->last_chain;
    pass->state.batch_no = checkpoint->batch_no;
    pass->state.events = checkpoint->events;
    pass->state.stamps = wal_checkpoint_stamps(checkpoint);
    struct wal_config_at config = {.idx = checkpoint->config_idx,
                                   .voters = {.count = checkpoint->voters}};
    for (uint32_t i = 0; i < checkpoint->voters; i++)
        config.voters.list[i] = (struct wal_voter){.node = checkpoint->voter[i].node,
                                                   .generation = checkpoint->voter[i].generation,
                                                   .disk_id = checkpoint->voter[i].disk_id};
    wal_undo_begin(&pass->undo, &pass->state, &config);
}

void wal_pass_release(struct wal_pass *pass)
{
    free(pass->state.next_seq);
    pass->state.next_seq = NULL;
    wal_undo_release(&pass->undo);
    buf_release(&pass->scratch);
}

enum err wal_pass_run(struct wal_pass *pass)
{
    uint64_t offset = pass->data_start;
    pass->data_end = pass->write_at = offset;
    bool end = pass->complete && offset == pass->data_limit;
    while (!end) {
        struct batch_mark mark;
        const uint8_t *bytes = NULL;
        const char *what = NULL;
        enum err err = batch_read(pass, offset, &mark, &bytes, &what);
        if (err != ERR_OK)
            return err;
        bool whole = what == NULL || what == batch_number;
        if (what == NULL)
            what = batch_apply(pass, &mark, bytes);
        if (what != NULL) {
            err = pass_bad_place(pass, whole, what, &offset, &end);
            if (err != ERR_OK)
                return err;
            continue;
        }
        pass->behind_damage = false;
        pass->batches++;
        pass->last_offset = offset;
        pass->last_bytes = mark.bytes;
        offset += mark.bytes;
        pass->data_end = pass->write_at = offset;
        end = pass->complete && offset == pass->data_limit;
    }
    /* A backup seals its copy of the newest segment, so a footer doesn't prove that nothing came
     * later. */
    if (pass->shortfall == NULL && pass->data_limit < pass->expected.synced)
        return pass_bad_place(pass, false, WAL_END_UNREACHED, &offset, &end);
    return ERR_OK;
}

/* Torn: the end. Rot: goes on at the next whole mark, if there is one; for that was written when
 * the bad place had been synced. A batch that is `whole` but contradicts itself was never torn. */
static enum err pass_bad_place(struct wal_pass *pass, bool whole, const char *what,
                               uint64_t *offset, bool *ret_end)
{
    struct wal_behind behind;
    enum err err = look_behind(pass, *offset, &behind);
    if (err != ERR_OK)
        return err;
    pass->write_at = max_u64(behind.nonzero_end,
                             min_u64(behind.last.offset + behind.last.bytes, pass->reader->size));
    if (behind.next == 0)
        pass->shortfall = find_shortfall(pass, *offset, &behind);
    if (pass->shortfall != NULL) {
        what = pass->shortfall;
    } else if (!pass->complete && !whole && behind.next == 0) {
        pass->torn_bytes = behind.nonzero_end - *offset;
        if (pass->torn_bytes > 0 && !behind.is_footer) /* an unfinished sealing tears no batch */
            wal_pass_problem(pass, WAL_TORN, *offset, what);
        *ret_end = true;
        if (pass->behind_damage)
            end_adopt(pass, &behind); /* no whole batch behind the damage tells what was lost */
        return ERR_OK;
    }
    wal_pass_problem(pass, WAL_ROT, *offset, what);
    pass->behind_damage = true;
    if (pass->sequences == SEQUENCES_EXACT)
        pass->sequences = SEQUENCES_AT_LEAST;
    /* One replica cuts nothing: whatever stands there lives. */
    if (is_alone(pass))
        wal_undo_commit(&pass->undo, pass->state.last_idx);
    if (behind.next == 0)
        end_adopt(pass, &behind);
    *ret_end = behind.next == 0;
    *offset = behind.next;
    return ERR_OK;
}

/* The file's intact batches end at `offset`. Returns why the log must have gone further, or NULL if
 * a crash explains this end. */
static const char *find_shortfall(const struct wal_pass *pass, uint64_t offset,
                                  const struct wal_behind *behind)
{
    const struct end_record *expected = &pass->expected;
    const uint64_t size = pass->reader->size;
    if (pass->scan->ends == NULL)
        return NULL;
    if (pass->footer != NULL)
        return pass->data_limit < expected->synced ? WAL_END_UNREACHED : NULL;
    if (size < pass->data_start)
        return WAL_END_CUT;
    if (pass->is_unrecorded)
        return ends_plainly(pass, offset, behind) ? NULL : WAL_END_UNKNOWN;
    if (offset < expected->synced)
        return WAL_END_UNREACHED;
    /* All records of a clean stop are there. Bytes behind it would show that the stop is an old
     * one, from another copy of segments/newest. */
    if (behind->nonzero_end <= expected->stopped_at)
        return NULL;
    /* Sealing has shortened the file in part, or wholly with a torn footer, as in version 0.6.0. */
    if ((behind->is_footer || size == offset + sizeof(struct segment_footer)) &&
        behind->last.number == 0)
        return NULL;
    if (size < expected->allocated)
        return WAL_END_UNREACHED;
    const bool is_cut = size > expected->allocated && ends_as_no_crash_does(pass, offset, behind);
    return is_cut ? WAL_END_CUT : NULL;
}

/* Only zeros follow the last batch, enough to show that no other one began there, and compaction
 * knows of no later entry. */
static bool ends_plainly(const struct wal_pass *pass, uint64_t offset,
                         const struct wal_behind *behind)
{
    const struct erased_header *erased = &pass->scan->ends->erased;
    if (erased->disk_id == pass->header.disk_id && erased->idx > pass->state.last_idx)
        return false;
    return behind->nonzero_end == offset && pass->reader->size - offset >= BATCH_MARK_BYTES;
}

/* This judges a file whose length isn't recorded. Space is allocated in whole blocks, before a
 * batch needs it, and a file that was written anew ends with an empty batch. */
static bool ends_as_no_crash_does(const struct wal_pass *pass, uint64_t offset,
                                  const struct wal_behind *behind)
{
    const uint64_t size = pass->reader->size;
    if (size % FORMAT_BLOCK == 0)
        return size == pass->data_start || has_outrun_allocation(pass, offset, behind);
    if (behind->last.number != 0)
        return offset + behind->last.bytes > size;
    if (offset == size)
        return pass->last_bytes > BATCH_MARK_BYTES;
    return size - offset < BATCH_MARK_BYTES && behind->nonzero_end > offset;
}

/* Each batch leaves space for the footer. Versions up to 0.6.0 didn't sync the length that they
 * allocated for a large batch, so a power cut could leave the earlier one. But unless the disk was
 * full, that length was a step ahead of the batch's start, or the segment's limit. */
static bool has_outrun_allocation(const struct wal_pass *pass, uint64_t offset,
                                  const struct wal_behind *behind)
{
    const uint64_t size = pass->reader->size, segment_bytes = pass->header.segment_bytes;
    const bool is_torn = behind->nonzero_end > offset;
    const bool is_rewritten = offset == size && pass->last_bytes == BATCH_MARK_BYTES;
    if (is_rewritten || offset + behind->last.bytes + sizeof(struct segment_footer) <= size)
        return false;
    const uint64_t begin = is_torn ? offset : pass->last_offset;
    return size < min_u64(begin + wal_space_step(segment_bytes), segment_bytes);
}

/* Damage may hide the first configuration: then the settings tell. */
static bool is_alone(const struct wal_pass *pass)
{
    const struct wal_voters *voters = &wal_undo_in_force(&pass->undo)->voters;
    const struct wal_config *config = pass->config;
    if (config == NULL)
        return voters->count <= 1;
    if (voters->count == 0 || config->listed)
        return !wal_config_replicated(config);
    return voters->count == 1 && voters->list[0].node == config->node;
}

/* *ret_what: NULL where the CRCs of mark and records are good. */
static enum err batch_read(struct wal_pass *pass, uint64_t offset, struct batch_mark *ret_mark,
                           const uint8_t **ret_bytes, const char **ret_what)
{
    uint64_t room = pass->data_limit > offset ? pass->data_limit - offset : 0;
    *ret_what = "batch mark";
    if (room < BATCH_MARK_BYTES)
        return ERR_OK;
    enum err err = wal_reader_get(pass->reader, offset, BATCH_MARK_BYTES, ret_bytes);
    if (err != ERR_OK)
        return err;
    if (!batch_read_mark(pass->base, offset, *ret_bytes, ret_mark))
        return ERR_OK;
    uint64_t next = pass->state.batch_no + 1;
    *ret_what = batch_number; /* here no other batch has ever been begun: torn it can't be */
    if (ret_mark->number < next || (ret_mark->number > next && !pass->behind_damage))
        return ERR_OK;
    *ret_what = "batch cut off";
    if (ret_mark->bytes > room)
        return ERR_OK;
    err = wal_reader_get(pass->reader, offset, ret_mark->bytes, ret_bytes);
    if (err == ERR_OK)
        *ret_what = batch_check(pass->base, ret_mark, *ret_bytes);
    return err;
}

static const char *batch_apply(struct wal_pass *pass, const struct batch_mark *mark,
                               const uint8_t *bytes)
{
    struct wal_state *state = &pass->state;
    struct wal_point point = mark->before;
    struct wal_record record;
    uint32_t entries = 0, others = 0;
    if (pass->scan->on_batch != NULL)
        pass->scan->on_batch(pass->scan->ctx, mark);
    const char *what = batch_begins(pass, mark);
    for (uint64_t at = BATCH_MARK_BYTES; at < mark->bytes && what == NULL; at += record.bytes.len) {
        what = wal_record_read(span_of(bytes + at, mark->bytes - at), &point, &record);
        if (what != NULL)
            break;
        uint64_t offset = mark->offset + at;
        if (pass->scan->on_record != NULL)
            pass->scan->on_record(pass->scan->ctx, offset, &record);
        bool is_entry = record.kind != RECORD_VOTE && record.kind != RECORD_CUT;
        entries += is_entry;
        others += !is_entry;
        if (is_entry)
            what = entry_apply(pass, offset, &record);
        else
            what = record.kind == RECORD_VOTE ? vote_apply(pass, &record)
                                              : cut_apply(pass, &record, &point);
    }
    if (what != NULL)
        return what;
    if (entries != mark->entries || (others > 0) != mark->others ||
        mark->older != (state->last_term < mark->term) || mark->commit_hint > state->last_idx)
        return contradiction;
    /* The hint counts for the batches to come: what it covers may have been cut and written anew in
     * this one. */
    wal_undo_commit(&pass->undo, mark->commit_hint);
    state->batch_no = mark->number;
    return NULL;
}

/* The log's state is that behind the last batch. Behind damage the mark tells what it had become:
 * entries are missing between, unless it is the same. */
static const char *batch_begins(struct wal_pass *pass, const struct batch_mark *mark)
{
    struct wal_state *state = &pass->state;
    struct wal_point last = wal_state_point(state);
    bool same = wal_point_equal(&last, &mark->before);
    if (!pass->behind_damage)
        return same && mark->term == state->term && mark->voted_for == state->voted_for
                   ? NULL
                   : "batch doesn't follow the one before";
    if (mark->term < state->term || mark->before.idx < pass->undo.commit_idx)
        return contradiction;
    state->term = mark->term;
    state->voted_for = mark->voted_for;
    if (!same)
        hole_add(pass, mark->before.idx + 1);
    wal_state_set_point(state, &mark->before);
    return NULL;
}

static const char *vote_apply(struct wal_pass *pass, const struct wal_record *vote)
{
    struct wal_state *state = &pass->state;
    if (vote->term < state->term)
        return "term goes back";
    if (vote->term == state->term && state->voted_for != 0 && state->voted_for != vote->voted_for)
        return "two votes in one term";
    state->term = vote->term;
    state->voted_for = vote->voted_for;
    return NULL;
}

static const char *cut_apply(struct wal_pass *pass, const struct wal_record *cut,
                             const struct wal_point *before)
{
    struct wal_state *state = &pass->state;
    if (cut->term > state->term || cut->from_idx <= pass->undo.commit_idx)
        return "cut of a committed entry";
    if (cut->from_idx > state->last_idx)
        return "cut of no entry";
    if (pass->sequences != SEQUENCES_EXACT)
        pass->sequences = SEQUENCES_UNKNOWN;
    if (!undo(pass, cut->from_idx))
        hole_add(pass, cut->from_idx);
    wal_state_set_point(state, before);
    return NULL;
}

static const char *entry_apply(struct wal_pass *pass, uint64_t offset,
                               const struct wal_record *record)
{
    const struct entry_head *head = &record->entry;
    struct wal_state *state = &pass->state;
    const char *what = entry_check(pass, record);
    if (what != NULL)
        return what;
    struct wal_voters voters;
    struct wal_group_id group = {.cluster_id = pass->salt.cluster_id,
                                 .bucket = (uint32_t)pass->salt.bucket,
                                 .bucket_count = pass->bucket_count,
                                 .partition_count = pass->partition_count};
    if (head->kind == ENTRY_CONFIG) {
        if (wal_config_parse(record->bytes, &group, &voters) != ERR_OK)
            return "config body";
        wal_undo_config(&pass->undo, head->idx, &voters);
    }
    wal_state_move(state, head, record->position, pass->bucket_count);
    wal_undo_push(&pass->undo, head, (struct lsn){.segment = pass->salt.segment, .offset = offset},
                  record->bytes.len, state->stamps);
    if (pass->entries++ == 0)
        pass->first_idx = head->idx;
    pass->events += head->count;
    struct wal_entry entry = {.segment = pass->salt.segment,
                              .offset = offset,
                              .head = head,
                              .bytes = record->bytes,
                              .commit_idx = pass->undo.commit_idx,
                              .position = record->position};
    if (pass->scan->on_entry != NULL)
        pass->scan->on_entry(pass->scan->ctx, &entry);
    return NULL;
}

static const char *entry_check(struct wal_pass *pass, const struct wal_record *record)
{
    const struct entry_head *head = &record->entry;
    const struct wal_state *state = &pass->state;
    if (head->term > state->term || head->term < state->last_term)
        return "entry term";
    if (head->idx <= pass->undo.commit_idx)
        return "entry idx";
    if (head->kind != ENTRY_TX)
        return NULL;
    if (bucket_of(head->partition, pass->bucket_count) != pass->salt.bucket ||
        head->partition >= pass->partition_count)
        return "entry partition";
    uint64_t next = state->next_seq[slot_of(head->partition, pass->bucket_count)];
    if ((pass->sequences == SEQUENCES_EXACT && head->first_seq != next) ||
        (pass->sequences == SEQUENCES_AT_LEAST && head->first_seq < next))
        return "partition sequence";
    struct wal_entry entry = {.head = head, .bytes = record->bytes};
    struct event_view event;
    uint64_t at = 0;
    uint32_t position;
    enum err err = pass->deep ? ERR_OK : ERR_NOTFOUND;
    while (err == ERR_OK)
        err = wal_entry_event(&entry, &at, &pass->scratch, &event, &position);
    return err == ERR_NOTFOUND ? NULL : "event";
}

/* --- holes and cuts --- */

/* Damage hides the entries before next_idx. There may have been a CUT among them that took back
 * entries before the damage. Nobody knows, so all that weren't committed are taken back here. */
static void hole_add(struct wal_pass *pass, uint64_t next_idx)
{
    if (pass->undo.count > 0)
        (void)undo(pass, pass->undo.first);
    uint64_t from = pass->undo.commit_idx + 1;
    if (pass->hole_first == 0 && next_idx > from)
        pass->hole_first = from;
    if (next_idx > from)
        pass->hole_last = max_u64(pass->hole_last, next_idx - 1);
}

/* False: what the state's last entry is now isn't known. */
static bool undo(struct wal_pass *pass, uint64_t from_idx)
{
    struct wal_undone undone;
    bool known = wal_undo_cut(&pass->undo, from_idx, pass->bucket_count, &pass->state, &undone);
    ASSERT(pass->entries >= undone.entries && pass->events >= undone.events);
    pass->entries -= undone.entries;
    pass->events -= undone.events;
    if (pass->entries == 0)
        pass->first_idx = 0;
    if (undone.entries > 0 && pass->scan->on_cut != NULL)
        pass->scan->on_cut(pass->scan->ctx, from_idx);
    return known;
}

/* Behind a bad place no batch is whole. The footer tells what was lost, or the mark of the last
 * batch: what was before it, and how many entries it has. */
static void end_adopt(struct wal_pass *pass, const struct wal_behind *behind)
{
    const struct batch_mark *mark = &behind->last;
    const struct segment_footer *footer = pass->footer;
    struct wal_state *state = &pass->state;
    struct wal_point end = mark->before;
    bool known = mark->number != 0 && !mark->others && (mark->entries == 0 || !mark->older) &&
                 behind->nonzero_end <= mark->offset + mark->bytes;
    if (footer != NULL) {
        known = true;
        end = (struct wal_point){footer->last_idx, footer->last_term, footer->last_chain};
        state->term = footer->term;
        state->voted_for = footer->voted_for;
        state->batch_no = footer->last_batch;
    } else if (mark->number != 0) {
        state->term = mark->term;
        state->voted_for = mark->voted_for;
        state->batch_no = mark->number;
    }
    known = known && pass->shortfall == NULL && end.idx >= pass->undo.commit_idx;
    if (known && footer == NULL && mark->entries > 0)
        end = (struct wal_point){.idx = end.idx + mark->entries, .term = mark->term};
    struct wal_point last = wal_state_point(state);
    if (known && !wal_point_equal(&last, &end)) {
        hole_add(pass, end.idx + 1);
        wal_state_set_point(state, &end);
    }
    if (known && footer == NULL)
        wal_undo_commit(&pass->undo, min_u64(mark->commit_hint, end.idx));
    if (!known) {
        if (pass->hole_first == 0)
            pass->hole_first = pass->undo.commit_idx + 1;
        pass->hole_last = UINT64_MAX;
    }
}

/* --- behind a bad place --- */

static size_t without_zeros(const uint8_t *bytes, size_t len)
{
    while (len >= 8 && load_u64(bytes + len - 8) == 0)
        len -= 8;
    while (len > 0 && bytes[len - 1] == 0)
        len--;
    return len;
}

static enum err look_behind(struct wal_pass *pass, uint64_t bad, struct wal_behind *ret)
{
    uint64_t size = pass->reader->size, step;
    *ret = (struct wal_behind){.nonzero_end = bad};
    for (uint64_t at = bad; at < size && ret->next == 0; at += step) {
        const uint8_t *bytes = NULL;
        size_t len = (size_t)min_u64(WAL_READ_BYTES, size - at);
        enum err err = wal_reader_get(pass->reader, at, len, &bytes);
        if (err != ERR_OK)
            return err;
        /* A mark may lie across the end of the piece: pieces overlap. */
        step = at + len == size ? len : len - BATCH_MARK_BYTES + 1;
        size_t used = without_zeros(bytes, len);
        if (used > 0)
            ret->nonzero_end = at + used;
        struct span piece = span_of(bytes, len);
        for (size_t i = batch_find_magic(piece, 0); i + BATCH_MARK_BYTES <= len;
             i = batch_find_magic(piece, i + 1)) {
            struct batch_mark mark;
            if (!batch_read_mark(pass->base, at + i, bytes + i, &mark) ||
                mark.number <= pass->state.batch_no || mark.term < pass->state.term)
                continue;
            ret->last = mark;
            if (at + i != bad) {
                ret->next = at + i;
                break;
            }
        }
    }
    struct wal_front front = {0};
    const enum err err = ret->nonzero_end > bad && ret->next == 0
                             ? wal_footer_read_at(pass->reader, pass->base, bad, &front)
                             : ERR_OK;
    ret->is_footer = front.sealed;
    return err;
}
