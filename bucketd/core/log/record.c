/* Records into the open group: transactions, configurations, entries of other replicas, cuts and
 * votes. */
#include "bucketd/core/log/internal.h"

#include <lz4.h>

#include "bucketd/core/log/event.h"
#include "bucketd/core/log/prepare.h"
#include "common/partition_map.h"

_Static_assert(REPLICAS_MAX <= FORMAT_VOTERS_MAX, "all voters find room in a checkpoint");

static const struct span *event_compress(struct wal *wal, const struct wal_event *event,
                                         struct span *ret_packed);
static uint64_t append_short(struct wal *wal, enum entry_kind kind, struct span body);
static uint64_t append_body(struct wal *wal, enum entry_kind kind, struct wal_entry *ret_entry);
static void entry_added(struct wal *wal, const struct entry_head *head, size_t len,
                        uint64_t position);
static void record_added(const struct wal *wal);

uint64_t wal_entry_bound(const struct wal_event *events, uint32_t count)
{
    uint64_t bound = 0;
    for (uint32_t i = 0; i < count; i++) {
        const struct wal_event *event = &events[i];
        bound += EVENT_BYTES_BOUND + event->stream.len + event->name.len + event->metadata.len +
                 event->payload.len + event->tags.len + event->acks.len + event->deletes.len +
                 event->extensions.len;
    }
    return bound;
}

uint64_t wal_entry_max(const struct wal *wal)
{
    uint64_t data_start = wal_data_start(wal->slots);
    uint64_t room = wal->data_limit - data_start;
    return min_u64(room - BATCH_MARK_BYTES - WAL_RESERVE_BYTES, WAL_ENTRY_BYTES_MAX);
}

enum err wal_fits(struct wal *wal, uint64_t bound, enum wal_room room)
{
    bool vote = wal->votes_only && room == ROOM_MUST && bound <= WAL_TERM_BOUND;
    if (wal->damaged && !vote)
        return ERR_CORRUPT;
    if (wal->failed)
        return ERR_IO;
    if (wal->no_room)
        return ERR_FULL;
    /* What another replica's configuration allows has to find room here too. */
    if (bound > (wal_replicated(wal) ? WAL_ENTRY_BYTES_MAX : wal_entry_max(wal)))
        return ERR_MAXSIZE;
    const struct batch *open = &wal->open->batch;
    if (open->records > 0 && open->bytes.len + bound > WAL_BATCH_BYTES)
        return ERR_AGAIN;
    return wal_space_fits(wal, bound, room);
}

enum err wal_fits_with_spare(struct wal *wal, uint64_t bound, uint64_t spare)
{
    const enum err err = wal_fits(wal, bound, ROOM_WAIT);
    if (err != ERR_OK || spare == 0 || bound >= wal_entry_max(wal))
        return err;
    const uint64_t most = wal_entry_max(wal);
    return wal_space_fits(wal, min_u64(bound + min_u64(spare, most / 4), most), ROOM_WAIT);
}

uint64_t wal_append_tx(struct wal *wal, uint32_t partition, const struct uuid *partition_key,
                       const struct uuid *transaction_id, const struct wal_event *events,
                       uint32_t count, uint32_t *ret_positions)
{
    ASSERT(!wal->damaged && count > 0 &&
           bucket_of(partition, wal->config.bucket_count) == wal->config.bucket);
    struct entry_head head = {.kind = ENTRY_TX,
                              .partition = (uint16_t)partition,
                              .count = count,
                              .idx = wal->tail.last_idx + 1,
                              .term = wal->tail.term,
                              .chain = wal->tail.last_chain,
                              .first_seq = wal_next_seq(wal, partition)};
    struct event_place place = {
        .term = head.term != wal->tail.last_term ? head.term : 0,
        .sequence = head.first_seq,
        .partition = partition,
        .count = count,
        .partition_key = *partition_key,
        .transaction_id = *transaction_id,
    };
    struct batch *open = &wal->open->batch;
    uint8_t *entry = buf_reserve(&open->bytes, wal_entry_bound(events, count));
    size_t at = 0;
    for (; place.index < count; place.index++, place.sequence++, place.term = 0) {
        const struct wal_event *event = &events[place.index];
        struct span packed;
        ret_positions[place.index] = (uint32_t)(batch_next_offset(open) + at);
        size_t len = event_write(entry + at, &place, event, event_compress(wal, event, &packed));
        head.chain = wal_chain(head.chain, head.term, entry + at, len);
        at += len;
    }
    batch_add(open, wal->base, at);
    entry_added(wal, &head, at, events[count - 1].position);
    return head.idx;
}

uint64_t wal_append_noop(struct wal *wal)
{
    return append_short(wal, ENTRY_NOOP, (struct span){0});
}

uint64_t wal_append_group(struct wal *wal, struct span changes)
{
    return append_short(wal, ENTRY_GROUP, changes);
}

uint64_t wal_append_bound(struct wal *wal, uint64_t bound)
{
    return append_short(wal, ENTRY_BOUND, span_of(&bound, sizeof bound));
}

uint64_t wal_append_short(struct wal *wal, enum entry_kind kind, struct span body)
{
    ASSERT(kind != ENTRY_TX && kind != ENTRY_CONFIG);
    wal->has_cuts |= entry_traits(kind).has_content;
    return append_short(wal, kind, body);
}

uint64_t wal_append_prepare(struct wal *wal, const struct prepare *prepare,
                            struct wal_entry *ret_entry)
{
    buf_clear(&wal->compressed, WAL_BATCH_BYTES);
    prepare_write_body(&wal->compressed, prepare);
    wal->has_cuts = true;
    return append_body(wal, ENTRY_PREPARE, ret_entry);
}

uint64_t wal_append_settled(struct wal *wal, const struct settled *settled,
                            struct wal_entry *ret_entry)
{
    buf_clear(&wal->compressed, WAL_BATCH_BYTES);
    settled_write_body(&wal->compressed, settled);
    return append_body(wal, ENTRY_SETTLED, ret_entry);
}

/* The entry whose body is in wal->compressed, which is free between two events. */
static uint64_t append_body(struct wal *wal, enum entry_kind kind, struct wal_entry *ret_entry)
{
    const struct batch *open = &wal->open->batch;
    size_t at = open->bytes.len;
    uint64_t idx = append_short(wal, kind, buf_span(&wal->compressed));
    wal->copied = wal_tail_head(wal_tail_entry(wal, idx));
    *ret_entry = (struct wal_entry){.segment = open->at.segment,
                                    .offset = open->at.offset + at,
                                    .head = &wal->copied,
                                    .bytes = span_of(open->bytes.ptr + at, open->bytes.len - at)};
    return idx;
}

/* An entry that isn't a transaction. */
static uint64_t append_short(struct wal *wal, enum entry_kind kind, struct span body)
{
    ASSERT(!wal->damaged);
    struct wal_record record;
    batch_add_short(&wal->open->batch, wal->base, &wal->tail, kind, body, &record);
    entry_added(wal, &record.entry, record.bytes.len, record.position);
    return record.entry.idx;
}

void wal_append_settings(struct wal *wal)
{
    const struct wal_config *config = &wal->config;
    struct wal_voters voters = {.count = 1, .list = {{.node = config->node, .generation = 1}}};
    if (wal_replicated(wal)) {
        ASSERT(config->replica_count <= REPLICAS_MAX);
        voters.count = config->replica_count;
        for (uint32_t i = 0; i < config->replica_count; i++)
            voters.list[i] = (struct wal_voter){.node = config->replicas[i], .generation = 1};
    }
    wal_append_config(wal, &voters);
}

uint64_t wal_append_config(struct wal *wal, const struct wal_voters *voters)
{
    ASSERT(voters->count > 0 && voters->count <= REPLICAS_MAX);
    uint8_t bytes[sizeof(struct config_body) + REPLICAS_MAX * sizeof(struct config_voter)];
    struct config_body body = {.voters = voters->count,
                               .group_id = wal->config.cluster_id,
                               .bucket = wal->config.bucket,
                               .bucket_count = wal->config.bucket_count,
                               .partition_count = wal->config.partition_count};
    memcpy(bytes, &body, sizeof body);
    size_t len = sizeof body;
    for (uint32_t i = 0; i < voters->count; i++) {
        struct config_voter voter = {.node = voters->list[i].node,
                                     .generation = voters->list[i].generation,
                                     .disk_id = voters->list[i].disk_id};
        memcpy(bytes + len, &voter, sizeof voter);
        len += sizeof voter;
    }
    uint64_t idx = append_short(wal, ENTRY_CONFIG, span_of(bytes, len));
    wal_undo_config(&wal->undo, idx, voters);
    return idx;
}

void wal_append_vote(struct wal *wal, uint64_t term, uint64_t voted_for)
{
    ASSERT(term > wal->tail.term ||
           (term == wal->tail.term && wal->tail.voted_for == 0 && voted_for != 0));
    batch_add_vote(&wal->open->batch, wal->base, term, voted_for);
    record_added(wal);
    wal->tail.term = term;
    wal->tail.voted_for = voted_for;
}

/* What is in flight may hold entries that are dead now: its end makes durable only what it had
 * before them. */
void wal_append_cut(struct wal *wal, uint64_t from_idx, uint64_t by_term)
{
    const struct tail_entry *first = wal_tail_entry(wal, from_idx);
    ASSERT(!wal->damaged && first != NULL && by_term <= wal->tail.term);
    ASSERT(first->at.segment == wal->head.segment);
    struct wal_undone undone;
    bool known = wal_undo_cut(&wal->undo, from_idx, wal->config.bucket_count, &wal->tail, &undone);
    ASSERT(known && wal->segment_entries >= undone.entries);
    struct wal_point before = wal_state_point(&wal->tail);
    batch_add_cut(&wal->open->batch, wal->base, by_term, &before);
    record_added(wal);
    wal->has_cuts = true;
    wal->segment_entries -= undone.entries;
    wal->segment_events -= undone.events;
    if (wal->segment_entries == 0)
        wal->segment_first_idx = 0;
    wal->durable_idx = min_u64(wal->durable_idx, from_idx - 1);
    for (size_t i = 0; i < 2; i++)
        wal->groups[i].last_idx = min_u64(wal->groups[i].last_idx, from_idx - 1);
}

/* --- entries of other replicas --- */

enum err wal_append_entry(struct wal *wal, struct span bytes, struct wal_entry *ret_entry)
{
    ASSERT(!wal->damaged);
    struct wal_record record;
    struct wal_voters voters;
    const struct wal_config *config = &wal->config;
    struct wal_group_id group = {.cluster_id = config->cluster_id,
                                 .bucket = config->bucket,
                                 .bucket_count = config->bucket_count,
                                 .partition_count = config->partition_count};
    if (wal_entry_follows(&group, &wal->tail, bytes, &record, &voters) != ERR_OK ||
        record.entry.term > wal->tail.term)
        return ERR_CORRUPT;
    const struct entry_head head = record.entry;
    if (head.kind == ENTRY_TX && head.first_seq != wal_next_seq(wal, head.partition))
        return ERR_INVALID;
    uint64_t where = batch_next_offset(&wal->open->batch);
    struct span copy = batch_add_copy(&wal->open->batch, wal->base, record.bytes);
    entry_added(wal, &head, copy.len, record.position);
    wal->copied = head;
    wal->has_cuts |= entry_traits(head.kind).has_content;
    if (head.kind == ENTRY_CONFIG)
        wal_undo_config(&wal->undo, head.idx, &voters);
    *ret_entry = (struct wal_entry){
        .segment = wal->head.segment, .offset = where, .head = &wal->copied, .bytes = copy};
    return ERR_OK;
}

enum err wal_append_records(struct wal *wal, struct span records)
{
    ASSERT(!wal->damaged);
    const struct wal_config *config = &wal->config;
    struct wal_point point = wal_state_point(&wal->tail);
    struct wal_record record;
    if (wal_record_read(records, &point, &record) != NULL || record.kind != ENTRY_TX ||
        record.bytes.len != records.len)
        return ERR_CORRUPT;
    const struct entry_head *head = &record.entry;
    if (head->term != wal->tail.term || head->partition >= config->partition_count ||
        bucket_of(head->partition, config->bucket_count) != config->bucket ||
        head->first_seq != wal_next_seq(wal, head->partition))
        return ERR_INVALID;
    entry_added(wal, head, batch_add_copy(&wal->open->batch, wal->base, records).len,
                record.position);
    return ERR_OK;
}

/* --- records --- */

/* Moves the tail behind the entry that was added last to the open group. */
static void entry_added(struct wal *wal, const struct entry_head *head, size_t len,
                        uint64_t position)
{
    const struct batch *open = &wal->open->batch;
    struct lsn at = {.segment = open->at.segment, .offset = batch_next_offset(open) - len};
    record_added(wal);
    wal_state_move(&wal->tail, head, position, wal->config.bucket_count);
    wal->segment_events += head->count;
    if (wal->segment_entries++ == 0)
        wal->segment_first_idx = head->idx;
    wal_undo_push(&wal->undo, head, at, len, wal->tail.stamps);
}

static void record_added(const struct wal *wal)
{
    /* wal_fits has promised it. */
    ASSERT(batch_next_offset(&wal->open->batch) + WAL_RESERVE_BYTES <= wal->zeroed_end);
}

/* Where that saves at least a sixteenth; else NULL. */
static const struct span *event_compress(struct wal *wal, const struct wal_event *event,
                                         struct span *ret_packed)
{
    size_t len = event->metadata.len + event->payload.len, room = len - len / 16;
    if (!wal->config.compression || len < WAL_COMPRESS_BYTES_MIN)
        return NULL;
    uint64_t vain = wal->incompressible++;
    if (vain >= WAL_VAIN_TRIES && vain % WAL_TRY_EACH != 0 && len < WAL_TRIED_BYTES_MIN)
        return NULL;
    buf_clear(&wal->compressed, WAL_BATCH_BYTES);
    const uint8_t *data = event->payload.ptr;
    if (event->metadata.len > 0) {
        buf_append_span(&wal->compressed, event->metadata);
        buf_append_span(&wal->compressed, event->payload);
    }
    uint8_t *to = buf_reserve(&wal->compressed, room);
    if (event->metadata.len > 0)
        data = wal->compressed.ptr;
    LZ4_resetStream_fast(wal->lz4);
    int got = LZ4_compress_fast_continue(wal->lz4, (const char *)data, (char *)to, (int)len,
                                         (int)room, 1);
    if (got <= 0)
        return NULL;
    wal->incompressible = 0;
    *ret_packed = span_of(to, (size_t)got);
    return ret_packed;
}
