/* What the store should hold: every transaction that was ever sent, and for each partition the
 * log as far as it has shown itself by answers. A position in the log that was seen once is
 * binding for ever. */
#pragma once

#include "common/buf.h"
#include "common/retention.h"
#include "proto/deletion.h"
#include "proto/filter.h"
#include "tests/sim/prng.h"
#include "tests/sim/trace.h"

#define MODEL_STREAMS_MAX   24u
#define MODEL_TX_EVENTS_MAX 64u
#define MODEL_GUARDS_MAX    4u
#define MODEL_CONDITIONS_MAX 2u
#define MODEL_VERSIONS_MAX  6u
#define MODEL_MARK_BYTES    10u
#define NEVER               UINT64_MAX
#define NO_VERSION          UINT64_MAX
#define NO_TX               UINT32_MAX
#define NO_CROSS            UINT32_MAX
#define NO_STREAM           UINT32_MAX
/* In a transaction's `position`: its events store none. */
#define UNSTAMPED 1u

/* What clients use as a stream: a name under a key. Two of them may share a name in one
 * partition: then the first that is stored owns it, and the other must be refused. */
struct model_stream {
    uint32_t partition;
    struct uuid key;
    char name[65];
    uint8_t name_len;
    uint32_t slot; /* of (partition, name) */
};

/* (partition, name) as stored: its events' sequences in order of their versions. */
struct stream_log {
    uint32_t owner; /* model_stream; valid where count > 0 */
    uint64_t *sequences;
    uint64_t count, cap;
};

struct tx_event {
    struct uuid id;
    uint32_t stream; /* model_stream */
    enum expect expect;
    uint64_t expect_version, timestamp_ms;
    /* in tx->bytes */
    uint32_t name_at, name_len, metadata_at, metadata_len, payload_at, payload_len;
    uint32_t tags_at, tags_len;
    uint64_t version; /* NO_VERSION until an answer or the log has told it */
    /* The watermark from which on it is trimmed, or erased; NEVER, as far as the log is known. */
    uint64_t trimmed_at, erased_at;
    /* The highest watermark at which a replica has shown its content, and the lowest at which one
     * has shown it without. */
    uint64_t whole_at, emptied_at;
    uint32_t whole_node, emptied_node;
    bool doubtful; /* a history that was lost may have deleted it */
};

/* What an event of a transaction deletes. */
struct tx_ask {
    enum deletion_kind kind;
    uint32_t event, stream;
    uint64_t number;
    uint64_t versions[MODEL_VERSIONS_MAX];
    uint32_t version_count;
};

/* A stream that must have so many events when the transaction is taken. */
struct tx_guard {
    uint32_t stream; /* model_stream, under the transaction's key */
    uint64_t length;
    bool gone; /* none of them can be read */
};

/* No event that passes the filter may have a position above `after`. */
struct tx_condition {
    uint64_t after;
    const struct filter *filter; /* with the transaction's key */
};

/* What is known of an append's position when it is first sent. */
struct order_causes {
    uint64_t behind; /* it must be above this one */
    uint64_t number; /* among the appends that must keep the order sent; 0: it isn't one */
};

struct tx {
    uint32_t index, partition, count;
    struct uuid key, id; /* id: of a part, zero until it has shown itself */
    uint32_t cross;      /* the transaction over several keys that it is a part of; NO_CROSS */
    struct tx_event *events;
    struct tx_guard guards[MODEL_GUARDS_MAX];
    uint32_t guard_count;
    struct tx_condition conditions[MODEL_CONDITIONS_MAX];
    uint32_t condition_count;
    struct buf bytes;
    /* NO_TX, or: it has ids of that stored one with other content, and must be refused */
    uint32_t copy_of;
    bool invalid;  /* must be refused whatever is stored */
    bool possible; /* was delivered, and no answer says that it isn't stored */
    bool refused;  /* finally */
    bool placed, acked;
    uint64_t first_seq; /* where placed */
    uint64_t position;  /* see cl_oracle_order.c; 0: not seen */
    struct order_causes causes;
    struct buf asks;    /* struct tx_ask, in the order of their events */
    bool deletes;       /* its one event is of `$deletions` */
    bool by_rule;       /* ... and a leader has made it up */
    /* Of such a one: the events that went, by the log and by an answer (NEVER: not known), and the
     * metadata that the leader has written. */
    uint64_t deleted, deleted_told;
    struct buf report;
};

static inline bool tx_is_part(const struct tx *tx)
{
    return tx->cross != NO_CROSS;
}

struct slot {
    uint32_t tx; /* NO_TX: not seen */
    uint32_t event;
};

struct partition_log {
    struct slot *slots;
    uint64_t count, cap; /* highest seen + 1 */
    uint64_t known;      /* seen without a hole below, and checked */
    uint64_t watermark;  /* highest that an answer told */
};

/* An answer whose truth shows when the log is known. */
struct model_claim {
    uint32_t tx;
    enum err err; /* ERR_OK: there was nothing to delete */
    char text[400];
    uint64_t watermark; /* of a condition's refusal: its match lies below */
};

/* One of the users' filters: each is kept once. */
struct model_filter {
    struct model_filter *next;
    struct filter *filter;
};

struct model {
    struct trace *trace;
    uint32_t partition_count;
    struct model_stream streams[MODEL_STREAMS_MAX];
    uint32_t stream_count;
    uint32_t written_count; /* users append to the first ones; the others are `$deletions` */
    bool has_tags;
    const struct retention_rules *rules;
    struct buf by_rule; /* uint32_t: these transactions, whose ids don't name them */
    struct stream_log slots[MODEL_STREAMS_MAX];
    struct partition_log *partitions; /* [partition_count] */
    struct tx **txs;
    uint32_t tx_count, tx_cap;
    struct model_filter *filters;
    struct buf crosses; /* struct cross * (model_cross.h) */
    uint64_t acked_txs, acked_events, refusals;
};

void model_init(struct model *model, struct trace *trace, uint32_t partition_count);
void model_release(struct model *model);
void model_add_stream(struct model *model, uint32_t partition, const struct uuid *key,
                      const char *name);
uint32_t model_find_stream(const struct model *model, const struct uuid *key, struct span name);

/* A new transaction of `count` events to be filled in by the caller; ids must come from
 * model_event_id. */
struct tx *model_add_tx(struct model *model, uint32_t stream, uint32_t count);
/* An id that names its event. `random`: what is left of it; bytes 0..7 (time and version for a
 * generated id). */
struct uuid model_event_id(const struct tx *tx, uint32_t event, const uint8_t head[static 8]);
/* What these ids belong to; NULL: nothing. */
struct tx *model_find_tx(const struct model *model, const struct uuid *transaction_id);
struct tx *model_find_event(const struct model *model, const struct uuid *event_id,
                            uint32_t *ret_event);
struct span tx_bytes(const struct tx *tx, uint32_t at, uint32_t len);
/* Returns where they are. */
uint32_t tx_add_bytes(struct tx *tx, struct span bytes);

/* The transaction and event that this stored event is, its content compared whole. False: it is
 * none; a failure was noted. */
bool model_match(struct model *model, const struct rec_stored_event *event, struct tx **ret_tx,
                 uint32_t *ret_event);
/* An answer showed this event: its whole transaction has its place. */
void model_see(struct model *model, const struct rec_stored_event *event);
void model_place(struct model *model, struct tx *tx, uint64_t first_seq);
/* Extends what is known of a log, checking versions, owners, expectations and order as it goes. */
void model_advance(struct model *model, uint32_t partition);

/* Whether what it watches was unchanged when its partition held k events. */
bool model_guards_hold(const struct model *model, const struct tx *tx, uint64_t k);

/* Old copies of disks are put back: only the first `count` events of the partition are certain to
 * be there still. */
void model_rewind(struct model *model, uint32_t partition, uint64_t count);

/* Events of a stream with a sequence below `watermark`; the log must be known that far. */
uint64_t model_stream_count(const struct model *model, uint32_t stream, uint64_t watermark);
/* Its events known so far. */
uint64_t model_stream_known(const struct model *model, uint32_t stream);

/* --- model_delete.c --- */
/* The `$deletions` of each partition that has a stream. */
void model_add_deletions(struct model *model);
uint32_t model_deletions_of(const struct model *model, uint32_t partition);
/* The event with this sequence, or with this version; it must be known. */
struct tx_event *model_event_at(const struct model *model, uint32_t partition, uint64_t sequence);
struct tx_event *model_stream_event(const struct model *model, uint32_t stream, uint64_t version);
/* A stream's first version at this watermark; the log must be known that far. */
uint64_t model_stream_first(const struct model *model, uint32_t stream, uint64_t watermark);
/* NULL: none applies. */
const struct retention_rule *model_rule_of(const struct model *model, uint32_t stream);
/* An event that nobody sent becomes a transaction, if it is the deletion of a rule by age. */
void model_adopt(struct model *model, const struct rec_stored_event *event);
/* The first version of the stream of event `i` behind it, if it is `first` before it. */
uint64_t model_first_behind(const struct model *model, const struct tx *tx, uint32_t i,
                            uint64_t version, uint64_t first);
/* Event `i` has just been added to what is known. */
void model_apply_deletions(struct model *model, struct tx *tx, uint32_t i, uint64_t sequence);
/* Whether a deletion would change nothing where its partition holds k events. */
bool model_deletes_nothing(const struct model *model, const struct tx *tx, uint64_t k);
void model_rewind_deletions(struct tx *tx, uint64_t count);
/* A number that only this event has, and which doesn't compress. NULL: no event has it. */
uint64_t model_mark_of(const struct tx *tx, uint32_t i);
struct tx *model_find_marked(const struct model *model, uint64_t mark, uint32_t *ret_event);
/* Bytes that only this event has, to be found on disks. */
void model_write_mark(const struct tx *tx, uint32_t i, uint8_t place[static MODEL_MARK_BYTES]);
/* Takes *bytes up to behind the next mark. NULL: there is none. */
struct tx *model_next_mark(const struct model *model, struct span *bytes, uint32_t *ret_event);

static inline bool event_is_deleted(const struct tx_event *event, uint64_t watermark)
{
    return min_u64(event->trimmed_at, event->erased_at) <= watermark;
}

static inline bool is_emptied(const struct rec_stored_event *event)
{
    return span_equal(event->name, span_str(ERASED_NAME)) && event->metadata.len == 0 &&
           event->payload.len == 0 && event->tags.len == 0;
}

/* --- cl_filter.c --- */
/* The filter that travels so; NULL: none. It lives as long as the model. */
const struct filter *model_keep_filter(struct model *model, struct span packed);
void model_release_filters(struct model *model);
const struct filter *model_invent_filter(struct model *model, struct prng *prng);
/* Events that pass of a stream's, or (NO_STREAM) a partition's, with positions from `from` up to
 * before `end`; the log must be known that far. A deleted event may be met with its own name or
 * without, or not at all in its stream: so there are two bounds. A NULL filter passes all. */
struct passing {
    uint64_t least, most;
};
struct passing model_count_passing(const struct model *model, const struct filter *filter,
                                   uint32_t partition, uint32_t stream, uint64_t from,
                                   uint64_t end);

/* Whether the refusal, to the letter, is what a bucket whose partition holds k events must answer.
 */
bool model_claim_holds(const struct model *model, const struct model_claim *claim, uint64_t k);
