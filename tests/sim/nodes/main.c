/* Implements the command line of the simulator of whole nodes, which tests/sim/run starts. It runs
 * a range of seeds, and prints their failures and totals. Each run has a process of its own,
 * because a run frees no memory and may crash. With --plant, a known bug is switched on, and the
 * program succeeds if some seed finds it; with --trace too, the seeds run as usual.
 * --check-determinism runs each seed twice, and compares the hashes of the traces. --workers
 * chooses the clients that test schedules, queues and ECOMMIT. */
#include <getopt.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tests/sim/planted/planted.h"
#include "tests/sim/nodes/world.h"

/* Each planted bug must be found within so many seeds. */
#define PLANT_SEEDS 100U

/* The names are in the order of enum planted, from PLANT_DOLLAR_TOO_EARLY on. */
static const char *const plant_names[] = {
    "dollar-too-early",   "first-guard-dropped", "delivery-forgotten", "schedule-early",
    "delay-forgotten",    "schedule-not-loaded", "schedule-twice",     "pending-not-needed",
    "any-request-is-own", "always-intact",       "any-ticket-holds",   "conflict-before-repeat",
    "fence-times-out",    "any-resume",          "fenced-read",        "step-not-recovered",
    "copied-beyond-mark", "report-before-sync",  "config-inherited",   "closed-unbound",
    "history-missing",    "gone-early",          "always-bootstrap",   "silent-archive-empty",
    "follower-unlisted"};
#define PLANTS (sizeof plant_names / sizeof *plant_names)

struct command_line {
    struct options options;
    uint64_t seeds;
    bool checks_determinism;
};

/* A run's process writes this into shared memory. */
struct outcome {
    struct totals totals;
    char failure[sizeof((struct trace *)0)->failure];
};

_Noreturn static void usage(const char *wrong)
{
    fprintf(stderr,
            "nodes-sim: unknown: %s\nnodes-sim [--seed S] [--seeds N] [--trace] [--workers] "
            "[--check-determinism] [--plant NAME|list] [--with CLASS,...] [--without CLASS,...]\n"
            "classes:",
            wrong);
    for (unsigned i = 0; i < FAULT_CLASSES; i++)
        fprintf(stderr, " %s", fault_names[i]);
    fputc('\n', stderr);
    exit(2);
}

static unsigned find_name(const char *name, const char *const *names, unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        if (strcmp(name, names[i]) == 0)
            return i;
    }
    usage(name);
}

static int find_plant(const char *name)
{
    if (strcmp(name, "list") != 0)
        return PLANT_DOLLAR_TOO_EARLY + (int)find_name(name, plant_names, PLANTS);
    for (unsigned i = 0; i < PLANTS; i++)
        puts(plant_names[i]);
    exit(0);
}

static struct command_line parse(int argc, char **argv)
{
    static const struct option known[] = {{"seed", required_argument, NULL, 's'},
                                          {"seeds", required_argument, NULL, 'n'},
                                          {"plant", required_argument, NULL, 'p'},
                                          {"with", required_argument, NULL, '+'},
                                          {"without", required_argument, NULL, '-'},
                                          {"trace", no_argument, NULL, 't'},
                                          {"check-determinism", no_argument, NULL, 'd'},
                                          {"workers", no_argument, NULL, 'w'},
                                          {0}};
    struct command_line line = {.options.seed = 1, .seeds = 1};
    for (int key; (key = getopt_long(argc, argv, "", known, NULL)) != -1;) {
        bool *classes = key == '+' ? line.options.with : line.options.without;
        if (key == '?')
            usage(argv[optind - 1]);
        if (key == 's' || key == 'n')
            *(key == 's' ? &line.options.seed : &line.seeds) = strtoull(optarg, NULL, 10);
        if (key == 'p')
            line.options.plant = find_plant(optarg);
        for (char *name; (key == '+' || key == '-') && (name = strsep(&optarg, ",")) != NULL;)
            classes[find_name(name, fault_names, FAULT_CLASSES)] = true;
        line.options.trace |= key == 't';
        line.options.has_workers |= key == 'w';
        line.checks_determinism |= key == 'd';
    }
    /* A planted bug turns on what it needs: empty starts, a split, and the workers. */
    const int plant = line.options.plant;
    const bool is_of_start = plant >= PLANT_ALWAYS_BOOTSTRAP;
    const bool is_of_split = plant >= PLANT_FENCE_TIMES_OUT && !is_of_start;
    line.options.with[FAULT_EMPTY_START] |= is_of_start;
    line.options.with[FAULT_SPLIT] |= is_of_split || plant == PLANT_FOLLOWER_UNLISTED;
    line.options.has_workers |= plant == PLANT_GONE_EARLY ||
                                (plant >= PLANT_SCHEDULE_EARLY && plant < PLANT_FENCE_TIMES_OUT);
    return line;
}

static bool run(const struct options *options, struct outcome *outcome)
{
    int status = 0;
    *outcome = (struct outcome){.failure = "its process has crashed"};
    fflush(stdout);
    const pid_t child = fork();
    if (child == 0) {
        struct world *world = malloc(sizeof *world);
        ASSERT(world != NULL);
        const bool passed = world_run(world, options);
        outcome->totals = world->totals;
        memcpy(outcome->failure, world->trace.failure, sizeof outcome->failure);
        fflush(stdout);
        _exit(!passed);
    }
    ASSERT(child > 0 && waitpid(child, &status, 0) == child);
    return status == 0;
}

static bool run_checked(const struct command_line *line, struct outcome *outcome)
{
    if (!run(&line->options, outcome))
        return false;
    const uint64_t hash = outcome->totals.hash;
    if (!line->checks_determinism || (run(&line->options, outcome) && outcome->totals.hash == hash))
        return true;
    snprintf(outcome->failure, sizeof outcome->failure, "a second run differs");
    return false;
}

static int look_for_plant(struct options *options, struct outcome *outcome)
{
    const char *name = plant_names[options->plant - PLANT_DOLLAR_TOO_EARLY];
    for (const uint64_t end = options->seed + PLANT_SEEDS; options->seed < end; options->seed++) {
        if (run(options, outcome))
            continue;
        printf("%s: found by seed %lu: %s\n1 passed, 0 failed\n", name, options->seed,
               outcome->failure);
        return 0;
    }
    printf("%s: NOT FOUND\n0 passed, 1 failed\n", name);
    return 1;
}

int main(int argc, char **argv)
{
    struct command_line line = parse(argc, argv);
    if (!CAN_PLANT && line.options.plant != PLANT_NONE) {
        fputs(PLANTED_BUILD_NEEDED, stderr);
        return 2;
    }
    struct outcome *outcome =
        mmap(NULL, sizeof *outcome, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    ASSERT(outcome != MAP_FAILED);
    if (line.options.plant != 0 && !line.options.trace)
        return look_for_plant(&line.options, outcome);
    struct totals sum = {0};
    uint64_t failed = 0;
    for (uint64_t i = 0; i < line.seeds; i++, line.options.seed++) {
        if (!run_checked(&line, outcome)) {
            printf("seed %lu FAILED: %s\n", line.options.seed, outcome->failure);
            failed++;
        }
        const struct totals *one = &outcome->totals;
        sum.virtual_ns += one->virtual_ns;
        sum.commands += one->commands;
        sum.errors += one->errors;
        sum.events += one->events;
        sum.transfers += one->transfers;
        sum.kills += one->kills;
        sum.cuts += one->cuts;
        sum.stalls += one->stalls;
        sum.switches += one->switches;
        sum.cancels += one->cancels;
        sum.rounds += one->rounds;
        sum.disks += one->disks;
        sum.erasures += one->erasures;
        sum.losses += one->losses;
        sum.open_cases += one->open_cases;
    }
    printf("virtual_s=%lu commands=%lu errors=%lu events=%lu transfers=%lu kills=%lu cuts=%lu "
           "stalls=%lu\n"
           "switches=%lu cancels=%lu rounds=%lu broken_disks=%lu erasures=%lu losses=%lu "
           "open_cases=%lu\n"
           "%lu passed, %lu failed\n",
           sum.virtual_ns / SECOND, sum.commands, sum.errors, sum.events, sum.transfers, sum.kills,
           sum.cuts, sum.stalls, sum.switches, sum.cancels, sum.rounds, sum.disks, sum.erasures,
           sum.losses, sum.open_cases, line.seeds - failed, failed);
    return failed > 0;
}
