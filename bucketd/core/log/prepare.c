/* Encodes and decodes the two log entries of a two-phase commit. A record has its CRC, length and
 * kind, and then what prepare.h shows. Numbers without a width there are varints. */
#include "bucketd/core/log/prepare.h"

#include "bucketd/core/log/event.h"
#include "common/varint.h"

/* Both forms of a prepare begin with this. */
struct __attribute__((packed)) stored_prepare {
    uint8_t emptied;
    uint64_t position;
    struct uuid transaction_id, commit_event;
    uint64_t deadline;
};
_Static_assert(sizeof(struct stored_prepare) == 49, "fixed layout");
_Static_assert(WAL_GROUP_BOUND + sizeof(struct stored_prepare) + 4 * (size_t)VARINT_BYTES_MAX <=
                   WAL_PREPARE_BYTES_BOUND,
               "room for all fields");

static void write_head(struct buf *out, const struct prepare *prepare, bool emptied);
static struct varint_reader body_of(struct span record, enum entry_kind kind);

void prepare_write_body(struct buf *out, const struct prepare *prepare)
{
    write_head(out, prepare, false);
    varint_append(out, prepare->keys.len);
    buf_append_span(out, prepare->keys);
    varint_append(out, prepare->acks.len);
    buf_append_span(out, prepare->acks);
}

void prepare_write_emptied(struct buf *out, const struct prepare *prepare, uint64_t term,
                           uint64_t chain)
{
    const uint8_t kind = ENTRY_PREPARE;
    buf_append_zeros(out, RECORD_CRC_BYTES);
    varint_append(out, sizeof kind + varint_len(term) + sizeof(struct stored_prepare) +
                           varint_len(prepare->allowance_ms) + varint_len(prepare->events_in_all) +
                           sizeof chain);
    buf_append(out, &kind, sizeof kind);
    varint_append(out, term);
    write_head(out, prepare, true);
    buf_append(out, &chain, sizeof chain);
}

void settled_write_body(struct buf *out, const struct settled *settled)
{
    const uint8_t committed = settled->committed;
    buf_append(out, &settled->transaction_id, sizeof settled->transaction_id);
    buf_append(out, &committed, sizeof committed);
    buf_append_span(out, settled->changes);
}

bool prepare_read(struct span record, struct prepare *ret_prepare, uint64_t *ret_chain)
{
    struct varint_reader at = body_of(record, ENTRY_PREPARE);
    struct stored_prepare stored;
    const uint8_t *bytes = varint_take_bytes(&at, sizeof stored);
    if (bytes == NULL)
        return false;
    memcpy(&stored, bytes, sizeof stored);
    uint64_t allowance_ms = varint_take(&at);
    uint64_t events_in_all = varint_take(&at);
    struct prepare prepare = {.transaction_id = stored.transaction_id,
                              .commit_event = stored.commit_event,
                              .position = stored.position,
                              .deadline = stored.deadline,
                              .allowance_ms = (uint32_t)allowance_ms,
                              .events_in_all = (uint32_t)events_in_all,
                              .emptied = stored.emptied != 0};
    const uint8_t *chain = prepare.emptied ? varint_take_bytes(&at, sizeof(uint64_t)) : NULL;
    if (!prepare.emptied) {
        prepare.keys = varint_take_text(&at);
        prepare.acks = varint_take_text(&at);
    }
    if (at.bad || at.at != at.end || stored.emptied > 1 || allowance_ms > UINT32_MAX ||
        events_in_all > UINT32_MAX || prepare.position < POSITION_FLOOR ||
        prepare.position > POSITION_MAX)
        return false;
    *ret_prepare = prepare;
    if (ret_chain != NULL)
        *ret_chain = chain != NULL ? load_u64(chain) : 0;
    return true;
}

bool settled_read(struct span record, struct settled *ret_settled)
{
    struct varint_reader at = body_of(record, ENTRY_SETTLED);
    const size_t id_len = sizeof ret_settled->transaction_id;
    const uint8_t *bytes = varint_take_bytes(&at, id_len + 1);
    if (bytes == NULL || bytes[id_len] > 1)
        return false;
    memcpy(&ret_settled->transaction_id, bytes, id_len);
    ret_settled->committed = bytes[id_len] != 0;
    ret_settled->changes = span_of(at.at, (size_t)(at.end - at.at));
    return true;
}

static void write_head(struct buf *out, const struct prepare *prepare, bool emptied)
{
    const struct stored_prepare stored = {.emptied = emptied,
                                          .position = prepare->position,
                                          .transaction_id = prepare->transaction_id,
                                          .commit_event = prepare->commit_event,
                                          .deadline = prepare->deadline};
    buf_append(out, &stored, sizeof stored);
    varint_append(out, prepare->allowance_ms);
    varint_append(out, prepare->events_in_all);
}

/* Returns a reader of the bytes after the term. It is empty unless `record` is exactly one record
 * of this kind. */
static struct varint_reader body_of(struct span record, enum entry_kind kind)
{
    struct varint_reader at = {.at = record.ptr, .end = record.ptr + record.len};
    (void)varint_take_bytes(&at, RECORD_CRC_BYTES);
    uint64_t len = varint_take(&at);
    if (len == 0 || len != (uint64_t)(at.end - at.at) || *at.at != kind)
        at.at = at.end;
    (void)varint_take_bytes(&at, 1);
    (void)varint_take(&at);
    return at;
}

uint64_t prepare_settle_bound(const struct prepare *prepare)
{
    const uint64_t batches = 1024; /* batch headers, the settled entry, a bound and a new term */
    return prepare->keys.len + 2 * prepare->acks.len +
           (uint64_t)prepare->events_in_all * EVENT_BYTES_BOUND + batches;
}
