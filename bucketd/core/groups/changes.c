/* Encodes and decodes changes, in the form that changes.h shows.
 *
 * The writer and the reader each track the shared values: the group, the partition, the holding,
 * and the end of the last run. The writer emits a value only when it differs from the tracked one,
 * so both sides agree after every change. A run can only go forwards. To go back, the writer states
 * the partition again, which resets the end of the last run to 0.
 *
 * The reader checks every length, and bounds the numbers of groups, partitions and holders.
 * Malformed bytes set at.bad, and end the reading. */
#include "bucketd/core/groups/changes.h"

#include "common/limits.h"
#include "common/position.h"

/* The stored kinds that aren't changes themselves, and the flags of a kind. */
enum {
    IN_GROUP = 32,
    IN_PARTITION,
    HELD_BY,
    FIRST_HELD_BY, /* like HELD_BY, but omits the deliveries, which are 1 */
    DUE_AT,
    TAGGED = 64,            /* a bit of CHANGE_ADD and CHANGE_WAIT: each event has a tag */
    IN_LOW_PARTITION = 128, /* A kind from here on is this value plus the partition. */
};

/* The record of the events' ages, by which retention trims, travels among the changes too. Ages are
 * stored as holdings that no change uses, which every version reads and ignores. So they need no
 * newer data format. The first is a HELD_BY with these deliveries, for which a real holding has
 * FIRST_HELD_BY, and with the list's length as its token. Each age follows as a HELD_BY with its
 * seconds as the token, and its point as the deliveries. */
#define AGES_DELIVERIES 1u

#define KEEP_BYTES (64u << 10)

static void put_shared(struct changes *changes, const struct change *change);
static void put_event(struct changes *changes, const struct change *change);
static void put_ages(struct changes *changes, struct span ages);
static void put_unused_holding(struct buf *out, uint32_t token, uint64_t deliveries);
static void put_kind(struct changes *changes, unsigned kind);
static void put_text(struct buf *out, struct span text);
static bool take_shared(struct change_reader *reader, unsigned kind);
static bool take_ages(struct change_reader *reader);
static void take_fields(struct change_reader *reader, unsigned kind);
static uint32_t take_small(struct varint_reader *at, uint64_t most);
static uint32_t take_word(struct varint_reader *at);

void changes_add(struct changes *changes, const struct change *change)
{
    struct buf *out = &changes->bytes;
    if (change->kind == CHANGE_AGES) {
        put_ages(changes, change->ages);
        return;
    }
    put_shared(changes, change);
    if (change_is_of_event(change->kind)) {
        put_event(changes, change);
        return;
    }
    put_kind(changes, change->kind);
    if (change->kind == CHANGE_CREATE) {
        buf_append(out, &change->holding.token, sizeof change->holding.token);
        put_text(out, change->key);
    }
    if (change->kind == CHANGE_NAME || change->kind == CHANGE_FORGET)
        varint_append(out, change->holding.holder);
    if (change->kind == CHANGE_CREATE || change->kind == CHANGE_NAME)
        put_text(out, change->name);
    if (change->kind == CHANGE_CONFIG)
        put_text(out, change->config);
    if (change->kind == CHANGE_LINEAGE)
        put_text(out, change->histories);
    if (change->kind == CHANGE_DIVIDED)
        varint_append(out, change->divided_idx);
    if (change->kind == CHANGE_PLAN)
        put_text(out, change->plan);
    if (change->kind == CHANGE_COPIED)
        varint_append(out, change->copied);
    if (change->kind == CHANGE_NEXT)
        varint_append(out, change->place.number);
}

void changes_clear(struct changes *changes)
{
    buf_clear(&changes->bytes, KEEP_BYTES);
    *changes = (struct changes){.bytes = changes->bytes};
}

void recorded_age_add(struct buf *list, struct recorded_age age)
{
    put_unused_holding(list, age.age_s, age.point);
}

/* Emits the shared values in which `change` differs. shared.place.number is the end of the last
 * run. */
static void put_shared(struct changes *changes, const struct change *change)
{
    struct change *shared = &changes->shared;
    struct buf *out = &changes->bytes;
    const struct holding *holding = &change->holding;
    if (change->group != shared->group) {
        put_kind(changes, IN_GROUP);
        varint_append(out, change->group);
        shared->group = change->group;
    }
    bool backwards =
        change_is_of_event(change->kind) && change->place.number < shared->place.number;
    if (backwards || (change_has_partition(change->kind) &&
                      change->place.partition != shared->place.partition)) {
        const bool low = change->place.partition <= UINT8_MAX - IN_LOW_PARTITION;
        put_kind(changes, low ? IN_LOW_PARTITION + change->place.partition : IN_PARTITION);
        if (!low)
            varint_append(out, change->place.partition);
        shared->place = (struct group_place){.partition = change->place.partition};
    }
    if (change->kind != CHANGE_ADD && change->kind != CHANGE_HOLD)
        return;
    if (holding->due_ms != shared->holding.due_ms) {
        put_kind(changes, DUE_AT);
        varint_append(out, holding->due_ms);
    }
    if (holding->holder != shared->holding.holder || holding->token != shared->holding.token ||
        holding->deliveries != shared->holding.deliveries) {
        put_kind(changes, holding->deliveries == 1 ? FIRST_HELD_BY : HELD_BY);
        varint_append(out, holding->holder);
        buf_append(out, &holding->token, sizeof holding->token);
        if (holding->deliveries != 1)
            varint_append(out, holding->deliveries);
    }
    shared->holding = *holding;
}

/* Extends the last run by this event if possible, or else begins a run. */
static void put_event(struct changes *changes, const struct change *change)
{
    struct buf *out = &changes->bytes;
    bool tagged = change->kind <= CHANGE_WAIT && change->tag != 0;
    unsigned kind = change->kind | (tagged ? TAGGED : 0);
    uint64_t distance = change->place.number - changes->shared.place.number;
    if (changes->run_kind != kind || distance != 0 || out->ptr[changes->run_at] == UINT8_MAX) {
        put_kind(changes, kind);
        changes->run_kind = (uint8_t)kind;
        changes->run_at = out->len;
        buf_append_zeros(out, 1);
        varint_append(out, distance);
    }
    out->ptr[changes->run_at]++;
    if (tagged)
        buf_append(out, &change->tag, sizeof change->tag);
    changes->shared.place.number = change->place.number + 1;
}

/* The next real holding must be stated in full, whatever it was before. */
static void put_ages(struct changes *changes, struct span ages)
{
    put_unused_holding(&changes->bytes, (uint32_t)ages.len, AGES_DELIVERIES);
    buf_append_span(&changes->bytes, ages);
    changes->shared.holding.holder = UINT32_MAX;
    changes->run_kind = 0;
}

static void put_unused_holding(struct buf *out, uint32_t token, uint64_t deliveries)
{
    *buf_extend(out, 1) = HELD_BY;
    varint_append(out, HOLDER_NOBODY);
    buf_append(out, &token, sizeof token);
    varint_append(out, deliveries);
}

static void put_kind(struct changes *changes, unsigned kind)
{
    *buf_extend(&changes->bytes, 1) = (uint8_t)kind;
    changes->run_kind = 0;
}

static void put_text(struct buf *out, struct span text)
{
    varint_append(out, text.len);
    buf_append_span(out, text);
}

/* --- reading --- */

struct change_reader changes_read(struct span bytes)
{
    return (struct change_reader){
        .at = {.at = bytes.ptr, .end = bytes.len > 0 ? bytes.ptr + bytes.len : bytes.ptr}};
}

bool changes_next(struct change_reader *reader)
{
    struct varint_reader *at = &reader->at;
    struct change *change = &reader->change;
    while (reader->run_left == 0) {
        if (at->bad || at->at == at->end)
            return false;
        unsigned kind = *at->at++;
        if (take_shared(reader, kind)) {
            if (kind == HELD_BY && reader->holding.deliveries == AGES_DELIVERIES)
                return take_ages(reader);
            continue;
        }
        take_fields(reader, kind);
        if (!change_is_of_event(change->kind))
            return !at->bad;
    }
    reader->run_left--;
    change->place.number = reader->run_end++;
    change->holding = change->kind == CHANGE_WAIT ? (struct holding){0} : reader->holding;
    change->tag = (reader->run_kind & TAGGED) != 0 ? take_word(at) : 0;
    return !at->bad;
}

bool recorded_age_next(struct span *list, struct recorded_age *ret_age)
{
    struct change_reader reader = changes_read(*list);
    if (list->len == 0 || *reader.at.at++ != HELD_BY || !take_shared(&reader, HELD_BY) ||
        reader.at.bad || reader.holding.deliveries > POSITION_MAX)
        return false;
    *ret_age = (struct recorded_age){reader.holding.deliveries, reader.holding.token};
    *list = span_of(reader.at.at, (size_t)(reader.at.end - reader.at.at));
    return true;
}

/* Reads a shared value if `kind` is one, and returns whether it was. */
static bool take_shared(struct change_reader *reader, unsigned kind)
{
    struct varint_reader *at = &reader->at;
    if (kind == IN_GROUP) {
        reader->change.group = take_small(at, GROUPS_MAX - 1);
    } else if (kind == IN_PARTITION || kind >= IN_LOW_PARTITION) {
        reader->change.place.partition =
            kind == IN_PARTITION ? take_small(at, PARTITION_COUNT_MAX) : kind - IN_LOW_PARTITION;
        reader->run_end = 0;
    } else if (kind == HELD_BY || kind == FIRST_HELD_BY) {
        reader->holding.holder = take_small(at, HOLDER_FIRST + GROUP_CONSUMERS_MAX);
        reader->holding.token = take_word(at);
        reader->holding.deliveries = kind == HELD_BY ? varint_take(at) : 1;
    } else if (kind == DUE_AT) {
        reader->holding.due_ms = varint_take(at);
    }
    return (kind >= IN_GROUP && kind <= DUE_AT) || kind >= IN_LOW_PARTITION;
}

static bool take_ages(struct change_reader *reader)
{
    const size_t len = reader->holding.token;
    const uint8_t *bytes = varint_take_bytes(&reader->at, len);
    reader->change.kind = CHANGE_AGES;
    reader->change.ages = span_of(bytes, bytes != NULL ? len : 0);
    return !reader->at.bad;
}

static void take_fields(struct change_reader *reader, unsigned kind)
{
    struct varint_reader *at = &reader->at;
    struct change *change = &reader->change;
    bool tagged = kind == (CHANGE_ADD | TAGGED) || kind == (CHANGE_WAIT | TAGGED);
    at->bad |= !tagged && (kind < CHANGE_CREATE || kind > CHANGE_COPIED);
    change->kind = at->bad ? CHANGE_DESTROY : (enum change_kind)(kind & ~(unsigned)TAGGED);
    if (change->kind == CHANGE_CREATE) {
        change->holding.token = take_word(at);
        change->key = varint_take_text(at);
    }
    if (change->kind == CHANGE_NAME || change->kind == CHANGE_FORGET)
        change->holding.holder = take_small(at, HOLDER_FIRST + GROUP_CONSUMERS_MAX);
    if (change->kind == CHANGE_CREATE || change->kind == CHANGE_NAME)
        change->name = varint_take_text(at);
    if (change->kind == CHANGE_CONFIG)
        change->config = varint_take_text(at);
    if (change->kind == CHANGE_LINEAGE)
        change->histories = varint_take_text(at);
    if (change->kind == CHANGE_DIVIDED)
        change->divided_idx = varint_take(at);
    if (change->kind == CHANGE_PLAN)
        change->plan = varint_take_text(at);
    if (change->kind == CHANGE_COPIED)
        change->copied = varint_take(at);
    if (change->kind == CHANGE_NEXT)
        change->place.number = varint_take(at);
    if (change_is_of_event(change->kind)) {
        const uint8_t *length = varint_take_bytes(at, 1);
        reader->run_kind = (uint8_t)kind;
        reader->run_left = length != NULL ? *length : 0;
        reader->run_end += varint_take(at);
    }
}

static uint32_t take_small(struct varint_reader *at, uint64_t most)
{
    uint64_t number = varint_take(at);
    at->bad |= number > most;
    return (uint32_t)number;
}

static uint32_t take_word(struct varint_reader *at)
{
    const uint8_t *bytes = varint_take_bytes(at, sizeof(uint32_t));
    return at->bad ? 0 : load_u32(bytes);
}
