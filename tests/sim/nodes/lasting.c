/* Injects one lasting fault or overload into the simulator of whole nodes, and checks that the
 * cluster copes while it lasts. Probes, the clients of roles.c that append and read in turn, must
 * make progress whenever `judged_since_ns` is set, except where `queued_reads` or `queued_appends`
 * lets a node's probe wait. A crowd is a set of clients that count what they complete.
 *
 * - With a hung or slow disk, the crowd keeps 70% of its rate, and leadership doesn't flap.
 * - A leader whose reads hang gives up its leadership.
 * - The status names a bad disk or link.
 * - A corrupt leader gives clients no read error.
 * - Under overload, 10 or 100 times the clients that saturate the cluster keep 80% of their
 *   rate.
 *
 * A bucket is a Raft group, and each node has an item in `replicas` for each, also where it isn't
 * placed. world_pass lets virtual time pass. A crowd's patience is how long its clients wait for a
 * reply. Orders are the streams that crowds load, and `$all` is all events in one order. */
#include <stdio.h>

#include "bucketd/core/stalls.h"
#include "tests/sim/nodes/roles.h"

/* The times for the cluster to adapt to a fault, and for each measurement. */
#define ADAPT_NS   (5 * SECOND)
#define MEASURE_NS (8 * SECOND)
#define BRIEF_NS   (2 * SECOND)
/* Clients that give up must have done so once, and a queue may be as long as their patience. */
#define ADAPT_TO_LOAD_NS (10 * SECOND)
#define SLOW_BYTES_PER_S 1250000U
#define SLOW_SYNC_NS     (20 * MS)
#define COLD_READ_NS     (20 * MS)
#define LONG_PATIENCE_NS (60 * SECOND)
#define ALL_NODES        UINT32_MAX
#define TRIES_MAX        3U
#define STEADY_CLIENTS   5U
#define FLIP_STEP_BYTES  (16U << 10)
/* A bucket may have two terms with a leader: the one before the fault, and the one after the
 * handover. A third is allowed only at a node that has had neither: that may be the preferred
 * leader, whose probation after an earlier fault ends. */
#define TERMS_MAX 2U
/* A replica may take twice as long to catch up as an overload lasts. Its link is as fast as the one
 * that has carried those appends to the quorum, and half of what it gets may be sent again. */
#define CATCH_UP_NS_MAX (2 * (BRIEF_NS + ADAPT_TO_LOAD_NS + (2 * MEASURE_NS)))

struct terms {
    uint64_t last[BUCKETS_MAX], count[BUCKETS_MAX];
    uint64_t leaders[BUCKETS_MAX]; /* a bit for each node that has led */
};

static void break_disk(struct world *world, enum fault_class fault, uint32_t node);
static void cut_link(struct world *world, uint32_t node);
static void hang_reads(struct world *world);
static void lower_mtu(struct world *world);
static void corrupt_leader(struct world *world);
static uint32_t narrow_links_to_one(struct world *world, uint32_t node);
static void narrow_all_links(struct world *world);
static void slow_down_syncs(struct world *world);
static void chill_disks(struct world *world, uint32_t node);
static void overload(struct world *world, enum crowd_kind kind, uint32_t node, uint32_t few);
static void move_large_event(struct world *world, uint32_t node);
static void recover(struct world *world);
static void await_catch_up(struct world *world);
static uint64_t last_idx_of(const struct replica *replica);
static uint64_t measure(struct world *world, uint64_t ns);
static uint64_t sum_terms(const struct world *world);
static void watch_terms(struct world *world, struct terms *terms, uint64_t ns);
static void expect_status(struct world *world, uint32_t node, const char *first,
                          const char *second);

void lasting_run(struct world *world, enum fault_class fault)
{
    const uint32_t node = (uint32_t)prng_below(&world->prng, world->node_count);
    trace_line(&world->trace, "fault: lasting %s at n%u", fault_names[fault], node);
    world->judged_since_ns = world->sched.now_ns;
    world->crowd_patience_ns = LONG_PATIENCE_NS;
    if (fault == FAULT_HUNG_DISK || fault == FAULT_SLOW_DISK) {
        break_disk(world, fault, node);
    } else if (fault == FAULT_CUT_LINK) {
        cut_link(world, node);
    } else if (fault == FAULT_HUNG_READS) {
        hang_reads(world);
    } else if (fault == FAULT_SMALL_MTU) {
        lower_mtu(world);
    } else if (fault == FAULT_CORRUPT) {
        corrupt_leader(world);
    } else if (fault == FAULT_SLOW_LINK || fault == FAULT_ALL_PAGES) {
        overload(world, fault == FAULT_SLOW_LINK ? CROWD_FAR_LOADS : CROWD_ALL,
                 narrow_links_to_one(world, node), 8);
    } else if (fault == FAULT_HOT_KEY) {
        slow_down_syncs(world);
        overload(world, CROWD_KEYS, node, 8);
    } else if (fault == FAULT_MANY_APPENDS || fault == FAULT_BUSY_GROUP) {
        narrow_all_links(world);
        overload(world, fault == FAULT_MANY_APPENDS ? CROWD_APPENDS : CROWD_GROUP, node, 10);
    } else if (fault == FAULT_COLD_LOADS) {
        chill_disks(world, node);
        overload(world, CROWD_OLD_LOADS, node, 8);
    } else {
        narrow_all_links(world);
        move_large_event(world, node);
    }
    world->judged_since_ns = 0;
    world->is_overloaded = false;
}

static void break_disk(struct world *world, enum fault_class fault, uint32_t node)
{
    char name[sizeof "node 4294967295"];
    while (!world->machines[node].replicas[0].is_placed)
        node = (node + 1) % world->node_count;
    crowd_grow(world, CROWD_STEADY, node, STEADY_CLIENTS);
    const uint64_t before = measure(world, BRIEF_NS);
    faults_break_disk(world, fault, node, ADAPT_NS + MEASURE_NS);
    struct terms terms = {0};
    watch_terms(world, &terms, ADAPT_NS);
    const uint64_t work = world->crowd_work;
    watch_terms(world, &terms, MEASURE_NS);
    const uint64_t after = (world->crowd_work - work) * SECOND / MEASURE_NS;
    crowd_disperse(world);
    if (after < before * 7 / 10)
        trace_fail(&world->trace, "%lu appends a second have become %lu", before, after);
    snprintf(name, sizeof name, "node %u", node);
    expect_status(world, (node + 1) % world->node_count, name, "disk");
}

static void cut_link(struct world *world, uint32_t node)
{
    faults_cut_link(world, node);
    world_pass(world, ADAPT_NS + MEASURE_NS);
    for (uint32_t i = 0; i < world->node_count; i++)
        expect_status(world, i, "the link between", "is down");
}

static uint32_t leader_of_first_bucket(const struct world *world)
{
    uint32_t node = 0;
    while (node + 1 < world->node_count &&
           world->machines[node].replicas[0].report.last.role != VIEW_LEADER)
        node++;
    return node;
}

/* Lets time pass in which probes needn't make progress, so that the cluster can detect a fault. */
static void pass_unjudged(struct world *world, uint64_t ns)
{
    world->judged_since_ns = 0;
    world_pass(world, ns);
    world->judged_since_ns = world->sched.now_ns;
}

/* Hangs the disk reads of a leader's node. Appends go on, but consumer groups get nothing. Each
 * bucket must find that out from its own reads, and give up its leadership within MEASURE_NS of the
 * first that hangs. It waits at least READ_SLOW_MS_MIN for one, and meanwhile the probes are
 * excused. */
static void hang_reads(struct world *world)
{
    char name[sizeof "node 4294967295"];
    const uint32_t node = leader_of_first_bucket(world);
    const struct replica *replicas = world->machines[node].replicas;
    const uint64_t step_ns = 100 * MS, hang_ns = BRIEF_NS + (2 * MEASURE_NS);
    uint64_t before[BUCKETS_MAX] = {0}, hung_ns[BUCKETS_MAX] = {0};
    snprintf(name, sizeof name, "node %u", node);
    for (uint32_t i = 0; i < world->bucket_count; i++)
        before[i] = replicas[i].process.counters.hung_reads;
    faults_break_disk(world, FAULT_HUNG_READS, node, hang_ns);
    for (uint64_t ns = 0; ns < hang_ns; ns += step_ns) {
        for (uint32_t i = 0; i < world->bucket_count; i++) {
            if (replicas[i].process.counters.hung_reads == before[i])
                continue;
            hung_ns[i] += step_ns;
            const bool leads = replicas[i].report.last.role == VIEW_LEADER;
            if (leads && hung_ns[i] <= READ_SLOW_MS_MIN * MS)
                world->judged_since_ns = world->sched.now_ns;
            if (hung_ns[i] < MEASURE_NS)
                continue;
            if (leads)
                trace_fail(&world->trace, "n%u leads bucket %u although its reads hang", node, i);
            expect_status(world, (node + 1) % world->node_count, name, "disk");
        }
        world_pass(world, step_ns);
    }
}

/* Lets the link from a leader to a follower lose large frames. The detour through a third node must
 * stay, although each new connection works. */
static void lower_mtu(struct world *world)
{
    const uint32_t from = leader_of_first_bucket(world);
    uint32_t to = 0;
    while (to == from || !world->machines[to].replicas[0].is_placed)
        to++;
    faults_lower_mtu(world, from, to);
    crowd_grow(world, CROWD_APPENDS, from, 1);
    pass_unjudged(world, MEASURE_NS);
    crowd_disperse(world);
    for (uint64_t ns = 0; ns < MEASURE_NS; ns += 100 * MS) {
        for (uint32_t i = 0; i < world->node_count; i++)
            expect_status(world, i, "the link between", "is down");
        world_pass(world, 100 * MS);
    }
}

static void read_backlogs(struct actor *actor)
{
    for (uint32_t stream = 0; stream < ORACLE_ORDERS; stream++) {
        actor_ask(actor, "XGROUP CREATE %s late 0 MKSTREAM", name_of(actor, stream));
        actor_ask(actor, "XREADGROUP GROUP late c STREAMS %s >", name_of(actor, stream));
    }
}

static struct span peek_segment(struct sim_disk *disk, uint64_t segment, char *path, size_t size)
{
    snprintf(path, size, "segments/%010lu/data.evts", segment);
    return sim_disk_peek(disk, path);
}

/* Flips bits in the older segments of a leader, and has new consumer groups read them. Only the
 * leader serves groups, and a client that gets READERR fails the run. */
static void corrupt_leader(struct world *world)
{
    crowd_fill(world, 0);
    world_pass(world, BRIEF_NS);
    const uint32_t node = leader_of_first_bucket(world);
    struct sim_disk *disk = world->machines[node].replicas[0].process.disk;
    char path[64];
    /* The last two may be the active one, and the one that is prepared to follow it. */
    for (uint64_t i = 0; peek_segment(disk, i + 2, path, sizeof path).ptr != NULL; i++) {
        const size_t len = peek_segment(disk, i, path, sizeof path).len;
        for (size_t at = FLIP_STEP_BYTES; at + FLIP_STEP_BYTES < len; at += FLIP_STEP_BYTES)
            sim_disk_flip(disk, path, at, 1);
    }
    actor_begin(world, read_backlogs, (node + 1) % world->node_count);
    world_pass(world, ADAPT_NS + MEASURE_NS);
}

/* Slows the links to this node, or to the next one that must read some orders elsewhere. Returns
 * that node. */
static uint32_t narrow_links_to_one(struct world *world, uint32_t node)
{
    for (uint32_t stream = 0; !crowd_is_far(world, node, stream % ORACLE_ORDERS); stream++)
        node = (node + (stream % ORACLE_ORDERS == ORACLE_ORDERS - 1)) % world->node_count;
    crowd_fill(world, node);
    world_pass(world, BRIEF_NS);
    for (uint32_t other = 0; other < world->node_count; other++)
        world->paths[other][node].bytes_per_s = SLOW_BYTES_PER_S;
    world->queued_reads = 1U << node;
    return node;
}

static void narrow_all_links(struct world *world)
{
    for (uint32_t from = 0; from < world->node_count; from++) {
        for (uint32_t to = 0; to < world->node_count; to++)
            world->paths[from][to].bytes_per_s = SLOW_BYTES_PER_S;
    }
    world->queued_reads = world->queued_appends = ALL_NODES;
}

/* Slows all cold reads, as if the store were far larger than the memory. */
static void chill_disks(struct world *world, uint32_t node)
{
    crowd_fill(world, node);
    world_pass(world, BRIEF_NS);
    for (uint32_t i = 0; i < world->node_count * world->bucket_count; i++) {
        struct machine *machine = &world->machines[i / world->bucket_count];
        machine->replicas[i % world->bucket_count].process.faults.cold_read_ns = COLD_READ_NS;
    }
    world->queued_reads = ALL_NODES;
}

static void slow_down_syncs(struct world *world)
{
    for (uint32_t node = 0; node < world->node_count; node++) {
        for (uint32_t i = 0; i < world->bucket_count; i++) {
            struct node_faults *disk = &world->machines[node].replicas[i].process.faults;
            disk->sync_ns_min = disk->sync_ns_max = SLOW_SYNC_NS;
        }
    }
}

/* Compares the rate of `few` clients, which saturate the bottleneck, with that of many. Probes may
 * wait in the same queues. A bucket that goes back to its preferred leader uses other links from
 * then on, so the comparison is made again. */
static void overload(struct world *world, enum crowd_kind kind, uint32_t node, uint32_t few)
{
    const uint32_t many = few * (uint32_t)PICK(&world->prng, 10, 100);
    const uint32_t queued_reads = world->queued_reads, queued_appends = world->queued_appends;
    uint64_t peak = 0, rate = 0, terms = 0;
    world->crowd_patience_ns = PICK(&world->prng, 3 * SECOND, LONG_PATIENCE_NS);
    world->is_overloaded = queued_reads != 0;
    for (unsigned tries = 0;
         tries == 0 || (tries < TRIES_MAX && rate < peak * 8 / 10 && sum_terms(world) != terms);
         tries++) {
        world->queued_reads = queued_reads;
        world->queued_appends = queued_appends;
        terms = sum_terms(world);
        crowd_grow(world, kind, node, few);
        world_pass(world, BRIEF_NS);
        peak = measure(world, MEASURE_NS);
        crowd_grow(world, kind, node, many - few);
        world_pass(world, ADAPT_TO_LOAD_NS);
        rate = measure(world, MEASURE_NS);
        trace_line(&world->trace, "%u clients: %lu a second; %u: %lu", few, peak, many, rate);
        recover(world);
    }
    if (rate < peak * 8 / 10)
        trace_fail(&world->trace,
                   "%u clients complete %lu a second, and %u that wait %lu s only %lu", few, peak,
                   many, world->crowd_patience_ns / SECOND, rate);
}

static void move_large_event(struct world *world, uint32_t node)
{
    const uint64_t before = world->crowd_work;
    crowd_grow(world, CROWD_LARGE_EVENT, node, 1);
    while (world->crowd_work == before && !world->trace.failed)
        world_pass(world, SECOND);
    world->crowd.len = 0;
    world->queued_reads = world->queued_appends = 0;
}

/* The load ends, its cause stays, and all probes must get on again. */
static void recover(struct world *world)
{
    crowd_disperse(world);
    world->queued_reads = world->queued_appends = 0;
    world->judged_since_ns = world->sched.now_ns;
    if (world->crowd_kind == CROWD_APPENDS)
        await_catch_up(world);
    world_pass(world, ADAPT_NS + BRIEF_NS);
}

/* A lagging replica saturates its link, so probes are patient until it has caught up. That is when
 * each replica has all that any other one had a moment ago. */
static void await_catch_up(struct world *world)
{
    const uint64_t began_ns = world->sched.now_ns;
    uint64_t longest[BUCKETS_MAX] = {0};
    world->is_catching_up = true;
    while (world->is_catching_up && !world->trace.failed) {
        if (world->sched.now_ns - began_ns > CATCH_UP_NS_MAX)
            trace_fail(&world->trace, "a replica doesn't catch up after the overload");
        for (uint32_t node = 0; node < world->node_count; node++) {
            for (uint32_t i = 0; i < world->bucket_count; i++)
                longest[i] = max_u64(longest[i], last_idx_of(&world->machines[node].replicas[i]));
        }
        world_pass(world, 100 * MS);
        world->is_catching_up = false;
        for (uint32_t i = 0; i < world->node_count * world->bucket_count; i++) {
            const uint32_t bucket = i % world->bucket_count;
            const struct replica *replica =
                &world->machines[i / world->bucket_count].replicas[bucket];
            world->is_catching_up |= replica->is_placed && last_idx_of(replica) < longest[bucket];
        }
    }
    trace_line(&world->trace, "replicas have caught up after %lu ms",
               (world->sched.now_ns - began_ns) / MS);
}

static uint64_t last_idx_of(const struct replica *replica)
{
    struct replica_state state = {0};
    if (replica->process.bucket != NULL)
        bucket_get_replica_state(replica->process.bucket, &state);
    return state.last_idx;
}

/* Lets this time pass, and returns what the crowd has completed per second. */
static uint64_t measure(struct world *world, uint64_t ns)
{
    const uint64_t before = world->crowd_work;
    world_pass(world, ns);
    return (world->crowd_work - before) * SECOND / ns;
}

static uint64_t sum_terms(const struct world *world)
{
    uint64_t sum = 0;
    for (uint32_t node = 0; node < world->node_count; node++) {
        for (uint32_t bucket = 0; bucket < world->bucket_count; bucket++)
            sum += world->machines[node].replicas[bucket].report.last.term;
    }
    return sum;
}

static void watch_terms(struct world *world, struct terms *terms, uint64_t ns)
{
    for (uint64_t passed_ns = 0; passed_ns < ns; passed_ns += 10 * MS) {
        for (uint32_t i = 0; i < world->node_count * world->bucket_count; i++) {
            const uint32_t bucket = i % world->bucket_count;
            const struct msg_replica_state *state =
                &world->machines[i / world->bucket_count].replicas[bucket].report.last;
            if (state->role != VIEW_LEADER || state->term <= terms->last[bucket])
                continue;
            const uint64_t bit = UINT64_C(1) << (i / world->bucket_count);
            const bool is_new_leader = (terms->leaders[bucket] & bit) == 0;
            terms->last[bucket] = state->term;
            terms->leaders[bucket] |= bit;
            if (++terms->count[bucket] > TERMS_MAX + is_new_leader)
                trace_fail(&world->trace, "the leadership of bucket %u flaps", bucket);
        }
        world_pass(world, 10 * MS);
    }
}

static bool mentions(struct span text, const char *words)
{
    return memmem(text.ptr, text.len, words, strlen(words)) != NULL;
}

/* Fails the run unless one problem or note in the node's status has both strings. */
static void expect_status(struct world *world, uint32_t node, const char *first, const char *second)
{
    struct msg_report_reply report;
    struct rec_report_problem line;
    cluster_get_report(world->machines[node].process->netd.services.cluster, &report);
    while (rec_next_report_problem(&report.problems, &line) == ERR_OK ||
           rec_next_report_problem(&report.notes, &line) == ERR_OK) {
        if (mentions(line.text, first) && mentions(line.text, second))
            return;
    }
    trace_fail(&world->trace, "the status of n%u doesn't say \"%s ... %s\"", node, first, second);
}
