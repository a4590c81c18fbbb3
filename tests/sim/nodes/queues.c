/* Tests job queues in the simulator of whole nodes. Producers add jobs to streams, and trim these
 * in every way that has the option ACKED, which spares what a consumer group still needs. Each job
 * belongs to two groups, whose consumers fail some jobs with a delay, and sometimes crash.
 *
 * Each group must get each acknowledged job, and none before its delay has ended. In the end, a
 * trim must empty every queue.
 *
 * XNACK FAIL gives a job back, to be delivered again after its DELAY or the group's BACKOFF.
 * XCFGSET sets a stream's retention policy. `$ce-queue` is the category, all streams queue-N
 * together, and its group delivers a stream's next job only after the one before. A job's token is
 * the second number in its payload. actor_ask returns false after an error or a timeout, and
 * PHASE_WORK lasts as long as the faults. */
#include <stdio.h>
#include <stdlib.h>

#include "tests/sim/nodes/roles.h"

#define QUEUES       3U
#define BACKOFF_MS   300U
#define DELAY_MS_MAX 6000U
#define DRAIN_NS     (60 * SECOND)
#define NAME_LEN     48U

/* A job's two groups: an unordered one on its stream, and an ordered one on the streams'
 * category. */
enum group { GROUP_OF_STREAM, GROUP_ORDERED, GROUPS };

struct queued_job {
    bool is_stored;
    struct attempt {
        bool is_handled, has_failed;
        uint64_t delayed_ns; /* when XNACK had its reply */
        uint64_t until_ms;
    } by[GROUPS];
};

struct delivery {
    char id[NAME_LEN];
    uint64_t token;
};

/* A token is a job's index. */
static struct queued_job *job_of(struct world *world, uint64_t token)
{
    ASSERT(token < BUF_COUNT(struct queued_job, &world->jobs));
    return &BUF_ITEMS(struct queued_job, &world->jobs)[token];
}

static void create_groups(struct actor *actor)
{
    for (uint32_t i = 0; i <= QUEUES; actor_sleep(actor, 20 * MS)) {
        const bool is_new =
            i < QUEUES
                ? actor_ask(actor,
                            "XGROUP CREATE queue-%u work 0 MKSTREAM LEASE 1500 BACKOFF %u 900", i,
                            BACKOFF_MS)
                : actor_ask(actor, "XGROUP CREATE $ce-queue work 0 BACKOFF %u 900 ORDER %s",
                            BACKOFF_MS, actor->world->options.seed % 2 ? "STREAM" : "KEY");
        i += is_new || actor_got(actor, "BUSYGROUP");
    }
}

static void produce(struct actor *actor, uint64_t queue)
{
    struct world *world = actor->world;
    const uint64_t token = BUF_COUNT(struct queued_job, &world->jobs);
    BUF_PUSH(struct queued_job, &world->jobs, (struct queued_job){0});
    char *padding = roles_padding(actor, PICK(&actor->prng, 0, 100, PADDING_BYTES_MAX));
    const bool is_stored =
        actor_ask(actor, "XADD queue-%lu %s* event_name Job payload 0:%lu:%s", queue,
                  prng_chance(&actor->prng, 200000) ? "MAXLEN 1 ACKED " : "", token, padding);
    job_of(world, token)->is_stored = is_stored;
    free(padding);
}

static void trim(struct actor *actor, uint64_t queue)
{
    static const char *const settings[] = {"MAXLEN 1 ACKED", "MAXAGE 1 ACKED", "PERSIST"};
    const uint64_t choice = prng_below(&actor->prng, 3);
    struct entry entry;
    size_t at = 0;
    if (choice == 0)
        actor_ask(actor, "XTRIM queue-%lu MAXLEN 0 ACKED", queue);
    else if (choice == 1)
        actor_ask(actor, "XCFGSET queue-%lu %s", queue, settings[prng_below(&actor->prng, 3)]);
    else if (actor_ask(actor, "XRANGE queue-%lu - + COUNT 1", queue) &&
             actor_next_entry(actor, &at, &entry))
        actor_ask(actor, "XDELEX queue-%lu ACKED IDS 2 %lu-1 %lu-1", queue, entry.version,
                  entry.version + prng_range(&actor->prng, 1, 4));
}

void queues_produce(struct actor *actor)
{
    create_groups(actor);
    for (; actor->world->phase == PHASE_WORK; roles_think(actor, SECOND), roles_wander(actor)) {
        const uint64_t queue = prng_below(&actor->prng, QUEUES);
        if (prng_chance(&actor->prng, 700000))
            produce(actor, queue);
        else
            trim(actor, queue);
    }
    actor->world->writers--;
}

/* A job fails at most once in a group, since a second XNACK may end the first one's delay. */
static void fail(struct actor *actor, enum group group, const char *key, const struct delivery *job)
{
    const bool backs_off = prng_chance(&actor->prng, 300000);
    const uint64_t wait_ms = backs_off ? BACKOFF_MS : prng_below(&actor->prng, DELAY_MS_MAX);
    const uint64_t until_ms = time_of_day_ms(actor) + wait_ms;
    job_of(actor->world, job->token)->by[group].has_failed = true;
    const bool is_answered =
        backs_off
            ? actor_ask(actor, "XNACK %s work FAIL IDS 1 %s", key, job->id)
            : actor_ask(actor, "XNACK %s work FAIL IDS 1 %s DELAY %lu", key, job->id, wait_ms);
    struct attempt *attempt = &job_of(actor->world, job->token)->by[group];
    if (!is_answered || resp_text_number(actor_item(actor).text) != 1)
        return;
    attempt->delayed_ns = actor->world->sched.now_ns;
    attempt->until_ms = until_ms;
}

/* Handles or fails one job. Returns false if the rest of the batch must be left: the job's stream
 * must wait, or the consumer has crashed. */
static bool work(struct actor *actor, enum group group, const char *key, const struct delivery *job)
{
    struct attempt *attempt = &job_of(actor->world, job->token)->by[group];
    const bool may_fail = actor->world->phase == PHASE_WORK;
    if (may_fail && prng_chance(&actor->prng, 30000))
        return false;
    if (may_fail && !attempt->has_failed && prng_chance(&actor->prng, 200000)) {
        fail(actor, group, key, job);
        return group == GROUP_OF_STREAM;
    }
    attempt->is_handled = true;
    return group == GROUP_OF_STREAM && prng_chance(&actor->prng, 300000)
               ? actor_ask(actor, "XACKDEL %s work ACKED IDS 1 %s", key, job->id)
               : actor_ask(actor, "XACK %s work %s", key, job->id);
}

/* A delay binds only the reads that were sent after XNACK had its reply. */
static void take_deliveries(struct actor *actor, enum group group, uint64_t asked_ns,
                            struct buf *deliveries)
{
    struct entry entry;
    deliveries->len = 0;
    for (size_t at = 0; actor_next_entry(actor, &at, &entry);) {
        const struct attempt *attempt = &job_of(actor->world, entry.token)->by[group];
        if (attempt->delayed_ns < asked_ns && time_of_day_ms(actor) < attempt->until_ms)
            trace_fail(&actor->world->trace, "job %lu comes %lu ms before its delay ends",
                       entry.token, attempt->until_ms - time_of_day_ms(actor));
        struct delivery delivery = {.token = entry.token};
        snprintf(delivery.id, sizeof delivery.id, "%.*s", (int)entry.id.len, entry.id.ptr);
        BUF_PUSH(struct delivery, deliveries, delivery);
    }
}

/* Reads the groups of all keys in turn. */
void queues_consume(struct actor *actor)
{
    struct world *world = actor->world;
    struct buf deliveries = {0};
    create_groups(actor);
    for (uint32_t turn = actor->number; world->phase != PHASE_AUDITED;
         turn++, roles_think(actor, 100 * MS), roles_wander(actor)) {
        const enum group group = turn % (QUEUES + 1) < QUEUES ? GROUP_OF_STREAM : GROUP_ORDERED;
        const uint64_t asked_ns = world->sched.now_ns;
        char key[NAME_LEN] = "$ce-queue";
        if (group == GROUP_OF_STREAM)
            snprintf(key, sizeof key, "queue-%u", turn % (QUEUES + 1));
        actor_ask(actor, "XREADGROUP GROUP work c%u COUNT %lu BLOCK 200 %sSTREAMS %s >",
                  actor->number, PICK(&actor->prng, 1, 10, 1000),
                  prng_chance(&actor->prng, 300000) ? "CLAIM 500 " : "", key);
        take_deliveries(actor, group, asked_ns, &deliveries);
        for (size_t i = 0; i < BUF_COUNT(struct delivery, &deliveries) &&
                           work(actor, group, key, &BUF_ITEMS(struct delivery, &deliveries)[i]);)
            i++;
    }
}

/* Returns the first stored job that some group hasn't handled, or the number of jobs if there is
 * none. */
static uint64_t first_unhandled(struct world *world)
{
    uint64_t token = 0;
    for (; token < BUF_COUNT(struct queued_job, &world->jobs); token++) {
        const struct queued_job *job = job_of(world, token);
        if (job->is_stored &&
            !(job->by[GROUP_OF_STREAM].is_handled && job->by[GROUP_ORDERED].is_handled))
            break;
    }
    return token;
}

static bool trims_to_nothing(struct actor *actor, uint32_t queue)
{
    return actor_ask(actor, "XTRIM queue-%u MAXLEN 0 ACKED", queue) &&
           actor_ask(actor, "XLEN queue-%u", queue) &&
           resp_text_number(actor_item(actor).text) == 0;
}

void queues_audit(struct actor *actor)
{
    struct world *world = actor->world;
    const uint64_t until_ns = world->sched.now_ns + DRAIN_NS;
    const uint64_t count = BUF_COUNT(struct queued_job, &world->jobs);
    uint32_t queue = 0;
    while (queue < QUEUES && world->sched.now_ns < until_ns) {
        if (first_unhandled(world) == count && trims_to_nothing(actor, queue))
            queue++;
        else
            actor_sleep(actor, SECOND);
    }
    if (first_unhandled(world) < count)
        trace_fail(&world->trace, "job %lu is gone, though a group needs it",
                   first_unhandled(world));
    else if (queue < QUEUES)
        trace_fail(&world->trace, "queue-%u keeps jobs that no group needs", queue);
    world->totals.events += count;
    world->phase = PHASE_AUDITED;
}
