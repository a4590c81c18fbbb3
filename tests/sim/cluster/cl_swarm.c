/* What a seed tries: every seed leaves out some faults and some kinds of work, so that none hides
 * another. */
#include "bucketd/core/index/terms.h"
#include "tests/sim/planted/planted.h"
#include "common/placement.h"
#include "tests/sim/cluster/cl_internal.h"

const char *const cl_fault_names[CL_FAULT_COUNT] = {
    [CL_DROP] = "drop",
    [CL_DELAY] = "delay",
    [CL_DUPLICATE] = "duplicate",
    [CL_REORDER] = "reorder",
    [CL_CUT] = "cut",
    [CL_RESET] = "reset",
    [CL_STALE] = "stale",
    [CL_NOTICE] = "notice",
    [CL_LINK] = "link",
    [CL_NETD] = "netd",
    [CL_KILL] = "kill",
    [CL_POWER] = "power",
    [CL_POWER_ALL] = "power-all",
    [CL_PAUSE] = "pause",
    [CL_STOP] = "stop",
    [CL_TRANSFER] = "transfer",
    [CL_READ_ERROR] = "read-error",
    [CL_WRITE_ERROR] = "write-error",
    [CL_FULL] = "full",
    [CL_SLOW] = "slow",
    [CL_INDEX] = "index",
    [CL_ROT] = "rot",
    [CL_WIPE] = "wipe",
    [CL_CLOCK] = "clock",
    [CL_JUMP] = "jump",
    [CL_NARROW] = "narrow",
    [CL_LOSE] = "lose",
    [CL_FRONT] = "front",
    [CL_RESTORE] = "restore",
    [CL_RETURN] = "return",
    [CL_GONE] = "gone",
    [CL_GROW] = "grow",
    [CL_DELETE] = "delete",
    [CL_ORDER] = "order",
    [CL_ZONES] = "zones",
    [CL_TRANSACTIONS] = "transactions",
    [CL_TAGS] = "tags",
};

/* Chance in a million that a seed has the class at all. */
static const uint64_t fault_chances[CL_FAULT_COUNT] = {
    [CL_DROP] = 500000,      [CL_DELAY] = 400000,      [CL_DUPLICATE] = 350000,
    [CL_REORDER] = 350000,   [CL_CUT] = 500000,        [CL_RESET] = 300000,
    [CL_STALE] = 500000,     [CL_NOTICE] = 500000,     [CL_LINK] = 400000,
    [CL_NETD] = 250000,      [CL_KILL] = 600000,       [CL_POWER] = 400000,
    [CL_POWER_ALL] = 250000, [CL_PAUSE] = 300000,      [CL_STOP] = 250000,
    [CL_TRANSFER] = 250000,  [CL_READ_ERROR] = 120000, [CL_WRITE_ERROR] = 200000,
    [CL_FULL] = 150000,      [CL_SLOW] = 250000,       [CL_INDEX] = 200000,
    [CL_ROT] = 250000,       [CL_WIPE] = 200000,       [CL_CLOCK] = 500000,
    [CL_JUMP] = 250000,      [CL_NARROW] = 300000,     [CL_LOSE] = 250000,
    [CL_FRONT] = 150000,     [CL_RESTORE] = 200000,    [CL_RETURN] = 200000,
    [CL_GONE] = 100000,      [CL_GROW] = 200000,       [CL_DELETE] = 200000,
    [CL_ORDER] = 400000,     [CL_ZONES] = 60000,       [CL_TRANSACTIONS] = 250000,
    [CL_TAGS] = 200000,
};

static void obey_options(struct cl_swarm *swarm, const struct cl_options *options);
static void draw_config(struct cl_swarm *swarm, struct prng *prng);
static void draw_groups(struct cl_swarm *swarm, int plant, struct prng *prng);
static void draw_deletions(struct cl_swarm *swarm, struct prng *prng);
static void draw_runs(struct cl_swarm *swarm, int plant, struct prng *prng);
static void draw_network(struct cl_swarm *swarm, struct prng *prng);
static void draw_processes(struct cl_swarm *swarm, struct prng *prng);
static void draw_disks(struct cl_swarm *swarm, struct prng *prng);
static void draw_classes(struct cl_swarm *swarm, struct prng *prng);
static void suit_plant(struct cl_swarm *swarm, int plant);
static void prepare_order(struct cl_swarm *swarm, int plant, struct prng *prng);
static void prepare_gone(struct cl_swarm *swarm);
static void prepare_zones(struct cl_swarm *swarm);
static void prepare_grow(struct cl_swarm *swarm, struct prng *prng);

void cl_swarm_draw(struct cl_swarm *swarm, const struct cl_options *options)
{
    struct prng seed = {.state = options->seed * 0x2545f4914f6cdd1dull + 7};
    /* One generator for each part: what is added to one leaves the others as they are. */
    struct prng parts[8];
    for (unsigned i = 0; i < 8; i++)
        parts[i] = prng_fork(&seed);
    struct prng *prng = &parts[0];
    *swarm = (struct cl_swarm){
        .clients = (uint32_t)prng_range(prng, 1, 5),
        .ops = PICK(prng, 50, 200, 500, 500, 1500),
        .storms = prng_range(prng, 1, 6),
        .storm_ns_max = PICK(prng, 1, 3, 10, 20) * SECOND,
        .calm_ns_max = PICK(prng, 1, 3, 10) * SECOND,
        .turn_ns_max = PICK(prng, 0, 0, 50, 1000) * US,
    };
    /* Some clusters live quietly for long between their storms. */
    if (prng_chance(prng, 100000))
        swarm->calm_ns_max = PICK(prng, 200, 600, 1500) * SECOND;
    draw_config(swarm, &parts[1]);
    draw_network(swarm, &parts[2]);
    draw_processes(swarm, &parts[3]);
    draw_disks(swarm, &parts[4]);
    draw_classes(swarm, &parts[5]);
    swarm->faults[CL_ZONES] = prng_chance(&parts[0], fault_chances[CL_ZONES]);
    swarm->faults[CL_TRANSACTIONS] = prng_chance(&parts[0], fault_chances[CL_TRANSACTIONS]);
    struct prng of_tags = {.state = ~seed.state};
    swarm->faults[CL_TAGS] = prng_chance(&of_tags, fault_chances[CL_TAGS]);
    if (options->plant != PLANT_NONE)
        suit_plant(swarm, options->plant);
    obey_options(swarm, options);
    if (swarm->faults[CL_TAGS])
        cl_swarm_prepare_tags(swarm, options->plant);
    if (swarm->faults[CL_TRANSACTIONS])
        cl_swarm_prepare_transactions(swarm, options, &parts[0]);
    if (swarm->faults[CL_ZONES])
        prepare_zones(swarm);
    if (swarm->faults[CL_DELETE]) /* files that are written anew take the time of the others */
        swarm->ops = min_u64(swarm->ops, 500);
    if (swarm->faults[CL_ORDER])
        prepare_order(swarm, options->plant, &parts[5]);
    if (swarm->faults[CL_GONE])
        prepare_gone(swarm);
    swarm->birth.count = swarm->config.replica_count;
    memcpy(swarm->birth.list, swarm->config.replicas, sizeof swarm->birth.list);
    if (swarm->faults[CL_GROW])
        prepare_grow(swarm, &parts[7]);
    if (swarm->faults[CL_TRANSACTIONS]) /* each leader needs a netd, for its overdue holds */
        swarm->clients = (uint32_t)max_u64(swarm->clients, swarm->nodes);
    cl_workload_draw(&swarm->workload, swarm, &parts[6]);
    struct prng of_groups = prng_fork(&seed);
    draw_groups(swarm, options->plant, &of_groups);
    struct prng of_deletions = prng_fork(&seed);
    if (swarm->faults[CL_DELETE])
        draw_deletions(swarm, &of_deletions);
    if (swarm->faults[CL_TRANSACTIONS])
        cl_swarm_draw_transactions(swarm, options->plant, &parts[0]);
    if (swarm->faults[CL_TAGS])
        cl_swarm_draw_tags(swarm, options->plant, &of_tags);
    /* Logs are short here: the usual limits would leave scans without gaps, and files all open. */
    struct prng of_limits = prng_fork(&seed);
    swarm->config.skips_cost = PICK(&of_limits, 1, 1, 1000, 0);
    swarm->config.read_files = PICK(&of_limits, 0, 0, 0, 24);
    swarm->config.read_jobs = 3;
    draw_runs(swarm, options->plant, &of_limits);
    PLANT(&swarm->config, cl_planted_bug(options));
}

static void obey_options(struct cl_swarm *swarm, const struct cl_options *options)
{
    if (options->ops_max < swarm->ops)
        swarm->ops = options->ops_max;
    if (options->storms_max < swarm->storms)
        swarm->storms = options->storms_max;
    if (options->crashes_max < swarm->crashes_max)
        swarm->crashes_max = options->crashes_max;
    for (unsigned i = 0; i < CL_FAULT_COUNT; i++)
        swarm->faults[i] = (swarm->faults[i] || options->with[i]) && !options->without[i];
    swarm->faults[CL_ZONES] &= !options->without[CL_GROW];
    swarm->faults[CL_TRANSACTIONS] &= !options->without[CL_ORDER];
    swarm->faults[CL_TAGS] &= !options->without[CL_ORDER];
}

/* Each third seed has consumer groups. With a planted bug, all have them that need them. */
static void draw_groups(struct cl_swarm *swarm, int plant, struct prng *prng)
{
    struct bucket_config *config = &swarm->config;
    config->lease_ns = PICK(prng, 50, 1000, 10000) * MS;
    config->deliveries_max = PICK(prng, 1, 3, 10);
    config->pending_max = PICK(prng, 5, 50, 10000);
    swarm->workload.groups =
        plant == PLANT_NONE
            ? prng_below(prng, 3) == 0
            : plant >= PLANT_GROUP_ANSWERS_EARLY && plant <= PLANT_GROUP_LOOKS_TOO_FAR;
    swarm->workload.groups |=
        plant == PLANT_DIVIDED_CHANGES_LOST || plant == PLANT_DIVIDED_RENUMBERED;
}

static void draw_deletions(struct cl_swarm *swarm, struct prng *prng)
{
    struct bucket_config *config = &swarm->config;
    struct cl_workload *workload = &swarm->workload;
    workload->delete_chance = PICK(prng, 20000, 100000, 300000);
    workload->trim_chance = PICK(prng, 0, 30000, 300000);
    workload->erase_chance = PICK(prng, 300000, 700000, 1000000);
    /* Each round and each quarter of an age ends a segment, and many segments cost much time. */
    uint64_t run_ms = swarm->storms * (swarm->storm_ns_max + swarm->calm_ns_max) / MS;
    uint64_t age_ms = run_ms / PICK(prng, 2, 6) + 500;
    config->erase_within_ns = max_u64(PICK(prng, 200, 1000, 4000, 20000), run_ms / 40) * MS;
    config->erase_bytes_per_s = PICK(prng, 200, 2000, 100000) * 1000;
    config->erasures_max = PICK(prng, 0, 0, 16, 100);
    if (swarm->ops > 200)
        config->index_cache_bytes = max_u64(config->index_cache_bytes, 1 << 20);
    const struct retention_rule rules[] = {
        {.pattern = span_str("s1"), .count = PICK(prng, 1, 3, 20)},
        {.pattern = span_str("*[27]"), .age_ms = age_ms},
        {.pattern = span_str("*"), .count = PICK(prng, 1, 5, 50)},
    };
    for (size_t i = 0; i < sizeof rules / sizeof rules[0]; i++) {
        if (prng_chance(prng, 250000))
            config->rules.list[config->rules.count++] = rules[i];
    }
}

/* Files are so small, and merges so slow, that crashes and rounds meet merges half done. */
static void draw_runs(struct cl_swarm *swarm, int plant, struct prng *prng)
{
    struct bucket_config *config = &swarm->config;
    config->run_content = (enum run_content)PICK(prng, RUN_CONTENT_NONE, RUN_CONTENT_ADDRESSES,
                                                 RUN_CONTENT_EVENTS, RUN_CONTENT_EVENTS);
    config->run_file_bytes = PICK(prng, 512, 4096, 64 << 10);
    config->merge_bytes_per_s = PICK(prng, 10, 100, 10000) * 1000;
    if (plant >= PLANT_RUN_NOT_ERASED && plant <= PLANT_RUN_UNTRIMMED)
        config->run_content = RUN_CONTENT_EVENTS;
    /* Tables of ids have the narrow hashes of terms. Seeds with tags have drawn that already. */
    if (!swarm->faults[CL_TAGS] &&
        (prng_chance(prng, 250000) || plant == PLANT_TABLE_STOPS_AT_COLLISION))
        term_space_narrow(&config->cluster_id);
}

static void draw_config(struct cl_swarm *swarm, struct prng *prng)
{
    uint32_t replicas = (uint32_t)PICK(prng, 1, 2, 3, 3, 3, 3, 5, 5);
    bool more = prng_chance(prng, 200000);
    swarm->nodes = more ? (uint32_t)prng_range(prng, replicas, CL_NODES_MAX) : replicas;
    uint32_t partitions = (uint32_t)PICK(prng, 1, 2, 8);
    uint32_t buckets = partitions > 1 ? (uint32_t)PICK(prng, 1, 2) : 1;
    uint64_t segment_bytes = PICK(prng, 4, 8, 16, 32, 128) << 10;
    uint64_t tick_ns = PICK(prng, 20, 50, 100, 100, 200) * MS;
    struct bucket_config *config = &swarm->config;
    *config = (struct bucket_config){
        .bucket = (uint32_t)prng_below(prng, buckets),
        .bucket_count = buckets,
        .partition_count = partitions,
        .segment_bytes = segment_bytes,
        .compression = prng_chance(prng, 500000),
        .event_bytes_max = segment_bytes < 16 << 10 ? 1500 : segment_bytes / 8,
        .transaction_bytes_max = segment_bytes < 16 << 10 ? 2000 : segment_bytes / 6,
        .cache_bytes = PICK(prng, 0, 64 << 10, 1 << 20),
        .index_cache_bytes = PICK(prng, 0, 16 << 10, 1 << 20),
        .replica_count = replicas,
        .tick_ns = tick_ns,
        .election_timeout_ns = tick_ns * PICK(prng, 5, 10, 10, 15),
        .stale_after_ns = PICK(prng, 2, 10) * SECOND,
        .uncommitted_bytes_max = PICK(prng, 16 << 10, 128 << 10, 1 << 20),
        .large_entry_bytes = PICK(prng, 256, 1024, 1 << 20),
        .balance_leaders = prng_chance(prng, 300000),
    };
    /* Many small segments whose index files are read again at each look cost minutes. */
    if (segment_bytes < 16 << 10 && swarm->ops > 200)
        config->index_cache_bytes = max_u64(config->index_cache_bytes, 1 << 20);
    prng_fill(prng, config->cluster_id.bytes, sizeof config->cluster_id.bytes);
    /* In every second run the background looks for damage. */
    config->scrub_bytes_per_s = config->cluster_id.bytes[0] % 2 * (256u << 10);
    config->scrub_pause_ns = SECOND;
    /* In every eighth run some 50 events fill a segment's index, and so the segment: then a table
     * of it grows, and all else is as it was reserved for the first event. */
    config->index_open_bytes = config->cluster_id.bytes[1] % 8 == 0 ? 510500 : 0;
    (void)placement_replicas(config->bucket, swarm->nodes, replicas, config->replicas);
}

static void draw_network(struct cl_swarm *swarm, struct prng *prng)
{
    static const uint64_t delays_us[][2] = {{20, 200}, {50, 500}, {500, 3000}, {5000, 20000}};
    const uint64_t *delay = delays_us[prng_below(prng, 4)];
    swarm->delay_ns_min = delay[0] * US;
    swarm->delay_ns_max = delay[1] * US;
    swarm->long_delay_ns_max = PICK(prng, 100, 1000, 4000) * MS;
    swarm->drop = PICK(prng, 5000, 50000, 300000);
    swarm->long_delay = PICK(prng, 2000, 20000, 200000);
    swarm->duplicate = PICK(prng, 10000, 100000, 400000);
    swarm->reorder = PICK(prng, 20000, 200000, 600000);
    swarm->split = PICK(prng, 0, 500000, 1000000);
    swarm->cut_mean_ns = PICK(prng, 300, 1000, 4000) * MS;
    swarm->reset_mean_ns = PICK(prng, 100, 1000) * MS;
    swarm->link_loss_mean_ns = PICK(prng, 50, 500, 2000) * MS;
    swarm->hold = PICK(prng, 0, 300000, 1000000);
    swarm->notice = PICK(prng, 500000, 1000000);
    swarm->notice_ns_max = PICK(prng, 100, 1000, 10000) * MS;
    swarm->bytes_per_s = PICK(prng, 100, 300, 1000, 10000) * 1000;
}

static void draw_processes(struct cl_swarm *swarm, struct prng *prng)
{
    swarm->netd_mean_ns = PICK(prng, 500, 3000) * MS;
    swarm->netd_ns_max = PICK(prng, 20, 500, 3000) * MS;
    swarm->kill_mean_ns = PICK(prng, 100, 500, 2000) * MS;
    swarm->crash_ops_mean = PICK(prng, 15, 60, 200);
    swarm->recovery_crash = PICK(prng, 0, 100000, 400000);
    swarm->restart_ns_max = PICK(prng, 50, 1000, 5000, 20000) * MS;
    swarm->power_mean_ns = PICK(prng, 200, 1000, 3000) * MS;
    swarm->power_all_mean_ns = PICK(prng, 1000, 5000) * MS;
    swarm->pause_mean_ns = PICK(prng, 300, 2000) * MS;
    swarm->pause_ns_max = PICK(prng, 100, 2000, 5000) * MS;
    swarm->stop_mean_ns = PICK(prng, 500, 3000) * MS;
    swarm->transfer_mean_ns = PICK(prng, 300, 2000) * MS;
    swarm->crashes_max = PICK(prng, 3, 10, 40);
    swarm->drift_ppm_max = PICK(prng, 100, 5000, 100000);
    swarm->jump_mean_ns = PICK(prng, 300, 3000) * MS;
    swarm->jump_ns_max = PICK(prng, 100, 2000, 60000) * MS;
}

static void draw_disks(struct cl_swarm *swarm, struct prng *prng)
{
    swarm->disk = (struct node_faults){
        .threads = (unsigned)PICK(prng, 1, 2, 4),
        .latency_ns_min = 5 * US,
        .latency_ns_max = 100 * US,
        .sync_ns_min = 50 * US,
        .sync_ns_max = PICK(prng, 300, 1000, 10000) * US,
        .read_error = 2000,
        .write_error = 1000,
        .sync_error = PICK(prng, 1000, 10000),
        .other_error = PICK(prng, 0, 5000),
    };
    swarm->disk_slow = swarm->disk;
    swarm->disk_slow.latency_ns_max = PICK(prng, 1000, 5000) * US;
    swarm->disk_slow.sync_ns_max = PICK(prng, 30, 200, 800) * MS;
    swarm->full_mean_ns = PICK(prng, 100, 500) * MS;
    swarm->rot_mean_ns = PICK(prng, 300, 1500) * MS;
    swarm->wipe_mean_ns = PICK(prng, 1000, 4000) * MS;
    swarm->lose_mean_ns = PICK(prng, 500, 2000, 6000) * MS;
    swarm->front_mean_ns = PICK(prng, 500, 2000, 6000) * MS;
    swarm->copy_mean_ns = PICK(prng, 50, 300, 1000) * MS;
    swarm->restore_mean_ns = PICK(prng, 1000, 4000) * MS;
}

static void draw_classes(struct cl_swarm *swarm, struct prng *prng)
{
    bool none = prng_chance(prng, 30000);
    for (unsigned i = 0; i < CL_ZONES; i++) /* the others come from another generator */
        swarm->faults[i] = prng_chance(prng, fault_chances[i]) && !none;
    /* A disk that is lost or rots needs a minority to be in. A single replica shows what it has
     * left. */
    uint32_t replicas = swarm->config.replica_count;
    if (replicas < 3)
        swarm->faults[CL_WIPE] = swarm->faults[CL_RETURN] = false;
    if (replicas == 2)
        swarm->faults[CL_ROT] = swarm->faults[CL_LOSE] = swarm->faults[CL_FRONT] = false;
}

/* A bug that needs a class is looked for only in seeds that have it. */
static void suit_plant(struct cl_swarm *swarm, int plant)
{
    swarm->faults[CL_GROW] = plant >= PLANT_CHANGE_UNSETTLED && plant <= PLANT_NEWCOMER_FOUNDS;
    swarm->faults[CL_DELETE] = plant >= PLANT_RISE_EARLY && plant <= PLANT_IDLE_SEGMENT_STAYS;
    swarm->faults[CL_DELETE] |= plant == PLANT_EMPTIED_UNSTAMPED;
    swarm->faults[CL_ORDER] = plant >= PLANT_LANES && plant <= PLANT_GAP_AT_HUB;
    swarm->faults[CL_DELETE] |= plant == PLANT_DIVIDED_ENTRY_KEPT;
    swarm->faults[CL_ORDER] |= plant == PLANT_DIVIDED_UNBOUND;
    if (plant >= PLANT_DIVIDED_ENTRY_KEPT && plant <= PLANT_DIVIDED_UNBOUND)
        swarm->config.partition_count = 8;
    swarm->faults[CL_ZONES] =
        plant >= PLANT_ZONES_COUNT_EARLY && plant <= PLANT_SILENT_STAYS_WANTED;
    swarm->faults[CL_TRANSACTIONS] = plant >= PLANT_ASCENDING && plant <= PLANT_WAITS_BLOCKS_CLOSE;
    swarm->faults[CL_TAGS] =
        plant >= PLANT_CONDITION_ON_COMMITTED && plant <= PLANT_TERM_OFFSETS_STALE;
    swarm->faults[CL_NETD] |= plant == PLANT_START_KNOWS_ALL;
    if (plant == PLANT_DRAWN_AFTER_CLOCK || plant == PLANT_DRAWN_AFTER_ANEW)
        swarm->faults[CL_ORDER] = swarm->faults[CL_LINK] = swarm->faults[CL_KILL] = true;
    if (plant == PLANT_ERASED_SENT_AGAIN) {
        swarm->faults[CL_GROW] = true; /* it brings new disks */
        swarm->faults[CL_GONE] = false;
    }
    swarm->faults[CL_GONE] |= plant == PLANT_LET_GO_UNSETTLED;
    if (plant == PLANT_HIGH_LOST_BY_REPAIR && swarm->config.replica_count > 2)
        swarm->faults[CL_ROT] = swarm->faults[CL_FRONT] = swarm->faults[CL_KILL] = true;
    if (plant == PLANT_TERMS_NOT_COMPARED || plant == PLANT_SETTLED) {
        /* Messages of one term must arrive in the next one. */
        swarm->faults[CL_TRANSFER] = swarm->faults[CL_DELAY] = swarm->faults[CL_REORDER] = true;
        swarm->faults[CL_GONE] = false;
        swarm->transfer_mean_ns = 100 * MS;
        swarm->long_delay = 200000;
        swarm->long_delay_ns_max = 500 * MS;
        swarm->reorder = 600000;
    }
    swarm->faults[CL_DELETE] |=
        plant == PLANT_TABLE_DROPS_DELETED || plant == PLANT_TABLE_STALE_BELIEVED;
    swarm->faults[CL_LOSE] |= plant == PLANT_CUT_AS_TORN;
    if (plant == PLANT_TABLE_LOST_AS_NONE)
        swarm->faults[CL_INDEX] = swarm->faults[CL_KILL] = true;
    if (plant == PLANT_TRUST_COMMITTED) {
        swarm->faults[CL_RESTORE] = true;
        swarm->faults[CL_GONE] = false; /* it goes without old copies */
    }
}

/* What only a single node guarantees gets seeds of its own. */
static void prepare_order(struct cl_swarm *swarm, int plant, struct prng *prng)
{
    struct bucket_config *config = &swarm->config;
    config->bucket_count = 2;
    config->partition_count = (uint32_t)max_u64(config->partition_count, 2);
    swarm->wrong_clocks = prng_chance(prng, 700000) || plant == PLANT_LEARN_AT_START;
    swarm->old_ns_max = PICK(prng, 0, 0, 3, 10) * SECOND;
    swarm->neighbour_chance = PICK(prng, 20000, 200000, 700000);
    swarm->late_in_lanes = prng_chance(prng, 200000) || plant == PLANT_FIT;
    swarm->faults[CL_NETD] |= plant == PLANT_LEARN_AT_START;
    if (!prng_chance(prng, 100000) && plant != PLANT_CHAIN && plant != PLANT_LEARN_AT_START &&
        plant != PLANT_CLOSE_BEHIND_OWN)
        return;
    swarm->nodes = swarm->clients = config->replica_count = 1;
    config->replicas[0] = 0;
    swarm->faults[CL_WIPE] = swarm->faults[CL_RETURN] = false;
}

/* Of four voters three must agree. So one that is gone and one that refuses are enough to stop the
 * group. Lost disks bring newcomers. */
static void prepare_gone(struct cl_swarm *swarm)
{
    struct bucket_config *config = &swarm->config;
    config->replica_count = 4;
    if (swarm->nodes < config->replica_count)
        swarm->nodes = config->replica_count;
    (void)placement_replicas(config->bucket, swarm->nodes, config->replica_count, config->replicas);
    /* Small segments, so that a newcomer soon has some. */
    config->segment_bytes = 4 << 10;
    config->event_bytes_max = 1500;
    config->transaction_bytes_max = 2000;
    config->index_cache_bytes = max_u64(config->index_cache_bytes, 1 << 20);
    swarm->faults[CL_WIPE] = true;
    swarm->faults[CL_RESTORE] = swarm->faults[CL_RETURN] = false;
}

/* The lost zone is all the harm that a bucket has to stand. */
static void prepare_zones(struct cl_swarm *swarm)
{
    swarm->faults[CL_GROW] = true;
    swarm->faults[CL_ROT] = swarm->faults[CL_WIPE] = swarm->faults[CL_GONE] = false;
    swarm->faults[CL_LOSE] = swarm->faults[CL_FRONT] = false;
}

static void prepare_grow(struct cl_swarm *swarm, struct prng *prng)
{
    struct bucket_config *config = &swarm->config;
    uint32_t first = (uint32_t)PICK(prng, 1, 1, 1, 2, 3, 3, 3, 5);
    swarm->nodes = (uint32_t)prng_range(prng, max_u64(first, 4), CL_NODES_MAX);
    swarm->birth.count = placement_replicas(config->bucket, first, first, swarm->birth.list);
    if (swarm->faults[CL_ZONES]) { /* three nodes remain without some zone */
        swarm->nodes = (uint32_t)max_u64(swarm->nodes, 5);
        swarm->birth.count = placement_replicas(config->bucket, swarm->nodes, 3, swarm->birth.list);
    }
    config->replica_count =
        placement_replicas(config->bucket, swarm->nodes, swarm->nodes, config->replicas);
    swarm->grow_mean_ns = PICK(prng, 200, 1000, 3000) * MS;
    swarm->gossip_ns_max = PICK(prng, 10, 300, 3000) * MS;
    swarm->copy_bytes_per_s = PICK(prng, 0, 0, 200, 2000) * 1000;
    swarm->gone_for_good = swarm->faults[CL_GONE] && prng_chance(prng, 700000);
    swarm->faults[CL_RESTORE] = swarm->faults[CL_RETURN] = false;
}

void cl_swarm_print(const struct cl_swarm *swarm, struct buf *out)
{
    const struct bucket_config *config = &swarm->config;
    buf_printf(out, "  nodes=%u replicas=", swarm->nodes);
    for (uint32_t i = 0; i < swarm->birth.count; i++)
        buf_printf(out, "%s%u", i > 0 ? "," : "", swarm->birth.list[i]);
    buf_printf(out, " clients=%u ops=%lu storms=%lu storm_ms<=%lu calm_ms<=%lu turn_us<=%lu\n",
               swarm->clients, swarm->ops, swarm->storms, swarm->storm_ns_max / MS,
               swarm->calm_ns_max / MS, swarm->turn_ns_max / US);
    buf_printf(
        out,
        "  partitions=%u buckets=%u bucket=%u segment=%lu compression=%d cache=%lu "
        "index_cache=%lu index_open=%lu tick_ms=%lu election_ms=%lu stale_ms=%lu uncommitted=%lu "
        "large=%lu balance=%d\n",
        config->partition_count, config->bucket_count, config->bucket, config->segment_bytes,
        config->compression, config->cache_bytes, config->index_cache_bytes,
        config->index_open_bytes, config->tick_ns / MS, config->election_timeout_ns / MS,
        config->stale_after_ns / MS, config->uncommitted_bytes_max, config->large_entry_bytes,
        config->balance_leaders);
    buf_printf(out,
               "  delay_us=%lu..%lu long_delay_ms<=%lu drop=%lu long_delay=%lu duplicate=%lu "
               "reorder=%lu split=%lu cut_ms=%lu hold=%lu bytes_per_s=%lu\n",
               swarm->delay_ns_min / US, swarm->delay_ns_max / US, swarm->long_delay_ns_max / MS,
               swarm->drop, swarm->long_delay, swarm->duplicate, swarm->reorder, swarm->split,
               swarm->cut_mean_ns / MS, swarm->hold, swarm->bytes_per_s);
    buf_printf(out,
               "  kill_ms=%lu crash_ops=%lu recovery_crash=%lu restart_ms<=%lu power_ms=%lu "
               "power_all_ms=%lu pause_ms=%lu crashes<=%lu drift_ppm<=%lu jump_ms<=%lu "
               "sync_us<=%lu threads=%u\n",
               swarm->kill_mean_ns / MS, swarm->crash_ops_mean, swarm->recovery_crash,
               swarm->restart_ns_max / MS, swarm->power_mean_ns / MS, swarm->power_all_mean_ns / MS,
               swarm->pause_mean_ns / MS, swarm->crashes_max, swarm->drift_ppm_max,
               swarm->jump_ns_max / MS, swarm->disk.sync_ns_max / US, swarm->disk.threads);
    buf_printf(out, "  run_content=%d run_file=%lu merge_bytes_per_s=%lu\n", config->run_content,
               config->run_file_bytes, config->merge_bytes_per_s);
    if (swarm->faults[CL_DELETE])
        buf_printf(out, "  within_ms=%lu erase_bytes_per_s=%lu erasures<=%lu rules=%u\n",
                   config->erase_within_ns / MS, config->erase_bytes_per_s, config->erasures_max,
                   config->rules.count);
    if (swarm->faults[CL_ORDER])
        buf_printf(out, "  wrong_clocks=%d old_ms<=%lu neighbour=%lu\n", swarm->wrong_clocks,
                   swarm->old_ns_max / MS, swarm->neighbour_chance);
    if (swarm->faults[CL_TAGS])
        buf_printf(out, "  condition_cost=%lu\n", config->condition_cost);
    cl_workload_print(&swarm->workload, out);
    buf_printf(out, "  faults:");
    for (unsigned i = 0; i < CL_FAULT_COUNT; i++) {
        if (swarm->faults[i])
            buf_printf(out, " %s", cl_fault_names[i]);
    }
    buf_printf(out, "\n");
}
