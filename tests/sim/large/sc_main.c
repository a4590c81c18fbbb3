/* tests/sim/scale: a run's phases and its figures. */
#include <getopt.h>
#include <malloc.h>
#include <stdio.h>
#include <stdlib.h>

#include "tests/sim/large/sc.h"

#define STEP          (100 * MS)
#define START_NS_MAX  (60 * SECOND)
#define HOME_NS_MAX   (180 * SECOND)
#define ANSWER_NS_MAX (30 * SECOND)
#define DOWN_NS       (4 * SECOND)
/* While nodes are killed: what is measured is a probe of each bucket, beside some load. */
#define KILL_RATE_MAX 500u
/* Half of the failovers take at most the time to notice the loss, and so many ticks more. A killed
 * node is noticed after KILL_NOTICED_MS. A silent one is replaced after the election's timeout, but
 * a router sends an append again only after RESENT_MS. */
#define KILL_NOTICED_MS 300u
#define RESENT_MS       1500u
#define FAILOVER_TICKS  5u
#define TICK_MS_MIN     100u /* netd's own steps are no shorter */
/* Where nothing fails. A follower that has no room for what it could take makes a leader wait for
 * a quarter of the election's timeout. */
#define LATENCY_NS_MAX (100 * MS)
/* With 3 replicas and the usual times it is 5.5. */
#define IDLE_TICKS_MAX 8u /* of a replica in a second, on an average */
/* With a live reader of all events. A bound that a reader asks for may cost a sync. A busy bucket
 * needs none: it renews its bound halfway, in the sync of an append. */
#define BOUNDS_PER_S_MAX    5u /* in a bucket */
#define RENEWALS_PER_S_MAX  8u
#define BUSY_APPENDS_PER_S  200u
#define DELIVERY_P99_NS_MAX (150 * MS)

static const char usage[] =
    "usage: scale [--nodes N] [--buckets N] [--partitions N] [--rf N] [--seed S]\n"
    "             [--seconds N] [--rate N] [--kills N] [--power-cuts N] [--tick-ms N]\n"
    "             [--election-ms N] [--payload BYTES]\n"
    "The whole cluster in the simulator: what it costs idle and at --rate appends/s, for\n"
    "--seconds of virtual time each, also with a live reader of all events in their order,\n"
    "and how long writes stand still when a node is killed or loses power.\n";

static void parse(int argc, char **argv, struct sc_options *options);
static void run(struct scale *scale, uint64_t ns);
static void require(struct scale *scale, bool ok, const char *what);
static _Noreturn void fail(const char *what);

/* --- figures of nodes --- */

static int compare_u64(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;
    return x < y ? -1 : x > y;
}

static void print_spread(const char *name, uint64_t *values, uint32_t count, double scale)
{
    double sum = 0;
    for (uint32_t i = 0; i < count; i++)
        sum += (double)values[i];
    qsort(values, count, sizeof *values, compare_u64);
    printf("  %-34s %10.1f %10.1f %10.1f %10.1f\n", name, (double)values[0] / scale,
           (double)values[count / 2] / scale, (double)values[count - 1] / scale,
           sum / count / scale);
}

static void print_head(const char *name)
{
    printf("%-36s %10s %10s %10s %10s\n", name, "min", "median", "max", "mean");
}

#define PRINT_TRAFFIC(scale, before, name, field)                                                  \
    do {                                                                                           \
        uint64_t values[MACHINES_MAX];                                                             \
        for (uint32_t i_ = 0; i_ < (scale)->options.nodes; i_++)                                   \
            values[i_] = scale_traffic(scale, i_).field - (before)[i_].field;                      \
        print_spread(name, values, (scale)->options.nodes, (double)(scale)->options.seconds);      \
    } while (0)

/* Ticks come further apart where nothing happens. */
static void check_idle(struct scale *scale, const struct sc_traffic *before)
{
    uint64_t ticks = 0, replicas = 0;
    for (uint32_t i = 0; i < scale->options.nodes; i++)
        ticks += scale_traffic(scale, i).ticks_out - before[i].ticks_out;
    for (uint32_t i = 0; i < scale->options.buckets; i++)
        replicas += scale->homes[i].count;
    require(scale, ticks <= IDLE_TICKS_MAX * replicas * scale->options.seconds,
            "idle replicas say little");
}

static void measure(struct scale *scale, const char *name)
{
    struct sc_traffic before[MACHINES_MAX] = {0};
    for (uint32_t i = 0; i < scale->options.nodes; i++)
        before[i] = scale_traffic(scale, i);
    scale->latency.count = 0;
    uint64_t acked = scale->acked;
    run(scale, scale->options.seconds * SECOND);
    print_head(name);
    PRINT_TRAFFIC(scale, before, "frames out/s", frames_out);
    PRINT_TRAFFIC(scale, before, "  of them gossip", gossip_frames_out);
    PRINT_TRAFFIC(scale, before, "frames in/s", frames_in);
    PRINT_TRAFFIC(scale, before, "items out/s", items_out);
    PRINT_TRAFFIC(scale, before, "  of them routine ticks", ticks_out);
    PRINT_TRAFFIC(scale, before, "items in/s", items_in);
    PRINT_TRAFFIC(scale, before, "bytes out/s", bytes_out);
    PRINT_TRAFFIC(scale, before, "  of them gossip", gossip_bytes_out);
    PRINT_TRAFFIC(scale, before, "netd's turns/s", netd_turns);
    PRINT_TRAFFIC(scale, before, "turns/s of all bucket processes", bucket_turns);
    acked = scale->acked - acked;
    if (acked == 0)
        check_idle(scale, before);
    else
        require(scale, samples_at(&scale->latency, 1000) < LATENCY_NS_MAX,
                "without faults no append waits for long");
    if (acked > 0)
        printf("  %lu appends/s acknowledged; latency ms p50 %.2f, p99 %.2f, max %.2f\n",
               acked / scale->options.seconds, (double)samples_at(&scale->latency, 500) / MS,
               (double)samples_at(&scale->latency, 990) / MS,
               (double)samples_at(&scale->latency, 1000) / MS);
}

static void measure_reader(struct scale *scale)
{
    uint64_t before[BUCKET_COUNT_MAX], most = 0;
    const uint64_t seconds = scale->options.seconds;
    struct sc_reader *reader = live_reader_begin(&scale->world.machines[0]);
    run(scale, SECOND);
    scale->delivery.count = 0;
    for (uint32_t i = 0; i < scale->options.buckets; i++)
        before[i] = replica_count_bounds(scale_leader(scale, i));
    scale->counts_bounds = true;
    measure(scale, "the same with a live reader");
    for (uint32_t i = 0; i < scale->options.buckets; i++)
        most = max_u64(most, replica_count_bounds(scale_leader(scale, i)) - before[i]);
    scale->counts_bounds = false;
    live_reader_end(reader);
    printf(
        "  %zu events/s delivered; ms from the append: p50 %.1f, p99 %.1f; at most %.1f bounds/s "
        "in a bucket\n",
        scale->delivery.count / seconds, (double)samples_at(&scale->delivery, 500) / MS,
        (double)samples_at(&scale->delivery, 990) / MS, (double)most / (double)seconds);
    require(scale, scale->delivery.count >= scale->latency.count * 9 / 10, "the reader keeps up");
    require(scale, samples_at(&scale->delivery, 990) < DELIVERY_P99_NS_MAX,
            "the reader gets events soon");
    if (scale->options.rate / scale->options.buckets >= BUSY_APPENDS_PER_S)
        require(scale, scale->asked_bounds == 0 && most <= RENEWALS_PER_S_MAX * seconds,
                "busy buckets write bounds only along with appends");
    else
        require(scale, most <= BOUNDS_PER_S_MAX * seconds, "buckets write few bounds");
}

static void measure_load(struct scale *scale)
{
    char name[64];
    snprintf(name, sizeof name, "at %lu appends/s", scale->options.rate);
    calls_begin_load(scale);
    run(scale, 3 * SECOND);
    measure(scale, name);
    measure_reader(scale);
    scale->options.rate = min_u64(scale->options.rate, KILL_RATE_MAX);
}

static void print_placement(struct scale *scale)
{
    uint64_t replicas[MACHINES_MAX] = {0}, leaders[MACHINES_MAX] = {0}, peers[MACHINES_MAX] = {0};
    bool shares[MACHINES_MAX][MACHINES_MAX] = {0};
    for (uint32_t bucket = 0; bucket < scale->options.buckets; bucket++) {
        const struct placement *home = &scale->homes[bucket];
        leaders[home->nodes[0]]++;
        for (uint32_t i = 0; i < home->count; i++) {
            const uint32_t node = home->nodes[i];
            replicas[node]++;
            for (uint32_t k = 0; k < home->count; k++) {
                peers[node] += k != i && !shares[node][home->nodes[k]];
                shares[node][home->nodes[k]] = true;
            }
        }
    }
    print_head("placement");
    print_spread("replicas of a node", replicas, scale->options.nodes, 1);
    print_spread("buckets it is to lead", leaders, scale->options.nodes, 1);
    print_spread("nodes it shares buckets with", peers, scale->options.nodes, 1);
}

/* --- phases --- */

static void wait_for(struct scale *scale, bool (*is_so)(struct scale *), uint64_t ns_max,
                     const char *what)
{
    uint64_t begin = scale->world.sched.now_ns;
    while (!is_so(scale)) {
        if (scale->world.sched.now_ns - begin >= ns_max)
            fail(what);
        run(scale, STEP);
    }
    scale->passed++;
    printf("%s: after %.1f s\n", what, (double)(scale->world.sched.now_ns - begin) / SECOND);
}

static void start(struct scale *scale)
{
    wait_for(scale, scale_is_settled, START_NS_MAX,
             "every bucket has a leader, all replicas ready");
    if (scale->options.factor >= LISTED_COPIES_MIN)
        wait_for(scale, scale_is_listed, START_NS_MAX, "every node has the membership list");
    scale_find_homes(scale);
    wait_for(scale, scale_is_at_home, HOME_NS_MAX, "every bucket is led by its first choice");
    run(scale, 5 * SECOND);
}

/* Under load one node after another stops; how long until each bucket that it led has acknowledged
 * an append again. The others soon find that nobody listens at a killed node, while one without
 * power is only silent. */
static void stop_nodes(struct scale *scale, uint64_t count, enum node_end end)
{
    bool *led = calloc(scale->options.buckets, sizeof *led);
    ASSERT(led != NULL);
    uint64_t buckets = 0;
    scale->failover.count = 0;
    for (uint64_t k = 0; k < count; k++) {
        struct machine *machine =
            &scale->world.machines[prng_below(&scale->world.prng, scale->options.nodes)];
        uint64_t begin = scale->world.sched.now_ns;
        for (uint32_t i = 0; i < scale->options.buckets; i++) {
            const struct replica *leader = scale_leader(scale, i);
            led[i] = leader != NULL && leader->machine == machine;
            buckets += led[i];
        }
        machine_stop(machine, end);
        calls_on_stop(machine);
        calls_probe(scale, led);
        while (scale->probes_open > 0) {
            if (scale->world.sched.now_ns - begin >= ANSWER_NS_MAX)
                fail("every bucket that a stopped node led acknowledges again");
            run(scale, MS);
        }
        run(scale, max_u64(scale->world.sched.now_ns, begin + DOWN_NS) - scale->world.sched.now_ns);
        machine_start(machine);
        begin = scale->world.sched.now_ns;
        while (!scale_is_settled(scale)) {
            if (scale->world.sched.now_ns - begin >= START_NS_MAX)
                fail("a node that is back is ready");
            run(scale, STEP);
        }
        run(scale, prng_range(&scale->world.prng, SECOND, 2 * SECOND));
    }
    free(led);
    struct sc_samples *f = &scale->failover;
    require(scale, f->count == buckets, "each probe was answered once");
    printf("failover: %lu nodes %s, %lu buckets led by them; ms until each acknowledged "
           "again: min %.0f, p50 %.0f, p99 %.0f, max %.0f\n",
           count, end == NODE_KILLED ? "killed" : "without power", buckets,
           (double)samples_at(f, 0) / MS, (double)samples_at(f, 500) / MS,
           (double)samples_at(f, 990) / MS, (double)samples_at(f, 1000) / MS);
    const uint64_t noticed_ms =
        end == NODE_KILLED ? KILL_NOTICED_MS : max_u64(scale->options.election_ms, RESENT_MS);
    const uint64_t tick_ms = max_u64(scale->options.tick_ms, TICK_MS_MIN);
    require(scale, samples_at(f, 500) <= (noticed_ms + FAILOVER_TICKS * tick_ms) * MS,
            "buckets fail over soon");
}

static size_t heap_bytes(void)
{
    struct mallinfo2 info = mallinfo2();
    return info.uordblks + info.hblkhd;
}

/* What the core's objects of a replica hold: what the heap gets back when its process ends. */
static void print_memory(struct scale *scale)
{
    uint64_t nodes[MACHINES_MAX] = {0}, sum = 0, count = 0, least = UINT64_MAX, most = 0;
    calls_end_load(scale);
    run(scale, 5 * SECOND);
    for (uint32_t i = 0; i < scale->options.nodes; i++) {
        struct machine *machine = &scale->world.machines[i];
        machine_kill_netd(machine, 0);
        for (uint32_t k = 0; k < scale->options.buckets; k++) {
            struct node *process = &machine->replicas[k].process;
            if (process->bucket == NULL)
                continue;
            process->callbacks.on_end = NULL; /* its restart would take memory */
            size_t before = heap_bytes();
            node_die(process, NODE_KILLED);
            uint64_t bytes = before - heap_bytes();
            nodes[i] += bytes;
            sum += bytes;
            count++;
            least = min_u64(least, bytes);
            most = max_u64(most, bytes);
        }
    }
    printf("memory of the core in each replica: min %lu, mean %lu, max %lu KiB (heap; its process "
           "comes on top)\n",
           least >> 10, sum / count >> 10, most >> 10);
    print_head("KiB of a node's cores");
    print_spread("", nodes, scale->options.nodes, 1024);
}

int main(int argc, char **argv)
{
    struct sc_options options = {.seed = 1,
                                 .nodes = 10,
                                 .buckets = 32,
                                 .partitions = 1024,
                                 .factor = 3,
                                 .seconds = 30,
                                 .rate = 2000,
                                 .kills = 10,
                                 .tick_ms = 100,
                                 .election_ms = 1000,
                                 .payload = 203};
    parse(argc, argv, &options);
    setvbuf(stdout, NULL, _IOLBF, 0);
    printf("%u nodes, %u buckets, %u partitions, %u replicas, seed %lu, ticks %lu ms, election "
           "timeout %lu ms\n",
           options.nodes, options.buckets, options.partitions, options.factor, options.seed,
           options.tick_ms, options.election_ms);
    struct scale *scale = calloc(1, sizeof *scale);
    ASSERT(scale != NULL);
    scale_init(scale, &options);
    start(scale);
    print_placement(scale);
    measure(scale, "idle");
    if (options.rate > 0)
        measure_load(scale);
    stop_nodes(scale, options.kills, NODE_KILLED);
    if (options.power_cuts > 0)
        stop_nodes(scale, options.power_cuts, NODE_POWER_CUT);
    print_memory(scale);
    printf("%.0f s of virtual time, hash %016lx\n", (double)scale->world.sched.now_ns / SECOND,
           scale->world.trace.hash);
    printf("%u passed, 0 failed\n", scale->passed);
    return 0;
}

static void run(struct scale *scale, uint64_t ns)
{
    world_pass(&scale->world, ns);
    if (scale->world.trace.failed)
        fail(scale->world.trace.failure);
}

static void require(struct scale *scale, bool ok, const char *what)
{
    if (!ok)
        fail(what);
    scale->passed++;
}

static _Noreturn void fail(const char *what)
{
    printf("not so: %s\n0 passed, 1 failed\n", what);
    exit(EXIT_FAILURE);
}

static void parse(int argc, char **argv, struct sc_options *options)
{
    static const struct option known[] = {{"nodes", 1, NULL, 'n'},
                                          {"buckets", 1, NULL, 'b'},
                                          {"partitions", 1, NULL, 'p'},
                                          {"rf", 1, NULL, 'f'},
                                          {"seed", 1, NULL, 's'},
                                          {"seconds", 1, NULL, 't'},
                                          {"rate", 1, NULL, 'r'},
                                          {"kills", 1, NULL, 'k'},
                                          {"tick-ms", 1, NULL, 'i'},
                                          {"election-ms", 1, NULL, 'e'},
                                          {"payload", 1, NULL, 'l'},
                                          {"power-cuts", 1, NULL, 'c'},
                                          {NULL, 0, NULL, 0}};
    bool ok = true;
    for (int c; (c = getopt_long(argc, argv, "", known, NULL)) != -1;) {
        char *end = NULL;
        uint64_t value = optarg != NULL ? strtoull(optarg, &end, 10) : 0;
        ok = ok && c != '?' && end != NULL && *end == '\0';
        uint64_t *to = c == 's'   ? &options->seed
                       : c == 't' ? &options->seconds
                       : c == 'r' ? &options->rate
                       : c == 'k' ? &options->kills
                       : c == 'c' ? &options->power_cuts
                       : c == 'i' ? &options->tick_ms
                       : c == 'e' ? &options->election_ms
                       : c == 'l' ? &options->payload
                                  : NULL;
        uint32_t *to32 = c == 'n'   ? &options->nodes
                         : c == 'b' ? &options->buckets
                         : c == 'p' ? &options->partitions
                         : c == 'f' ? &options->factor
                                    : NULL;
        if (ok && to != NULL)
            *to = value;
        if (ok && to32 != NULL)
            *to32 = (uint32_t)value;
    }
    ok = ok && optind == argc && options->nodes >= 2 && options->nodes <= MACHINES_MAX &&
         options->factor >= 1 && options->factor <= REPLICAS_MAX &&
         options->factor <= options->nodes && options->buckets >= 1 &&
         options->buckets <= BUCKET_COUNT_MAX && options->partitions >= options->buckets &&
         options->partitions <= PARTITION_COUNT_MAX && options->seconds >= 1 &&
         options->tick_ms >= 1 && options->election_ms >= 3 * options->tick_ms &&
         options->payload <= 4096;
    if (ok)
        return;
    fputs(usage, stderr);
    exit(2);
}
