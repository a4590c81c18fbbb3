/* Draws the faults and the workload of a seed that has transactions over several partition keys.
 *
 * Some seeds are peaceful: their crashes and other faults are off, so that no recovery hides a
 * deadlock or a stall. Many planted bugs, which are switched on deliberately to test the checks,
 * show only under certain faults or settings. The table `needs` names these, and a run with such a
 * bug is adjusted to them. A "hold" is the lock that a prepared transaction has on a key, and the
 * "neighbour" is the store's second, modelled bucket.
 *
 * A "swarm" is all that a seed of the cluster simulator draws. PICK draws one of its arguments, and
 * chances are in millionths. An allowance is the time that one attempt at a transaction may take,
 * or 0 for the default. The neighbour may be "away", and then takes no request, or "stuck", and
 * then can't end a hold. Tokens are idempotency keys. */
#include "tests/sim/planted/planted.h"
#include "common/placement.h"
#include "tests/sim/cluster/cl_internal.h"

#define PEACEFUL_CHANCE 120000U

enum need {
    NEEDS_PEACE = 1 << 0,     /* a deadlock, or a stall */
    NEEDS_HURRY = 1 << 1,     /* allowances of a few ms */
    NEEDS_LONG_HOLD = 1 << 2, /* long holds in the real bucket */
    NEEDS_STUCK = 1 << 3,     /* the real bucket decides, and is asked about it seconds later */
    NEEDS_LEADERS = 1 << 4,   /* leaders end often */
    NEEDS_ERASURES = 1 << 5,
    NEEDS_TOKENS = 1 << 6,
    NEEDS_GROUPS = 1 << 7,
    NEEDS_READ_ERRORS = 1 << 8,
    NEEDS_NETD_ENDS = 1 << 9,
    NEEDS_SPLIT_SETTLING = 1 << 10, /* a leader ends between a part and the end of its hold */
};

static const unsigned needs[PLANT_COUNT] = {
    [PLANT_ASCENDING] = NEEDS_PEACE,
    [PLANT_ALL_KEYS_AT_ONCE] = NEEDS_PEACE,
    [PLANT_HOLD_COMMIT_KEY] = NEEDS_PEACE,
    [PLANT_LEAVE_FRAME] = NEEDS_PEACE,
    [PLANT_WAITS_BLOCKS_CLOSE] = NEEDS_PEACE | NEEDS_LONG_HOLD,
    [PLANT_HOLD_LOGGED] = NEEDS_LEADERS | NEEDS_LONG_HOLD,
    [PLANT_OWN_HOLD] = NEEDS_LEADERS,
    [PLANT_DUPLICATES_FIRST] = NEEDS_LEADERS | NEEDS_HURRY,
    [PLANT_DEADLINE] = NEEDS_HURRY,
    [PLANT_LATE_NEVER_WAITS] = NEEDS_HURRY,
    [PLANT_SKIP_STORED] = NEEDS_LEADERS | NEEDS_SPLIT_SETTLING,
    [PLANT_SETTLED_LAST] = NEEDS_LEADERS,
    [PLANT_PROMISE_FIRST] = NEEDS_HURRY,
    [PLANT_PROMISE_DURABLE] = NEEDS_HURRY,
    [PLANT_SAME_TRANSACTION] = NEEDS_HURRY | NEEDS_TOKENS,
    [PLANT_UNREADABLE_IS_UNKNOWN] = NEEDS_STUCK | NEEDS_READ_ERRORS,
    [PLANT_ASK_IF_MAYBE] = NEEDS_LEADERS | NEEDS_READ_ERRORS,
    [PLANT_TOKEN_FIRST] = NEEDS_TOKENS,
    [PLANT_OVERDUE] = NEEDS_NETD_ENDS,
    [PLANT_HOLD_ACKS] = NEEDS_GROUPS | NEEDS_LONG_HOLD,
    [PLANT_CUT_PREPARE_HOLDS] = NEEDS_LEADERS,
    [PLANT_HOLDS_LOST_AT_ROLL] = NEEDS_LEADERS | NEEDS_LONG_HOLD,
    [PLANT_DELETION_PASSES_HOLD] = NEEDS_ERASURES,
    [PLANT_SETTLED_PREPARE_KEPT] = NEEDS_ERASURES,
    [PLANT_OPEN_PREPARE_EMPTIED] = NEEDS_ERASURES | NEEDS_LONG_HOLD | NEEDS_LEADERS,
    [PLANT_EMPTIED_AS_ABORT] = NEEDS_ERASURES | NEEDS_STUCK,
};

static void suit_workload(struct cl_swarm *swarm, unsigned need);

void cl_swarm_prepare_transactions(struct cl_swarm *swarm, const struct cl_options *options,
                                   struct prng *prng)
{
    const unsigned need = needs[options->plant];
    bool *faults = swarm->faults;
    /* The classes below CL_DELETE are the faults, and most from there on are workloads. */
    swarm->peaceful = prng_chance(prng, PEACEFUL_CHANCE);
    if (options->plant != PLANT_NONE)
        swarm->peaceful = (need & NEEDS_PEACE) != 0;
    for (unsigned i = 0; i < CL_DELETE; i++)
        swarm->peaceful &= !options->with[i];
    swarm->peaceful &= !options->with[CL_ZONES];
    for (unsigned i = 0; i < CL_DELETE && swarm->peaceful; i++)
        faults[i] = faults[CL_ZONES] = false;
    faults[CL_ORDER] = true;
    faults[CL_DELETE] |= (need & NEEDS_ERASURES) != 0;
    faults[CL_NETD] |= (need & NEEDS_NETD_ENDS) != 0;
    if ((need & NEEDS_LEADERS) != 0)
        faults[CL_KILL] = faults[CL_POWER] = faults[CL_LINK] = faults[CL_CUT] = true;
    if ((need & NEEDS_SPLIT_SETTLING) != 0) { /* a segment's end parts their commits */
        swarm->config.segment_bytes = 4 << 10;
        swarm->config.event_bytes_max = 1500;
        swarm->config.transaction_bytes_max = 2000;
        swarm->config.index_cache_bytes = 1 << 20;
        swarm->crashes_max = 40;
        swarm->crash_ops_mean = 60;
        swarm->transfer_mean_ns = 100 * MS;
        faults[CL_TRANSFER] = true;
        swarm->restart_ns_max = 50 * MS;
    }
    if ((need & NEEDS_READ_ERRORS) != 0) {
        faults[CL_READ_ERROR] = swarm->failing_disks = true;
        swarm->disk.read_error = swarm->disk_slow.read_error = 30000;
        swarm->config.cache_bytes = 0;
    }
    if ((need & (NEEDS_LONG_HOLD | NEEDS_STUCK | NEEDS_SPLIT_SETTLING)) != 0 && !faults[CL_GONE]) {
        struct bucket_config *config = &swarm->config;
        /* The last key decides a transaction, and keys are ordered by bucket. So the real bucket
         * tends to decide as bucket 1, and to hold locks as bucket 0. */
        config->bucket = (need & NEEDS_STUCK) != 0;
        (void)placement_replicas(config->bucket, swarm->nodes, config->replica_count,
                                 config->replicas);
    }
    if (options->plant != PLANT_NONE)
        swarm->ops = min_u64(swarm->ops, 500);
}

void cl_swarm_draw_transactions(struct cl_swarm *swarm, int plant, struct prng *prng)
{
    struct cl_workload *workload = &swarm->workload;
    struct cl_cross_workload *cross = &workload->cross;
    cross->chance = PICK(prng, 100000, 500000, 1000000);
    cross->window = (uint32_t)PICK(prng, 1, 3, 8);
    cross->neighbour_chance = PICK(prng, 0, 200000, 400000, 400000);
    cross->watch_chance = PICK(prng, 0, 200000, 500000);
    cross->allowance_ms = PICK(prng, 0, 0, 1, 3, 20, 3000);
    cross->stuck_chance = PICK(prng, 0, 0, 20000, 100000);
    cross->away_chance = PICK(prng, 0, 0, 3000, 30000);
    /* One failed condition refuses all parts, so most seeds have fewer of them. */
    if (prng_chance(prng, 600000) || plant != PLANT_NONE) {
        workload->exact_chance /= 8;
        workload->invalid_chance /= 8;
    }
    if (swarm->peaceful) {
        workload->alone_chance = cross->stuck_chance = cross->allowance_ms = 0;
        workload->patience_ns = max_u64(workload->patience_ns, 5 * SECOND);
        cross->away_chance = plant == PLANT_NONE ? cross->away_chance : 0;
    }
    suit_workload(swarm, needs[plant]);
}

static void suit_workload(struct cl_swarm *swarm, unsigned need)
{
    struct cl_workload *workload = &swarm->workload;
    struct cl_cross_workload *cross = &workload->cross;
    if ((need & NEEDS_HURRY) != 0)
        cross->allowance_ms = 1;
    if ((need & NEEDS_LONG_HOLD) != 0) {
        cross->neighbour_chance = 400000;
        cross->away_chance = 100000;
    }
    if ((need & NEEDS_STUCK) != 0) {
        cross->neighbour_chance = 400000;
        cross->stuck_chance = 300000;
    }
    if ((need & NEEDS_ERASURES) != 0) {
        workload->delete_chance = 300000;
        workload->erase_chance = 1000000;
        swarm->config.erase_within_ns = 200 * MS;
    }
    if ((need & NEEDS_SPLIT_SETTLING) != 0) {
        cross->chance = 1000000;
        cross->neighbour_chance = 400000;
        cross->allowance_ms = cross->stuck_chance = cross->away_chance = 0;
    }
    if ((need & NEEDS_TOKENS) != 0)
        workload->repeat_chance = workload->copy_chance = 300000;
    if ((need & NEEDS_GROUPS) != 0) {
        workload->groups = true;
        cross->window = 1;
    }
}
