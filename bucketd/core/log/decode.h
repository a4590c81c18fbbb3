/* Checksums, chains and entries: pure functions on the log's bytes. log.h has those that the rest
 * of the core calls (wal_decode_event and others). */
#pragma once

#include "bucketd/core/log/log.h"
#include "common/assert.h"
#include "common/partition_map.h"

/* No idx, term or count of a real log is larger. Marks have room for a little more. */
#define WAL_NUMBER_MAX ((1ull << 47) - 1)

/* The state of the log at one place. Batches and checkpoints tell it. */
struct wal_state {
    uint64_t term, voted_for;
    uint64_t last_idx, last_term, last_chain;
    uint64_t batch_no;  /* of the last batch */
    uint64_t events;    /* stored in the bucket up to here */
    uint64_t *next_seq; /* by slot */
    struct wal_stamps stamps;
};

static inline struct wal_point wal_state_point(const struct wal_state *state)
{
    return (struct wal_point){state->last_idx, state->last_term, state->last_chain};
}

static inline void wal_state_set_point(struct wal_state *state, const struct wal_point *point)
{
    state->last_idx = point->idx;
    state->last_term = point->term;
    state->last_chain = point->chain;
}

static inline bool wal_point_equal(const struct wal_point *a, const struct wal_point *b)
{
    return a->idx == b->idx && a->term == b->term && a->chain == b->chain;
}

/* What an entry without events does to the stamps. */
static inline void wal_stamps_move(struct wal_stamps *stamps, const struct entry_head *head)
{
    switch (head->kind) {
    case ENTRY_BOUND:
    case ENTRY_PREPARE:
        stamps->reached = max_u64(stamps->reached, POSITION_OLD_END);
        stamps->open_prepares += head->kind == ENTRY_PREPARE;
        break;
    case ENTRY_SETTLED:
        stamps->open_prepares -= stamps->open_prepares > 0;
        break;
    case ENTRY_STEP:
        stamps->step = head->step;
        break;
    case ENTRY_TX:
    case ENTRY_NOOP:
    case ENTRY_CONFIG:
    case ENTRY_GROUP:
        break;
    }
}

/* Moves the state behind this entry. position: as in struct wal_record. */
static inline void wal_state_move(struct wal_state *state, const struct entry_head *head,
                                  uint64_t position, uint32_t bucket_count)
{
    struct wal_stamps *stamps = &state->stamps;
    if (head->kind == ENTRY_TX) {
        state->next_seq[slot_of(head->partition, bucket_count)] = head->first_seq + head->count;
        stamps->reached = max_u64(stamps->reached, position);
    } else {
        wal_stamps_move(stamps, head);
    }
    stamps->high = max_u64(stamps->high, position);
    state->last_idx = head->idx;
    state->last_term = head->term;
    state->last_chain = head->chain;
    state->events += head->count;
}

/* --- checksums --- */

/* CRC state over the part of the salt that is the same in a whole segment. */
uint32_t wal_salt_base(const struct format_salt *salt);
/* CRC of bytes that lie at `where`. */
uint32_t wal_crc(uint32_t base, uint64_t where, const void *bytes, size_t len);
/* CRC of a struct at `where` whose 4-byte crc field at crc_at counts as zeros. */
uint32_t wal_crc_struct(uint32_t base, uint64_t where, const void *bytes, size_t len,
                        size_t crc_at);

/* --- records --- */

/* Reads the record or the transaction that the bytes begin with; they may be longer. CRCs aren't
 * checked. *point: the last entry before it, and the last one behind it afterwards. Returns what is
 * wrong, NULL: nothing. */
[[nodiscard]] const char *wal_record_read(struct span bytes, struct wal_point *point,
                            struct wal_record *ret);
/* The CRC of a record of this length. */
uint32_t wal_record_crc(uint32_t base, uint64_t where, const uint8_t *record, uint64_t len);
/* The chain behind a record of an entry of this term. */
uint64_t wal_chain(uint64_t chain, uint64_t term, const uint8_t *record, uint64_t len);

/* --- entries --- */

/* Whose entries they are. */
struct wal_group_id {
    struct uuid cluster_id;
    uint32_t bucket, bucket_count, partition_count;
};

/* Reads a CONFIG entry's record. ERR_CORRUPT: it isn't one, or is of another bucket. */
enum err wal_config_parse(struct span record, const struct wal_group_id *group,
                          struct wal_voters *ret_voters);
/* Checks that this entry, as it travels, is whole, the next one after this state, and chained to
 * it. first_seq isn't checked. *ret_voters: of a CONFIG. ERR_CORRUPT. */
enum err wal_entry_follows(const struct wal_group_id *group, const struct wal_state *state,
                           struct span entry, struct wal_record *ret_record,
                           struct wal_voters *ret_voters);
