/* Passes each change of the log on to all state that is derived from it. Each module sees an entry
 * when it is appended, and later either its commit or its truncation. During recovery, commits are
 * learned from the entries themselves. */
#include "bucketd/core/derived/derived.h"

#include "bucketd/core/holds/snapshot.h"

static void pop_events(struct derived *derived, uint64_t from_idx);

void derived_on_begin(struct derived *derived, uint64_t segment, const struct wal_point *before)
{
    ledger_begin(derived->ledger, segment, before);
    holds_snapshot_load(derived->holds, segment, before);
}

enum err derived_open(struct derived *derived, const struct wal_recovery *recovery)
{
    const enum err err = segments_open(derived->segments, recovery);
    if (err != ERR_OK)
        return err;
    ledger_open(derived->ledger, recovery->damaged);
    deletions_on_commit(derived->deletions, wal_commit_idx(derived->wal));
    derived->deletions->recovering = false;
    holds_on_commit(derived->holds, wal_commit_idx(derived->wal));
    holds_snapshot_open(derived->holds);
    *derived->stored = wal_events_before(derived->wal) + recovery->events;
    derived->recovering = false;
    return ERR_OK;
}

void derived_on_entry(struct derived *derived, const struct wal_entry *entry)
{
    if (derived->recovering && derived_awaits_commit(derived))
        derived_on_commit(derived, entry->commit_idx);
    ledger_on_entry(derived->ledger, entry);
    deletions_on_entry(derived->deletions, entry);
    if (entry->head->kind != ENTRY_TX)
        holds_on_entry(derived->holds, entry);
    if (derived->recovering)
        segments_on_entry(derived->segments, entry);
    else if (entry->head->kind == ENTRY_TX)
        index_add_entry(segments_open_index(derived->segments), entry);
    *derived->stored += entry->head->count;
}

void derived_on_written(struct derived *derived)
{
    const struct wal *wal = derived->wal;
    const struct tail_entry *last = wal_tail_entry(wal, wal_last_idx(wal));
    const struct entry_head head = wal_tail_head(last);
    const struct wal_entry entry = {
        .segment = last->at.segment,
        .offset = last->at.offset,
        .head = &head,
        .bytes = wal_tail_bytes(wal, last->at.segment, last->at.offset, last->len)};
    derived_on_entry(derived, &entry);
}

/* `acks` are acknowledgements for consumer groups, and `positions` the events' offsets in the
 * segment. An append ends its stream's waiting schedule, so the timers are told too. */
void derived_on_tx(struct derived *derived, const struct derived_tx *tx)
{
    struct index *index = segments_open_index(derived->segments);
    if (tx->events[0].acks.len > 0)
        ledger_on_written(derived->ledger, tx->events[0].acks);
    for (uint32_t i = 0; i < tx->count; i++) {
        index_add(index, &(struct index_event){.event_id = tx->events[i].event_id,
                                               .partition = tx->partition,
                                               .sequence = tx->first_seq + i,
                                               .version = tx->events[i].version,
                                               .partition_key = *tx->partition_key,
                                               .stream = tx->events[i].stream,
                                               .name = tx->events[i].name,
                                               .event_tags = tx->events[i].tags,
                                               .position = tx->positions[i]});
    }
    struct timer_table *timers = &derived->ledger->timers;
    for (uint32_t i = 0; timer_table_count(timers) > 0 && i < tx->count; i++)
        timer_table_on_append(timers, wal_last_idx(derived->wal), tx->partition,
                              tx->events[i].stream);
    *derived->stored += tx->count;
}

void derived_on_cut(struct derived *derived, uint64_t from_idx)
{
    ledger_on_cut(derived->ledger, from_idx);
    deletions_on_cut(derived->deletions, from_idx);
    holds_on_cut(derived->holds, from_idx);
    if (derived->recovering)
        segments_on_cut(derived->segments, from_idx);
    else
        pop_events(derived, from_idx);
}

void derived_on_commit(struct derived *derived, uint64_t idx)
{
    deletions_on_commit(derived->deletions, idx);
    ledger_on_commit(derived->ledger, idx);
    holds_on_commit(derived->holds, idx);
}

void derived_on_roll(struct derived *derived, uint64_t new_segment)
{
    ledger_on_roll(derived->ledger, new_segment - 1);
    holds_snapshot_on_roll(derived->holds, new_segment - 1);
    segments_roll(derived->segments, new_segment);
}

void derived_on_deposed(struct derived *derived)
{
    ledger_on_deposed(derived->ledger);
}

/* Takes the truncated events out of the index. The newest goes first, because the index can only
 * take back the event that it got last. */
static void pop_events(struct derived *derived, uint64_t from_idx)
{
    struct index *index = segments_open_index(derived->segments);
    for (uint64_t idx = wal_last_idx(derived->wal); idx >= from_idx; idx--) {
        const struct tail_entry *entry = wal_tail_entry(derived->wal, idx);
        for (uint32_t i = 0; i < entry->count; i++)
            index_pop(index);
        *derived->stored -= entry->count;
    }
    index_end_cut(index);
}
