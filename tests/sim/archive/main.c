/* Runs the archive's simulator (world.h), for tests/sim/run --archive:
 *
 * archive-sim [--seed S] [--seeds N] [--trace] [--plant NAME|list]
 *
 * The archive is the copy of a bucket's (shard's) log in object storage, which the process archived
 * uploads from the leader. A *cut* is a position at which a restore can end. A seed determines the
 * settings and all faults of a run, which has these phases in virtual time:
 *
 * 1. Appends, compactions, failovers, stops and storage faults happen at random. In some runs the
 *    bucket begins as the child of a split, and is uploaded without cuts until the switch.
 * 2. In some runs one fault, the obstacle, remains, and must not hold up the other work.
 * 3. All faults end, and the archive must become complete and compact.
 * 4. The store idles for an hour, in which it may list once and must upload nothing.
 * 5. The leader stops during a short outage of the storage, and must still complete the archive.
 *
 * A run in which a copy of the store writes to the same archive (has_fork) is exempt from most of
 * these demands, which the oracle_* and health_* functions check. The first violation fails a run.
 * --plant turns on a known mistake, and succeeds only if one of the first PLANT_SEEDS seeds
 * fails. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "common/assert.h"
#include "tests/sim/archive/world.h"

#define TICK_MS     1000
#define FAULTS_MS   1500000
#define STAGED_MS   100000
#define CALM_MS     400000
#define HOUR_MS     3600000
#define PLANT_SEEDS 2000U

/* Draws one second's appends and faults; draw(world, n) is a random number below n. With
 * `has_laggards` only leaders compact, and they lead longer. A deposed leader goes on for up to
 * 20 s. The last node belongs to the copy of the store, whose log is histories[1]. */
static void disturb(struct world *world)
{
    struct node *leader = &world->nodes[world->leader];
    struct node *copy = &world->nodes[REPLICAS];
    for (uint64_t i = draw(world, 100) == 0 ? 60 : draw(world, 3) / 2; i > 0; i--)
        log_append(world, &world->histories[0]);
    if (world->has_deletions && draw(world, 60) == 0)
        log_compact(world, world->has_laggards ? leader : &world->nodes[draw(world, REPLICAS)]);
    if (leader->stop_until_ms == 0 && !world->is_staged &&
        draw(world, world->has_laggards ? 800 : 200) == 0)
        node_stop(world, leader);
    if (leader->stop_until_ms == 0 &&
        draw(world, world->has_laggards ? 400 : 100) == 0) { /* a failover or a restart */
        const bool all_compact =
            world->has_deletions && !world->has_laggards && draw(world, 2) == 0;
        for (unsigned i = 0; i < REPLICAS && all_compact; i++)
            log_compact(world, &world->nodes[i]);
        leader->leads_until_ms = world->now_ms + 1 + (int64_t)draw(world, 20000);
        world->leader = (unsigned)draw(world, REPLICAS);
        node_lead(world, &world->nodes[world->leader]);
    }
    if (world->has_losses && stored_count(world) > 0 && draw(world, 300) == 0)
        health_damage(world);
    if (copy->history != 0 && draw(world, 2) == 0)
        log_append(world, &world->histories[1]);
    if (world->has_fork && copy->history == 0 && draw(world, 300) == 0) {
        world->histories[1] = world->histories[0];
        world->histories[1].shared_idx = world->histories[0].last;
        copy->history = 1;
        copy->edition = copy->told = leader->edition;
        node_lead(world, copy);
    }
}

static void go_on_calmly(struct world *world)
{
    if (draw(world, 3) == 0)
        log_append(world, &world->histories[0]);
    if (world->now_ms > FAULTS_MS + (CALM_MS / 2))
        oracle_on_calm(world);
}

static void run_for(struct world *world, int64_t ms)
{
    const int64_t end_ms = world->now_ms + ms;
    int64_t tick_ms = world->has_faults || world->has_appends ? world->now_ms : end_ms;
    while (world->now_ms < end_ms && world->failure == NULL) {
        storage_turn(world);
        if (world->now_ms >= tick_ms) {
            if (world->has_faults)
                disturb(world);
            else
                go_on_calmly(world);
            tick_ms += TICK_MS;
        }
        int64_t next_ms = earlier(tick_ms, end_ms);
        for (unsigned i = 0; i < NODES; i++)
            next_ms = earlier(next_ms, node_turn(world, &world->nodes[i]));
        for (size_t i = 0; i < BUF_COUNT(struct request, &world->requests); i++)
            next_ms = earlier(next_ms, BUF_ITEMS(struct request, &world->requests)[i].at_ms);
        world->now_ms = next_ms > world->now_ms ? next_ms : world->now_ms + 1;
    }
}

/* The switch kills each node's archived, and ordinary ones take over what was uploaded. */
static void run_until_switch(struct world *world)
{
    run_for(world, STAGED_MS);
    if (world->failure == NULL && world->puts == 0)
        world->failure = "a split's child isn't uploaded before the switch";
    world->is_staged = false;
    for (unsigned i = 0; i < NODES; i++)
        node_exit(&world->nodes[i]);
    node_lead(world, &world->nodes[world->leader]);
}

/* The outage outlasts the first pauses of the usual backoff. */
static void stop_in_outage(struct world *world)
{
    for (unsigned i = 0; i < 5; i++)
        log_append(world, &world->histories[0]);
    world->outage_until_ms = world->now_ms + 3500;
    node_stop(world, &world->nodes[world->leader]);
    run_for(world, 2 * STOP_MS);
    if (world->failure == NULL && !world->was_stop_complete)
        world->failure = "a stop doesn't outlast a short outage";
}

/* Runs one seed. Returns the first violation, or NULL. With `has_losses` the storage damages
 * objects. `undo_ms` is how long the archive keeps deleted events, and `keeps_ms` how long the
 * storage is declared to keep deleted objects. */
static const char *run_seed(uint64_t seed, enum planted plant, bool traces)
{
    struct world *world = calloc(1, sizeof *world);
    ASSERT(world != NULL);
    world->random = seed * 0x9e3779b97f4a7c15U;
    world->planted = (int)plant;
    world->traces = traces;
    world->now_ms = 1;
    recovery_point_init(&world->point, world->now_ms);
    world->has_faults = true;
    world->has_fork = draw(world, 5) == 0;
    world->has_losses = !world->has_fork && draw(world, 4) == 0;
    world->has_deletions = draw(world, 4) > 0;
    world->has_laggards = world->has_deletions && draw(world, 4) == 0;
    world->undo_ms = draw(world, 2) == 0 ? UNDO_MS : 0;
    world->keeps_ms = draw(world, 3) == 0 ? 200000 : 0;
    world->obstacle = draw(world, 2) == 0 ? OBSTACLE_NONE : (enum obstacle)draw(world, OBSTACLES);
    world->obstacle_hangs = draw(world, 2) == 0;
    world->rotates_keys = draw(world, 4) == 0;
    world->is_staged = !world->has_fork && draw(world, 5) == 0;
    versions_init(world);
    while (world->histories[0].position < 2)
        log_append(world, &world->histories[0]);
    node_lead(world, &world->nodes[0]);
    if (world->is_staged)
        run_until_switch(world);
    run_for(world, FAULTS_MS - world->now_ms + 1);
    world->has_faults = false;
    if (world->rotates_keys) { /* the last restart brings the new key */
        /* Another bucket takes a position, so the next cut may have no new entry. */
        world->histories[0].position++;
        node_exit(&world->nodes[world->leader]);
        node_lead(world, &world->nodes[world->leader]);
    }
    if (world->obstacle != OBSTACLE_NONE && !world->has_fork && !world->has_losses) {
        world->has_appends = true;
        run_for(world, CALM_MS);
        world->has_appends = false;
        run_for(world, 3 * UNDO_MS);
        oracle_beside_obstacle(world);
    }
    world->obstacle = OBSTACLE_NONE;
    for (unsigned i = 0; i < REPLICAS && world->has_deletions; i++)
        log_compact(world, &world->nodes[i]);
    run_for(world, HOUR_MS + (3 * UNDO_MS)); /* a listing finds losses and late objects */
    oracle_at_rest(world);
    health_at_rest(world);
    const uint64_t puts = world->puts;
    const uint64_t lists = world->lists + world->version_lists;
    run_for(world, HOUR_MS);
    if (world->failure == NULL && !world->has_fork &&
        (world->puts > puts || world->lists + world->version_lists > lists + 1))
        world->failure = "an idle store makes requests";
    if (!world->has_fork)
        stop_in_outage(world);
    const char *failure = world->failure;
    for (unsigned i = 0; i < NODES; i++) {
        node_exit(&world->nodes[i]);
        shipper_release(&world->nodes[i].shipper);
    }
    buf_release(&world->objects);
    buf_release(&world->requests);
    buf_release(&world->old_versions);
    free(world);
    return failure;
}

/* Looks for a seed that exposes the named mistake, and returns the exit status. The name "list"
 * prints all names instead. */
static int find_plant(const char *name)
{
    static const char *const names[] = {"no-rewrites",  "all-own",     "no-in-flight",
                                        "no-undo",      "own-erased",  "no-parts",
                                        "false-stored", "stale-point", "first-page",
                                        "no-tag",       "early-stop",  "cut-before-switch"};
    const char *failure = NULL;
    if (!CAN_PLANT && strcmp(name, "list") != 0) {
        fputs(PLANTED_BUILD_NEEDED, stderr);
        return 2;
    }
    for (unsigned i = 0; i < sizeof names / sizeof *names; i++) {
        uint64_t seed = 0;
        if (strcmp(name, "list") == 0)
            printf("%s\n", names[i]);
        if (strcmp(name, names[i]) != 0)
            continue;
        while (failure == NULL && seed < PLANT_SEEDS)
            failure = run_seed(++seed, PLANT_NO_REWRITES + i, false);
        printf("%s: seed %" PRIu64 ": %s\n%d passed, %d failed\n", name, seed,
               failure != NULL ? failure : "NOT FOUND", failure != NULL, failure == NULL);
    }
    return failure == NULL && strcmp(name, "list") != 0;
}

int main(int argc, char **argv)
{
    uint64_t first = 1;
    uint64_t count = 1;
    bool traces = false;
    for (int i = 1; i < argc; i++) {
        if (strcmp(argv[i], "--plant") == 0 && i + 1 < argc)
            return find_plant(argv[i + 1]);
        if (strcmp(argv[i], "--seed") == 0 && i + 1 < argc) {
            first = strtoull(argv[++i], NULL, 10);
        } else if (strcmp(argv[i], "--seeds") == 0 && i + 1 < argc) {
            count = strtoull(argv[++i], NULL, 10);
        } else if (strcmp(argv[i], "--trace") == 0) {
            traces = true;
        } else {
            fprintf(stderr, "archive-sim: unknown option %s\n", argv[i]);
            return 2;
        }
    }
    uint64_t failed = 0;
    for (uint64_t seed = first; seed < first + count; seed++) {
        const char *failure = run_seed(seed, PLANT_NONE, traces);
        if (failure != NULL)
            printf("seed %" PRIu64 " FAILED: %s\n", seed, failure);
        failed += failure != NULL;
    }
    printf("%" PRIu64 " passed, %" PRIu64 " failed\n", count - failed, failed);
    return failed > 0;
}
