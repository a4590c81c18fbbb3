/* The two log entries of a two-phase commit, which a transaction over several partition keys needs.
 * Only prepare.c knows their bytes:
 *
 *   ENTRY_PREPARE  term | emptied u8 | position u64 | transaction id | commit event's id |
 *                  deadline u64 | allowance | events in all |
 *                  length, keys | length, acks      or, where it is emptied,      chain u64
 *   ENTRY_SETTLED  term | transaction id | committed u8 | changes of consumer groups
 *
 * A prepare is open from its entry to the ENTRY_SETTLED with its transaction id. From then on its
 * content is dead, and compaction may empty it: the record then stores the value that the log's
 * hash chain had after it. */
#pragma once

#include "bucketd/core/log/log.h"

struct prepare {
    /* The transaction is committed if the event with the id `commit_event` is stored. */
    struct uuid transaction_id, commit_event;
    uint64_t position; /* the prepare's place in the global order; POSITION_FLOOR to POSITION_MAX */
    uint64_t deadline; /* the highest position at which the commit event may be stored */
    struct span keys;  /* prepared_key (proto/messages_transactions.def), as netd sent them */
    struct span acks;  /* group_acks records: acknowledgements for consumer groups */
    /* A prepare that is open for longer than `allowance_ms` is overdue. `events_in_all` counts the
     * transaction's events in all buckets. */
    uint32_t allowance_ms, events_in_all;
    bool emptied; /* Compaction has removed `keys` and `acks`. Ignored when encoding. */
};

struct settled {
    struct uuid transaction_id;
    bool committed;
    struct span changes; /* changes of consumer groups; wal_entry_changes returns them too */
};

/* The most bytes that a prepare takes without its keys and acks, for wal_fits. */
#define WAL_PREPARE_BYTES_BOUND 112U
static inline uint64_t prepare_bound(const struct prepare *prepare)
{
    return WAL_PREPARE_BYTES_BOUND + prepare->keys.len + prepare->acks.len;
}
/* Returns the most bytes that settling this prepare adds to the log: its events, its settled entry,
 * and the batches that they are in. */
uint64_t prepare_settle_bound(const struct prepare *prepare);

/* The most bytes that a settled entry takes without its changes. */
#define WAL_SETTLED_BOUND (WAL_GROUP_BOUND + sizeof(struct uuid) + 1U)

/* Call these after wal_fits. They return the entry's index. *ret_entry is valid until the next
 * append. */
uint64_t wal_append_prepare(struct wal *wal, const struct prepare *prepare,
                            struct wal_entry *ret_entry);
uint64_t wal_append_settled(struct wal *wal, const struct settled *settled,
                            struct wal_entry *ret_entry);

/* Both append an entry's body (the bytes after its term), for batch_add_short or
 * rewrite_add_short. */
void prepare_write_body(struct buf *out, const struct prepare *prepare);
void settled_write_body(struct buf *out, const struct settled *settled);
/* Appends the whole record of an emptied prepare, with a CRC of 0. `chain` is the log's hash chain
 * after the prepare. */
void prepare_write_emptied(struct buf *out, const struct prepare *prepare, uint64_t term,
                           uint64_t chain);

/* `record` must be exactly one record, such as wal_entry.bytes, and the spans are views into it.
 * Its CRC isn't checked. Both return false if it is of another kind, or malformed. ret_chain may be
 * NULL, and gets 0 unless the prepare is emptied. */
[[nodiscard]] bool prepare_read(struct span record, struct prepare *ret_prepare,
                                uint64_t *ret_chain);
[[nodiscard]] bool settled_read(struct span record, struct settled *ret_settled);
