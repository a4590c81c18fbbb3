/* Repairs damaged segments, one at a time. A new file is written beside the damaged one, entry by
 * entry: the segment's own entries where they are whole and follow by the chain, and others fetched
 * from another replica. No more than a chunk of it is in memory at a time.
 *
 * All segments but the newest hold committed entries only, and the checkpoint of the next segment
 * tells the last one. Such a segment is replaced, with its index, while the bucket works.
 *
 * The newest one is repaired after a start, before the replica takes entries; then the process ends
 * and its next start finds a whole log. It is done when
 *   - its last idx and term are those that its marks tell: it is what was lost, or else
 *   - it equals the log of the leader of the term (or a later one), up to what that had when asked
 *     by this process: then it has all that was ever acknowledged here.
 *
 * A newest segment that is missing is built from the leader's log. What this replica had voted and
 * acknowledged in it is lost, so the new one gets another disk id: that of another voter. One whose
 * beginning nothing tells waits until the segment before it is whole again.
 *
 * Where neither a segment nor its neighbours tell where it begins or ends, the whole log can't be
 * kept (aside.c). */
#pragma once

#include "bucketd/core/log/log.h"
#include "proto/messages.h"

struct index;
struct repairer;

struct repairer_config {
    struct wal_config wal;
    uint64_t boot;       /* of this process: a tick that echoes it was sent after this start */
    uint64_t hash_seed;  /* of indexes */
    uint64_t timeout_ns; /* without an answer for so long the next replica is asked */
    uint64_t pause_ns;   /* after all were asked in vain, or the disk was full */
    uint64_t bytes_max;  /* A newest segment that grows beyond this is beyond repair. */
};

struct repairer_callbacks {
    void *ctx;
    /* False while other jobs read or write this segment's index files. */
    bool (*may_replace)(void *ctx, uint64_t segment);
    /* Another file stands there, and no index files: whatever was known of the old one's places is
     * wrong. Takes the new one's index. */
    void (*on_replaced)(void *ctx, uint64_t segment, struct index *index);
    /* The other nodes that may hold a copy now; returns how many. */
    uint32_t (*peers)(void *ctx, uint32_t ret_nodes[static ENV_PEERS_MAX]);
    /* Another replica leads. */
    bool (*led_by_another)(void *ctx);
    /* Where this replica leads: another one should. */
    void (*give_way)(void *ctx);
    /* The log can't be mended. May be called again and again. */
    void (*beyond_repair)(void *ctx, const char *why);
};

/* env and wal are borrowed. */
struct repairer *repairer_new(const struct repairer_config *config, struct env *env,
                              struct wal *wal, const struct repairer_callbacks *callbacks);
void repairer_free(struct repairer *repairer);
/* After wal_open. */
void repairer_open(struct repairer *repairer, const struct wal_recovery *recovery);
/* Something in this segment couldn't be read for what it must be. It is looked at; the newest one
 * by a start, for which the process of a follower ends once a minute at most. */
void repairer_note(struct repairer *repairer, uint64_t segment);
void repairer_on_tick(struct repairer *repairer, uint32_t node, const struct msg_tick *tick);
void repairer_on_chunk(struct repairer *repairer, uint32_t node, const struct msg_chunk *chunk);
/* Next steps. Returns the next wanted time; UINT64_MAX: when a job has ended, or something came. */
uint64_t repairer_turn(struct repairer *repairer, uint64_t now);
/* No more steps; what runs comes to its end. */
void repairer_stop(struct repairer *repairer);
/* Nothing tells where the log ended, so the replica doesn't vote, and only a leader repairs it. */
bool repairer_needs_leader(const struct repairer *repairer);
/* A sealed segment is still corrupt, although every other replica was asked for its entries. */
bool repairer_is_stuck(const struct repairer *repairer);
/* Segments that are, or may be, damaged. */
uint64_t repairer_waiting(const struct repairer *repairer);
