/* Simulates the users of a netd, the process that serves clients, who read events by position,
 * their number in the global order, through the real netd/order. They read ranges in both
 * directions, follow live events, and ask for the end of the store. They tell the oracle
 * (cl_oracle_order.c), which compares that with the logs, each event that they get, and each range
 * in which they get none (a gap). This file itself checks that events come in order and pass the
 * filter, and that the end is at or above each position that was acknowledged before the
 * question.
 *
 * A reader's `next` is the first position that it hasn't passed, and `left` how many events it
 * still wants. The store is known to reach `covered`. Events that were stored before positions
 * began have computed ones, up to POSITION_OLD_END. Later positions are about nanoseconds. */
#include "tests/sim/cluster/cl_client_internal.h"
#include "tests/sim/cluster/cl_internal.h"
#include "tests/sim/cluster/model_tags.h"

/* These chances are in millionths, for each turn of a client. */
#define BEGIN_CHANCE 100000u
#define QUIT_CHANCE  10000u

static void begin(struct cl_reader *reader, bool follows);
static uint64_t draw_position(struct cl_client *client);
static void end(struct cl_reader *reader);
static void take_events(void *ctx);
static void take(struct cl_reader *reader, const struct rec_stored_event *event);
static void pass(struct cl_reader *reader, uint64_t last);
static void find_end(void *ctx);

static uint64_t acked(const struct cl_client *client)
{
    return max_u64(client->cluster->positions.acked, POSITION_OLD_END);
}

void readers_release(struct cl_client *client)
{
    for (uint32_t i = 0; i < CL_READERS; i++)
        end(&client->readers.list[i]);
    order_waiter_leave(&client->readers.waiter);
    client->readers.acked = 0;
}

/* Starts, ends and wakes readers. Reader 0 follows live events, and must get everything when the
 * faults have ended. A reader that has failed tries again from where it is. `readers->acked` is 0
 * unless a question for the end is open. */
void readers_turn(struct cl_client *client)
{
    struct cl_readers *readers = &client->readers;
    struct prng *prng = &client->positions.prng;
    const bool works = client->finish == FINISH_NOT;
    const bool begins = works && client->cluster->ops < client->cluster->swarm.ops;
    for (uint32_t i = 0; i < CL_READERS; i++) {
        struct cl_reader *reader = &readers->list[i];
        reader->client = client;
        if (reader->is_open && begins && prng_chance(prng, QUIT_CHANCE)) {
            end(reader);
        } else if (reader->is_open && reader->reader.waiter.failure.err != ERR_OK) {
            reader_seek(&reader->reader, reader->reader.config.range);
            take_events(reader);
        } else if (reader->is_open && !begins && reader->reader.idle.is_asleep) {
            take_events(reader); /* a subscription does this to report its position */
        } else if (!reader->is_open &&
                   (begins ? prng_chance(prng, BEGIN_CHANCE) : !works && i == 0)) {
            begin(reader, i == 0);
        }
    }
    if (readers->acked == 0 && begins && prng_chance(prng, BEGIN_CHANCE)) {
        readers->acked = acked(client);
        readers->end = (struct store_end){0};
        readers->waiter = (struct order_waiter){.wake = find_end, .ctx = client};
        find_end(client);
    }
}

bool readers_are_idle(const struct cl_client *client)
{
    const struct cl_reader *list = client->readers.list;
    for (uint32_t i = 1; i < CL_READERS; i++) {
        if (list[i].is_open)
            return false;
    }
    return client->readers.acked == 0 && list[0].is_open &&
           list[0].next > oracle_last_position(client->cluster->oracle);
}

static void begin(struct cl_reader *reader, bool follows)
{
    struct cl_client *client = reader->client;
    struct prng *prng = &client->positions.prng;
    const uint64_t low = prng_chance(prng, 200000) ? 0 : draw_position(client);
    const uint64_t high =
        follows || prng_chance(prng, 600000) ? POSITION_MAX : max_u64(low, draw_position(client));
    const bool reverse = !follows && prng_chance(prng, 400000);
    const struct reader_config config = {
        .range = {.from = reverse ? high : low, .to = reverse ? low : high, .reverse = reverse},
        .filters = {prng_chance(prng, 300000) ? tags_invent_filter(client, prng) : NULL},
        .wake = take_events,
        .ctx = reader};
    *reader = (struct cl_reader){.client = client,
                                 .is_open = true,
                                 .next = config.range.from,
                                 .covered = acked(client),
                                 .left = follows ? UINT64_MAX : prng_range(prng, 1, 150)};
    reader_init(&reader->reader, &client->netd.order, &config);
    if (follows)
        reader_follow(&reader->reader);
    take_events(reader);
}

/* Draws a position among the events that were stored before positions began, at a known event, or
 * some time before that. */
static uint64_t draw_position(struct cl_client *client)
{
    struct prng *prng = &client->positions.prng;
    const uint64_t known = prng_chance(prng, 500000) ? client->positions.told : acked(client);
    if (known < POSITION_FLOOR || prng_chance(prng, 100000))
        return position_of_old(prng_below(prng, 8), prng_below(prng, 50));
    return known + 1 - prng_below(prng, prng_chance(prng, 500000) ? 3 : 3 * SECOND);
}

static void end(struct cl_reader *reader)
{
    if (reader->is_open)
        reader_release(&reader->reader);
    reader->is_open = false;
}

/* Takes events until the reader must wait, has reached its end, or wants no more. The real reader
 * moves `range->from` past what it has ruled out, which is a gap, too. */
static void take_events(void *ctx)
{
    struct cl_reader *reader = ctx;
    const struct order_range *range = &reader->reader.config.range;
    const struct rec_stored_event *event;
    enum order_step step = ORDER_READY;
    while (reader->left > 0 &&
           (step = reader_peek(&reader->reader, reader->left, &event)) == ORDER_READY) {
        take(reader, event);
        reader_pop(&reader->reader);
    }
    if (step == ORDER_END)
        pass(reader, range->reverse ? range->to : min_u64(range->to, reader->covered));
    else if (reader->reader.follows && range->from > reader->next)
        pass(reader, range->from - 1);
    if (step == ORDER_END || step == ORDER_READY)
        end(reader);
}

static void take(struct cl_reader *reader, const struct rec_stored_event *event)
{
    struct cl_client *client = reader->client;
    const struct reader_config *config = &reader->reader.config;
    const uint64_t position = stored_event_position(event);
    const bool reverse = config->range.reverse;
    const uint64_t low = reverse ? config->range.to : reader->next;
    const uint64_t high = reverse ? reader->next : config->range.to;
    if (position < low || position > high ||
        !facts_pass(facts_of_stored(event), config->filters[0]))
        trace_fail(&client->cluster->trace,
                   "[one order] client %u gets the event at %lu; it wants some from %lu to %lu",
                   client->index, position, low, high);
    oracle_on_delivered(client->cluster->oracle, client->index, event);
    pass(reader, reverse ? position + 1 : position - 1);
    client->positions.told = max_u64(client->positions.told, event->position);
    reader->next = reverse ? position - 1 : position + 1;
    reader->covered = max_u64(reader->covered, position);
    reader->left--;
}

/* Reports that the reader has got no event from `next` up to `last`. Beyond `covered`, events may
 * still come. */
static void pass(struct cl_reader *reader, uint64_t last)
{
    const bool reverse = reader->reader.config.range.reverse;
    oracle_on_gap(reader->client->cluster->oracle,
                  (struct order_gap){.from = reverse ? last : reader->next,
                                     .to = reverse ? min_u64(reader->next, reader->covered) : last,
                                     .filter = reader->reader.config.filters[0],
                                     .whose = reader->client->index});
    reader->next = last + 1;
}

/* Asks for the end of the store, as EPOSITION does. Later appends must exceed the answer
 * (`barrier`). A `crippled` run has lost events for good. */
static void find_end(void *ctx)
{
    struct cl_client *client = ctx;
    struct cl_readers *readers = &client->readers;
    struct cluster *cluster = client->cluster;
    const enum order_step step =
        promises_end(client->netd.order.promises, &readers->end, &readers->waiter);
    if (step == ORDER_PENDING)
        return;
    if (step == ORDER_READY && readers->end.position < readers->acked && !cluster->crippled)
        trace_fail(&cluster->trace, "[the end] client %u is told %lu; %lu was acknowledged before",
                   client->index, readers->end.position, readers->acked);
    if (step == ORDER_READY)
        cluster->positions.barrier = max_u64(cluster->positions.barrier, readers->end.position);
    order_waiter_leave(&readers->waiter);
    readers->acked = 0;
}
