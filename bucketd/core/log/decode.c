/* Decoding and checking what the log wrote: pure functions on bytes. */
#include "bucketd/core/log/decode.h"

#include <stdio.h>

#include "bucketd/core/log/event.h"
#include "bucketd/core/log/prepare.h"
#include "common/crc32c.h"
#include "common/partition_map.h"
#include "common/varint.h"
#include "common/xxhash_inline.h"

static const char *short_record_read(struct span record, struct wal_point *point,
                                     struct wal_record *ret);
static void short_entry_read(struct varint_reader *at, uint64_t term, struct wal_point *point,
                             struct wal_record *ret);
static inline const char *transaction_read(struct span bytes, struct wal_point *point,
                                           struct wal_record *ret) __attribute__((always_inline));
static inline struct varint_reader fields_of(struct span record);

/* Without snprintf, which would cost more than all else that a read of one event does here. */
const char *wal_segment_dir(uint64_t segment, char text[static 32])
{
    char *number = stpcpy(text, "segments/");
    size_t digits = 10;
    for (uint64_t rest = segment / 10000000000; rest > 0; rest /= 10)
        digits++;
    memset(number, '0', digits);
    number[digits] = '\0';
    for (; segment > 0; segment /= 10)
        number[--digits] = (char)('0' + segment % 10);
    return text;
}

/* --- events --- */

enum err wal_decode_event(const struct format_salt *salt, uint64_t offset, struct span bytes,
                          struct buf *scratch, struct event_view *ret_event)
{
    struct event_read event;
    if (!event_read(bytes, &event) ||
        load_u32(bytes.ptr) != wal_record_crc(wal_salt_base(salt), offset, bytes.ptr, event.len))
        return ERR_CORRUPT;
    enum err err = scratch != NULL ? event_complete(&event, scratch) : ERR_OK;
    *ret_event = event.view;
    return err;
}

enum err wal_entry_event(const struct wal_entry *entry, uint64_t *at, struct buf *scratch,
                         struct event_view *ret_event, uint32_t *ret_position)
{
    if (entry->head->kind != ENTRY_TX || *at >= entry->bytes.len)
        return ERR_NOTFOUND;
    struct event_read event;
    if (!event_read(span_of(entry->bytes.ptr + *at, entry->bytes.len - *at), &event) ||
        (scratch != NULL && event_complete(&event, scratch) != ERR_OK))
        return ERR_CORRUPT;
    *ret_event = event.view;
    *ret_position = (uint32_t)(entry->offset + *at);
    *at += event.len;
    return ERR_OK;
}

/* --- records --- */

uint64_t wal_record_len(struct span bytes)
{
    struct varint_reader at = {.at = bytes.ptr, .end = bytes.ptr + bytes.len};
    if (varint_take_bytes(&at, RECORD_CRC_BYTES) == NULL)
        return 0;
    uint64_t len = varint_take(&at);
    return at.bad || len == 0 || len > UINT32_MAX ? 0 : (uint64_t)(at.at - bytes.ptr) + len;
}

/* Behind a record's kind. */
static struct varint_reader fields_of(struct span record)
{
    struct varint_reader at = {.at = record.ptr + RECORD_CRC_BYTES, .end = record.ptr + record.len};
    (void)varint_take(&at);
    (void)varint_take_bytes(&at, 1);
    return at;
}

const char *wal_record_read(struct span bytes, struct wal_point *point, struct wal_record *ret)
{
    uint64_t len = wal_record_len(bytes);
    if (len == 0 || len > bytes.len)
        return "record length";
    if (fields_of(span_of(bytes.ptr, len)).at[-1] & ENTRY_TX)
        return transaction_read(bytes, point, ret);
    return short_record_read(span_of(bytes.ptr, len), point, ret);
}

static const char *short_record_read(struct span record, struct wal_point *point,
                                     struct wal_record *ret)
{
    struct varint_reader at = fields_of(record);
    const uint8_t kind = at.at[-1];
    *ret = (struct wal_record){.kind = kind, .bytes = record};
    uint64_t first = varint_take(&at);
    if (first > WAL_NUMBER_MAX)
        return "record";
    if (kind == RECORD_VOTE) {
        ret->term = first;
        ret->voted_for = varint_take(&at);
    } else if (kind == RECORD_CUT) {
        ret->from_idx = first;
        ret->term = varint_take(&at);
        point->idx = varint_take(&at);
        point->term = varint_take(&at);
        const uint8_t *chain = varint_take_bytes(&at, sizeof point->chain);
        point->chain = chain != NULL ? load_u64(chain) : 0;
        at.bad |= first != point->idx + 1;
    } else if (entry_traits(kind).name[0] != '\0') {
        short_entry_read(&at, first, point, ret);
    } else {
        return "record kind of a later version";
    }
    return at.bad || at.at != at.end ? "record" : NULL;
}

/* An entry of one record, from behind its term. A body that isn't read here is skipped. */
static void short_entry_read(struct varint_reader *at, uint64_t term, struct wal_point *point,
                             struct wal_record *ret)
{
    const enum entry_kind kind = ret->kind;
    struct prepare prepare = {0};
    struct settled settled;
    uint64_t behind = 0;
    uint32_t step = 0;
    switch (kind) {
    case ENTRY_TX: /* transaction_read has these */
    case ENTRY_NOOP:
        break;
    case ENTRY_BOUND: {
        const uint8_t *bound = varint_take_bytes(at, sizeof ret->position);
        ret->position = bound != NULL ? load_u64(bound) : 0;
        at->bad |= ret->position < POSITION_OLD_END || ret->position > POSITION_MAX;
        break;
    }
    case ENTRY_STEP: {
        const uint8_t *bytes = varint_take_bytes(at, sizeof step);
        step = bytes != NULL ? load_u32(bytes) : 0;
        break;
    }
    case ENTRY_PREPARE:
        at->bad |= !prepare_read(ret->bytes, &prepare, &behind);
        ret->position = prepare.position;
        at->at = at->end;
        break;
    case ENTRY_SETTLED:
        at->bad |= !settled_read(ret->bytes, &settled);
        at->at = at->end;
        break;
    case ENTRY_CONFIG:
    case ENTRY_GROUP:
        at->at = at->end;
        break;
    }
    if (!prepare.emptied)
        behind = wal_chain(point->chain, term, ret->bytes.ptr, ret->bytes.len);
    struct entry_head *head = &ret->entry;
    *head = (struct entry_head){.len = (uint32_t)(sizeof *head + ret->bytes.len),
                                .kind = kind,
                                .step = step,
                                .idx = point->idx + 1,
                                .term = term,
                                .chain = behind};
    *point = (struct wal_point){head->idx, head->term, head->chain};
}

static const char *transaction_read(struct span bytes, struct wal_point *point,
                                    struct wal_record *ret)
{
    struct event_read event;
    struct entry_head *head = &ret->entry;
    uint64_t len = 0;
    uint32_t index = 0;
    do {
        if (!event_read(span_of(bytes.ptr + len, bytes.len - len), &event))
            return "event";
        const struct event_view *view = &event.view;
        if (index == 0)
            *head = (struct entry_head){.kind = ENTRY_TX,
                                        .partition = (uint16_t)view->partition,
                                        .count = view->count,
                                        .idx = point->idx + 1,
                                        .term = event.term != 0 ? event.term : point->term,
                                        .chain = point->chain,
                                        .first_seq = view->sequence};
        if (event.index != index || view->count != head->count ||
            view->partition != head->partition || view->sequence != head->first_seq + index ||
            view->sequence > WAL_NUMBER_MAX || head->term > WAL_NUMBER_MAX)
            return "event";
        head->chain = view->more & MORE_EMPTIED
                          ? event.chain
                          : wal_chain(head->chain, head->term, bytes.ptr + len, event.len);
        len += event.len;
    } while (++index < head->count);
    if (len > UINT32_MAX - sizeof *head)
        return "entry length";
    head->len = (uint32_t)(sizeof *head + len);
    ret->kind = ENTRY_TX;
    ret->bytes = span_of(bytes.ptr, len);
    ret->position = event.view.position;
    *point = (struct wal_point){head->idx, head->term, head->chain};
    return NULL;
}

/* --- entries --- */

enum err wal_peek_entry(struct span bytes, struct entry_head *ret_head)
{
    struct entry_head head;
    if (bytes.len < sizeof head)
        return ERR_TRUNCATED;
    memcpy(&head, bytes.ptr, sizeof head);
    if (head.len <= sizeof head || head.idx > WAL_NUMBER_MAX || head.term > WAL_NUMBER_MAX)
        return ERR_CORRUPT;
    if (head.len > bytes.len)
        return ERR_TRUNCATED;
    *ret_head = head;
    return ERR_OK;
}

enum err wal_entry_follows(const struct wal_group_id *group, const struct wal_state *state,
                           struct span entry, struct wal_record *ret_record,
                           struct wal_voters *ret_voters)
{
    struct entry_head head;
    struct wal_point point = wal_state_point(state);
    if (wal_peek_entry(entry, &head) != ERR_OK || head.len != entry.len)
        return ERR_CORRUPT;
    struct span bytes = span_of(entry.ptr + sizeof head, entry.len - sizeof head);
    if (wal_record_read(bytes, &point, ret_record) != NULL || ret_record->kind != head.kind ||
        memcmp(&ret_record->entry, &head, sizeof head) != 0 || head.term < state->last_term)
        return ERR_CORRUPT;
    if (head.kind == ENTRY_TX && (head.partition >= group->partition_count ||
                                  bucket_of(head.partition, group->bucket_count) != group->bucket))
        return ERR_CORRUPT;
    return head.kind == ENTRY_CONFIG ? wal_config_parse(bytes, group, ret_voters) : ERR_OK;
}

struct span wal_entry_body(const struct wal_entry *entry)
{
    struct varint_reader at = fields_of(entry->bytes);
    (void)varint_take(&at); /* term */
    return span_of(at.at, (size_t)(at.end - at.at));
}

struct span wal_entry_changes(const struct wal_entry *entry)
{
    struct event_read event;
    struct settled settled;
    switch (entry->head->kind) {
    case ENTRY_TX:
        if (event_has_more(entry->bytes) && event_read(entry->bytes, &event))
            return event.acks;
        break;
    case ENTRY_SETTLED:
        if (settled_read(entry->bytes, &settled))
            return settled.changes;
        break;
    case ENTRY_GROUP:
        return wal_entry_body(entry);
    case ENTRY_STEP:
    case ENTRY_NOOP:
    case ENTRY_CONFIG:
    case ENTRY_BOUND:
    case ENTRY_PREPARE:
        break;
    }
    return (struct span){0};
}

bool wal_config_read(struct span record, struct config_body *ret_body, struct span *ret_voters)
{
    struct varint_reader at = fields_of(record);
    (void)varint_take(&at); /* term */
    const uint8_t *body = varint_take_bytes(&at, sizeof *ret_body);
    if (body == NULL)
        return false;
    memcpy(ret_body, body, sizeof *ret_body);
    *ret_voters = span_of(at.at, (size_t)(at.end - at.at));
    return ret_voters->len == ret_body->voters * sizeof(struct config_voter);
}

enum err wal_config_parse(struct span record, const struct wal_group_id *group,
                          struct wal_voters *ret_voters)
{
    struct config_body body;
    struct span voters;
    if (!wal_config_read(record, &body, &voters) || body.voters == 0 ||
        body.voters > REPLICAS_MAX || !uuid_equal(&body.group_id, &group->cluster_id) ||
        body.bucket != group->bucket || body.bucket_count != group->bucket_count ||
        body.partition_count != group->partition_count)
        return ERR_CORRUPT;
    *ret_voters = (struct wal_voters){.count = body.voters};
    for (uint32_t i = 0; i < body.voters; i++) {
        struct config_voter voter;
        memcpy(&voter, voters.ptr + i * sizeof voter, sizeof voter);
        ret_voters->list[i] = (struct wal_voter){
            .node = voter.node, .generation = voter.generation, .disk_id = voter.disk_id};
    }
    return ERR_OK;
}

/* --- checksums --- */

uint32_t wal_salt_base(const struct format_salt *salt)
{
    return crc32c(0, salt, offsetof(struct format_salt, where));
}

uint32_t wal_crc(uint32_t base, uint64_t where, const void *bytes, size_t len)
{
    return crc32c(crc32c(base, &where, sizeof where), bytes, len);
}

uint32_t wal_crc_struct(uint32_t base, uint64_t where, const void *bytes, size_t len, size_t crc_at)
{
    static const uint8_t zeros[4];
    const uint8_t *at = bytes;
    uint32_t crc = wal_crc(base, where, at, crc_at);
    crc = crc32c(crc, zeros, sizeof zeros);
    return crc32c(crc, at + crc_at + sizeof zeros, len - crc_at - sizeof zeros);
}

uint32_t wal_record_crc(uint32_t base, uint64_t where, const uint8_t *record, uint64_t len)
{
    return wal_crc(base, where, record + RECORD_CRC_BYTES, len - RECORD_CRC_BYTES);
}

uint64_t wal_chain(uint64_t chain, uint64_t term, const uint8_t *record, uint64_t len)
{
    return XXH3_64bits_withSeed(record + RECORD_CRC_BYTES, len - RECORD_CRC_BYTES, chain + term);
}
