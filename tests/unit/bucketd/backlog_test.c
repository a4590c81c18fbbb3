/* Tests that a deletion or a group's request isn't slowed or blocked by what others have left in
 * the bucket: pending events of other streams under the same partition key, uncommitted deletions,
 * and consumers that are gone.
 *
 * The group "g" reads the streams "job-own" and "job-other" by their category. A deletion in
 * "job-own" must find that stream's *pending* (delivered, but unacknowledged) events: a trim with
 * ACKED stops at the first, and other deletions acknowledge them. After 16 events of other streams,
 * that search *leaps* ahead by way of the stream's own versions.
 *
 * All events are in partition 0, and a *place* is an event's partition and sequence number. The
 * `ledger` has the groups' state as committed, and as `newest` with the leader's uncommitted
 * changes. DELETION_KEEP with the default number 0 trims all events, and DELETION_EVENTS erases
 * single versions. let_pass runs the bucket in virtual time, and WITHIN_NS is one second. */
#include <time.h>

#include "bucketd/core/bucket_internal.h"
#include "common/limits.h"
#include "tests/sim/prng.h"
#include "tests/unit/bucketd/deletion_run.h"
#include "tests/unit/run.h"

#define EVENTS_MAX 4400U

struct world {
    struct bucket_run *run;
    uint32_t token;
    uint32_t count, own_count;
    uint32_t own[EVENTS_MAX]; /* the sequence of each version of the stream "job-own" */
};

static struct msg_group_reply ask_group(struct world *world, const char *name,
                                        struct msg_group_req req)
{
    req.key = span_str("$ce-job");
    req.group = span_str(name);
    req.token = ++world->token;
    req.count = GROUP_EVENTS_MAX;
    req.bytes = 1U << 20;
    const struct msg reply =
        ask(world->run, &(struct msg){.tag = TAG_group_req, .u.group_req = req});
    ck_assert_int_eq(reply.tag, TAG_group_reply);
    return reply.u.group_reply;
}

static struct msg_group_reply read_as(struct world *world, const char *group, const char *consumer)
{
    return ask_group(world, group,
                     (struct msg_group_req){.op = GROUP_READ, .consumer = span_str(consumer)});
}

static struct world *world_new(void)
{
    struct world *world = calloc(1, sizeof *world);
    ck_assert_ptr_nonnull(world);
    struct bucket_run *run = world->run = bucket_run_new();
    run->config.segment_bytes = 4U << 20;
    run->config.lease_ns = 1000 * HOUR_NS;
    run->config.deliveries_max = run->config.pending_max = EVENTS_MAX;
    bucket_run_open(run);
    (void)ask_group(world, "g", (struct msg_group_req){.op = GROUP_CREATE});
    return world;
}

static void world_free(struct world *world)
{
    bucket_run_free(world->run);
    free(world);
}

static struct groups *groups_of(const struct world *world)
{
    return &world->run->bucket->ledger.newest;
}

static bool is_pending(const struct world *world, uint32_t sequence)
{
    return group_find_pending(groups_at(groups_of(world), 0), (struct group_place){0, sequence}) !=
           NULL;
}

static void add(struct world *world, bool is_own)
{
    if (is_own)
        world->own[world->own_count++] = world->count;
    world->count++;
    bucket_run_send(world->run, 0, is_own ? "job-own" : "job-other", 1);
}

/* Delivers all events to the consumer "ann", so that they are pending. */
static void deliver(struct world *world)
{
    bucket_run_settle(world->run);
    struct group *group = groups_at(groups_of(world), 0);
    (void)read_as(world, "g", "ann");
    while (group->parts->next < world->count)
        (void)read_as(world, "g", "ann");
}

static void acknowledge(struct world *world, uint32_t version)
{
    struct buf places = {0};
    place_pack(&places, (struct group_place){0, world->own[version]});
    (void)ask_group(world, "g",
                    (struct msg_group_req){.op = GROUP_ACK, .places = buf_span(&places)});
    buf_release(&places);
    ck_assert(!is_pending(world, world->own[version]));
}

/* Sends this deletion for "job-own", and returns how many events it has deleted. */
static uint64_t delete_own(struct world *world, struct rec_deletion_ask wanted)
{
    wanted.partition_key = bucket_run_key(0);
    wanted.stream = span_str("job-own");
    const struct msg reply =
        store(world->run, deletions_key(0), world->run->appended++,
              (struct rec_new_event){.stream = span_str(DELETIONS_STREAM)}, &wanted);
    ck_assert_int_eq(reply.tag, TAG_append_reply);
    return reply.u.append_reply.deleted;
}

static const struct rec_deletion_ask trim_acked = {.kind = DELETION_KEEP, .flags = DELETION_ACKED};

/* The other stream has more pending events than a trim or a deletion reads. */
START_TEST(a_backlog_of_other_streams_is_leapt_over)
{
    struct world *world = world_new();
    for (uint32_t i = 0; i < 3; i++)
        add(world, true);
    deliver(world);
    for (uint32_t i = 0; i < 3; i++)
        acknowledge(world, i);
    for (uint32_t i = 0; i < 2100; i++)
        add(world, false);
    add(world, true);
    deliver(world);
    const uint64_t version = 3;
    ck_assert_uint_eq(delete_own(world, trim_acked), 3);
    ck_assert_uint_eq(
        delete_own(world, (struct rec_deletion_ask){.kind = DELETION_EVENTS,
                                                    .versions = span_of(&version, sizeof version)}),
        1);
    /* The deletion's own entry has acknowledged its event, so that no sweep had to follow. Only
     * then does `acknowledging` have the deletion's id, and otherwise it is nil. */
    ck_assert(!is_pending(world, world->own[version]));
    ck_assert(!uuid_equal(&world->run->bucket->consumers.acknowledging, &(struct uuid){{0}}));
    ck_assert_uint_eq(delete_own(world, trim_acked), 1);
    world_free(world);
}
END_TEST

/* Stretches of both streams alternate, some shorter and some longer than a leap's distance. */
START_TEST(leaps_miss_no_pending_event)
{
    struct prng prng = {(uint64_t)_i};
    struct world *world = world_new();
    for (uint32_t stretch = 0; stretch < 12; stretch++) {
        for (uint64_t left = prng_range(&prng, 1, stretch % 2 == 0 ? 50 : 20); left > 0; left--)
            add(world, stretch % 2 == 1);
    }
    deliver(world);
    const uint32_t acknowledged = (uint32_t)prng_below(&prng, world->own_count);
    for (uint32_t version = 0; version < acknowledged; version++)
        acknowledge(world, version);
    ck_assert_uint_eq(delete_own(world, trim_acked), acknowledged);

    struct buf versions = {0};
    bool is_erased[EVENTS_MAX] = {0};
    for (uint64_t version = acknowledged; version < world->own_count; version++) {
        is_erased[version] = version == world->own_count - 1 || prng_below(&prng, 20) == 0;
        if (is_erased[version])
            BUF_PUSH(uint64_t, &versions, version);
    }
    (void)delete_own(
        world, (struct rec_deletion_ask){.kind = DELETION_EVENTS, .versions = buf_span(&versions)});
    for (uint32_t version = acknowledged; version < world->own_count; version++)
        ck_assert(is_pending(world, world->own[version]) == !is_erased[version]);
    ck_assert_uint_eq(groups_of(world)->pending,
                      world->count - acknowledged - BUF_COUNT(uint64_t, &versions));
    buf_release(&versions);
    world_free(world);
}
END_TEST

static uint64_t cpu_ns(void)
{
    struct timespec now;
    ck_assert_int_eq(clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now), 0);
    return ((uint64_t)now.tv_sec * 1000 * NS_PER_MS) + (uint64_t)now.tv_nsec;
}

/* Sends a trim of "job-own", and leaves it uncommitted. */
static void send_trim(struct bucket_run *run, uint64_t below)
{
    const struct uuid key = deletions_key(0);
    uint8_t random[16] = {0};
    struct buf events = {0}, asks = {0};
    store_u32(random + 12, run->appended++);
    rec_pack_new_event(
        &events, &(struct rec_new_event){.event_id = uuid_event_id(1, uuid_hash(&key), random),
                                         .stream = span_str(DELETIONS_STREAM)});
    rec_pack_deletion_ask(&asks, &(struct rec_deletion_ask){.kind = DELETION_BELOW,
                                                            .partition_key = bucket_run_key(0),
                                                            .stream = span_str("job-own"),
                                                            .number = below});
    bucket_on_message(run->bucket, 1,
                      &(struct msg){.tag = TAG_append_req,
                                    .u.append_req = {.flags = APPEND_DELETES,
                                                     .partition_key = key,
                                                     .count = 1,
                                                     .events = buf_span(&events),
                                                     .deletes = buf_span(&asks)}});
    buf_release(&events);
    buf_release(&asks);
}

/* Returns the CPU time of ten pairs of queries. deletions_will_take tells whether an uncommitted
 * entry deletes a version. deletions_first takes a stream's first version at the end of the log,
 * and returns the one that readers must see. The time is the least of 20 tries, so that a busy
 * machine doesn't count. */
static uint64_t cost_of_questions_ns(const struct deletions *deletions)
{
    uint64_t least_ns = UINT64_MAX;
    for (uint32_t try = 0; try < 20; try++) {
        const uint64_t before_ns = cpu_ns();
        uint64_t answers = 0;
        for (uint32_t i = 0; i < 10; i++)
            answers += deletions_will_take(deletions, 0, span_str("job-own"), EVENTS_MAX) +
                       deletions_first(deletions, 0, span_str("job-other"), 1);
        least_ns = min_u64(least_ns, cpu_ns() - before_ns);
        ck_assert_uint_eq(answers, 10);
    }
    return least_ns;
}

START_TEST(no_question_walks_the_uncommitted_deletions)
{
    enum { QUEUED = 1000 };
    struct world *world = world_new();
    const struct deletions *deletions = &world->run->bucket->deletions;
    const struct span own = span_str("job-own");
    for (uint32_t i = 0; i <= QUEUED; i++)
        add(world, true);
    bucket_run_settle(world->run);
    send_trim(world->run, 1);
    bucket_run_settle(world->run);
    send_trim(world->run, 2);
    const uint64_t few_ns = cost_of_questions_ns(deletions);
    for (uint32_t below = 3; below <= QUEUED; below++)
        send_trim(world->run, below);
    ck_assert_uint_lt(cost_of_questions_ns(deletions), 10 * few_ns);
    ck_assert_uint_eq(deletions_first(deletions, 0, own, QUEUED), 1);
    ck_assert(deletions_will_take(deletions, 0, own, QUEUED - 1));
    ck_assert(!deletions_will_take(deletions, 0, own, QUEUED));
    bucket_run_settle(world->run);
    ck_assert_uint_eq(deletions_first(deletions, 0, own, QUEUED), QUEUED);
    ck_assert_uint_eq(erasures_count(&deletions->queued), 0);
    world_free(world);
}
END_TEST

/* Consumers without pending events expire after an idle day, although nobody reads their group.
 * There are more of them than one log entry expires. Of "ann", "has only asked" and the numbered
 * ones, only "ann" with her pending event and "7", which has asked again, stay. */
START_TEST(idle_consumers_expire)
{
    enum { NAMED = 1100 };
    struct world *world = world_new();
    add(world, true);
    deliver(world);
    (void)ask_group(world, "left", (struct msg_group_req){.op = GROUP_CREATE, .number = 1});
    (void)read_as(world, "left", "has only asked");
    for (uint32_t i = 0; i < NAMED; i++) {
        char name[16];
        const struct span consumer = span_of(name, (size_t)snprintf(name, sizeof name, "%u", i));
        (void)ask_group(world, "left",
                        (struct msg_group_req){.op = GROUP_ADD_CONSUMER, .consumer = consumer});
    }
    let_pass(world->run, 23 * HOUR_NS);
    ck_assert_uint_eq(groups_of(world)->consumers, NAMED + 2);
    (void)read_as(world, "left", "7");
    let_pass(world->run, (2 * HOUR_NS) + NS_PER_MS);
    ck_assert_uint_eq(groups_of(world)->consumers, 2);
    restart(world->run);
    const struct groups *committed = &world->run->bucket->ledger.committed;
    ck_assert_uint_eq(committed->consumers, 2);
    ck_assert_ptr_nonnull(group_find_consumer(groups_at(committed, 0), span_str("ann")));
    ck_assert_ptr_nonnull(group_find_consumer(groups_at(committed, 1), span_str("7")));
    world_free(world);
}
END_TEST

/* The streams alternate, so leaps are of no use, and a deletion skips 2,000 events at most. */
START_TEST(what_lies_beyond_the_reads_of_a_deletion_is_acknowledged_later)
{
    enum { PAIRS = 2100 };
    struct world *world = world_new();
    for (uint32_t i = 0; i < 2 * PAIRS; i++)
        add(world, i % 2 == 0);
    deliver(world);
    (void)delete_own(world, (struct rec_deletion_ask){.kind = DELETION_KEEP});
    ck_assert(uuid_is_nil(&world->run->bucket->consumers.acknowledging));
    let_pass(world->run, WITHIN_NS);
    ck_assert_uint_eq(groups_of(world)->pending, PAIRS);
    world_free(world);
}
END_TEST

/* The three trims are the entries idx + 1 to idx + 3. The first is committed, and the third is
 * truncated from the log (*cut*). */
START_TEST(readers_see_each_trim_when_it_is_committed_and_none_that_is_cut)
{
    struct world *world = world_new();
    struct deletions *deletions = &world->run->bucket->deletions;
    const struct span own = span_str("job-own");
    for (uint32_t i = 0; i < 3; i++)
        add(world, true);
    bucket_run_settle(world->run);
    const uint64_t idx = stats_of(world->run).commit_idx;
    for (uint64_t below = 1; below <= 3; below++)
        send_trim(world->run, below);
    ck_assert_uint_eq(deletions_first(deletions, 0, own, 3), 0);
    deletions_on_commit(deletions, idx + 1);
    ck_assert_uint_eq(deletions_first(deletions, 0, own, 3), 1);
    deletions_on_cut(deletions, idx + 3);
    ck_assert(deletions_will_take(deletions, 0, own, 1));
    ck_assert(!deletions_will_take(deletions, 0, own, 2));
    world_free(world);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("backlog");
    tcase_set_timeout(tcase, 120);
    tcase_add_test(tcase, a_backlog_of_other_streams_is_leapt_over);
    tcase_add_loop_test(tcase, leaps_miss_no_pending_event, 0, 20 / (int)test_stride());
    tcase_add_test(tcase, no_question_walks_the_uncommitted_deletions);
    tcase_add_test(tcase, idle_consumers_expire);
    tcase_add_test(tcase, what_lies_beyond_the_reads_of_a_deletion_is_acknowledged_later);
    tcase_add_test(tcase, readers_see_each_trim_when_it_is_committed_and_none_that_is_cut);
    return run_case(tcase);
}
