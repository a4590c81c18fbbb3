/* Tests *gaps*: the remembered ranges of a log in which a filter has found nothing, which later
 * scans skip. A gap at the end of a log is *open*, and grows with each new event until one passes.
 * Gaps must never cover an event that their filter wants, a quiet filter's gap keeps up with the
 * log, and the memory is bounded. Each filter here wants one event type.
 *
 * A gap is {partition, from, to}, without `to`. It counts in one partition's sequence numbers or,
 * with GAP_OF_ORDER, in the positions of the order over all partitions. gaps_show_event reports a
 * new event, which closes the open gaps of the filters that may want it. The last argument of
 * gaps_add says that the scan was costly; only such a scan adds a gap, and others only extend
 * one. */
#include "proto/gaps.h"

#include <stdio.h>

#include "proto/deletion.h"
#include "tests/sim/prng.h"
#include "tests/unit/run.h"

#define NAMES      6U
#define PARTITIONS 3U
#define EVENTS_MAX 2000U

static const char *const names[NAMES] = {"a", "b", "c", "d", "e", "f"};

/* The model has a log of event types for each partition. Index PARTITIONS is the global order. */
struct world {
    struct gaps gaps;
    struct filter *filters[NAMES];
    uint8_t log[PARTITIONS + 1][EVENTS_MAX];
    uint64_t end[PARTITIONS + 1];
};

static struct filter *filter_of(const char *name)
{
    struct buf words = {0};
    struct filter *filter = NULL;
    rec_pack_filter_word(&words,
                         &(struct rec_filter_word){.is_name = true, .text = span_str(name)});
    ck_assert_int_eq(filter_new(buf_span(&words), &filter), ERR_OK);
    buf_release(&words);
    return filter;
}

static uint32_t partition_at(uint32_t log)
{
    return log == PARTITIONS ? GAP_OF_ORDER : log;
}

static uint64_t end_of(void *ctx, uint32_t partition)
{
    return ((struct world *)ctx)->end[min_u64(partition, PARTITIONS)];
}

static void append(struct world *world, uint32_t partition, uint8_t name)
{
    gaps_show_event(&world->gaps, partition, world->end[partition], world->end[PARTITIONS],
                    &(struct filter_event){.stream = span_str("s"), .name = span_str(names[name])});
    world->log[partition][world->end[partition]++] = name;
    world->log[PARTITIONS][world->end[PARTITIONS]++] = name;
}

/* Scans as a reader does: skips a gap, reads up to `count` events or to the first match, and adds
 * the new gap. Returns how many events it has skipped. */
static uint64_t scan(struct world *world, uint32_t log, uint8_t name, uint64_t from, uint64_t count)
{
    const struct gap_reader reader = {.filters = {world->filters[name]}};
    struct gap gap = {.to = from};
    (void)gaps_find(&world->gaps, &reader, partition_at(log), from, &gap);
    const uint64_t begin = min_u64(gap.to, world->end[log]);
    if (memchr(world->log[log] + from, name, begin - from) != NULL)
        ck_abort_msg("an event is skipped between %lu and %lu", from, begin);
    uint64_t at = begin;
    while (at < min_u64(world->end[log], begin + count) && world->log[log][at] != name)
        at++;
    gaps_add(&world->gaps, &reader,
             (struct gap){partition_at(log), begin, at == world->end[log] ? GAP_OPEN : at}, true);
    return begin - from;
}

static void begin(struct world *world)
{
    *world = (struct world){0};
    gaps_init(&world->gaps, 1);
    for (uint32_t i = 0; i < NAMES; i++)
        world->filters[i] = filter_of(names[i]);
}

static void end(struct world *world)
{
    gaps_release(&world->gaps);
    ck_assert(world->gaps.bytes == 0 && !gaps_are_open(&world->gaps));
    for (uint32_t i = 0; i < NAMES; i++)
        filter_free(world->filters[i]);
}

START_TEST(no_wanted_event_is_skipped)
{
    struct prng prng = {(uint64_t)_i};
    struct world world;
    uint64_t skipped = 0;
    begin(&world);
    while (world.end[PARTITIONS] < EVENTS_MAX) {
        const uint8_t name = (uint8_t)prng_below(&prng, NAMES);
        const uint32_t log = (uint32_t)prng_below(&prng, PARTITIONS + 1);
        const uint64_t back = prng_below(&prng, min_u64(world.end[log], 100) + 1);
        append(&world, log % PARTITIONS, prng_below(&prng, 10) == 0 ? name : 0);
        for (uint64_t left = prng_below(&prng, 4); left > 0; left--)
            skipped += scan(&world, log, (uint8_t)prng_below(&prng, NAMES), world.end[log] - back,
                            prng_range(&prng, 1, 30));
        if (prng_below(&prng, 200) == 0)
            gaps_close_all(&world.gaps, end_of, &world);
    }
    ck_assert_uint_gt(skipped, EVENTS_MAX);
    end(&world);
}
END_TEST

START_TEST(a_quiet_filter_scans_nothing_again)
{
    struct world world;
    begin(&world);
    for (uint32_t i = 0; i < 500; i++)
        append(&world, 0, 0);
    /* Others have been further on, and have left as many gaps as are kept: four for each filter and
     * partition. */
    for (uint64_t from = 400; from < 480; from += 10)
        (void)scan(&world, 0, 1, from, 5);
    for (uint64_t from = 0; from < 500; from += 50)
        (void)scan(&world, 0, 1, 0, 50);
    for (uint32_t i = 0; i < 500; i++)
        append(&world, 0, 0);
    ck_assert_uint_eq(scan(&world, 0, 1, 0, 1), 1000);
    /* The index of filters has spared the new events any comparison with this one. */
    ck_assert_uint_eq(world.gaps.clues.compared, 0);
    append(&world, 0, 1);
    append(&world, 0, 0);
    ck_assert(!gaps_are_open(&world.gaps));
    ck_assert_uint_eq(scan(&world, 0, 1, 0, 1), 1000);
    end(&world);
}
END_TEST

/* Readers share gaps only if both filters and `skips_erased` are equal. A filter for the type of
 * erased events gets none, because an erasure could give an event in a gap that type. */
START_TEST(gaps_belong_to_one_kind_of_reader)
{
    struct world world;
    struct gap gap;
    begin(&world);
    struct filter *const *filters = world.filters;
    struct filter *erased = filter_of(ERASED_NAME);
    const struct gap_reader readers[] = {{.filters = {filters[0], filters[1]}},
                                         {.filters = {filters[0]}, .skips_erased = true},
                                         {.filters = {filters[0]}},
                                         {.filters = {erased}}};
    for (uint32_t i = 0; i < 4; i++) {
        ck_assert(!gaps_find(&world.gaps, &readers[i], 0, 5, &gap));
        gaps_add(&world.gaps, &readers[i], (struct gap){0, 0, 10}, false);
        ck_assert(!gaps_find(&world.gaps, &readers[i], 0, 5, &gap));
        gaps_add(&world.gaps, &readers[i], (struct gap){0, 0, 10}, true);
        ck_assert(gaps_find(&world.gaps, &readers[i], 0, 5, &gap) == (i < 3));
    }
    filter_free(erased);
    end(&world);
}
END_TEST

/* Each of the added filters takes over 500 bytes, so together they exceed the limit. */
START_TEST(the_filters_used_least_recently_are_forgotten)
{
    struct world world;
    struct gap gap;
    begin(&world);
    const struct gap_reader used = {.filters = {world.filters[0]}};
    const struct gap_reader unused = {.filters = {world.filters[1]}};
    gaps_add(&world.gaps, &used, (struct gap){0, 0, GAP_OPEN}, true);
    gaps_add(&world.gaps, &unused, (struct gap){0, 0, GAP_OPEN}, true);
    for (uint32_t i = 0; i < GAPS_BYTES_MAX / 500; i++) {
        char name[256];
        (void)snprintf(name, sizeof name, "%0250u", i);
        struct gap_reader reader = {.filters = {filter_of(name)}};
        gaps_add(&world.gaps, &reader, (struct gap){0, 0, GAP_OPEN}, true);
        filter_free((struct filter *)reader.filters[0]);
        if (world.gaps.bytes > GAPS_BYTES_MAX || !gaps_find(&world.gaps, &used, 0, 0, &gap))
            ck_abort_msg("with %u filters and %lu bytes", i, world.gaps.bytes);
    }
    ck_assert(!gaps_find(&world.gaps, &unused, 0, 0, &gap));
    end(&world);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("gaps");
    tcase_set_timeout(tcase, 60);
    tcase_add_loop_test(tcase, no_wanted_event_is_skipped, 0, 10);
    tcase_add_test(tcase, a_quiet_filter_scans_nothing_again);
    tcase_add_test(tcase, gaps_belong_to_one_kind_of_reader);
    tcase_add_test(tcase, the_filters_used_least_recently_are_forgotten);
    return run_case(tcase);
}
