/* Generates the load with which lasting.c, in the simulator of whole nodes, measures throughput. A
 * crowd is any number of clients that repeat one kind of operation until they are dismissed. Each
 * adds what it completes to world->crowd_work: a count of operations, or the bytes of replies for
 * far loads and pages of `$all`. A stream is "far" from a node that has no replica of it.
 *
 * Streams are numbered as in oracle.c: the first ORACLE_ORDERS are the orders, which crowds load,
 * and the last two are hot streams that only crowds write. `$all` is all events in one order.
 * roles_append and actor_ask wait for the reply, and return false after an error or a timeout. */
#include <stdio.h>

#include "tests/sim/nodes/roles.h"

#define FILLER_BYTES 10000U
#define READ_TRIES   20U
#define ID_LEN       48U
/* The pause between operations. A client library would pause after an error, and quick replies
 * would be costly to simulate. */
#define PAUSE_NS (20 * MS)

/* One operation. Returns the work that it has completed. */
typedef uint64_t crowd_step(struct actor *actor);

static uint64_t append(struct actor *actor)
{
    return roles_append(actor, probe_stream(prng_next(&actor->prng)), "*", 1000);
}

static uint64_t append_much(struct actor *actor)
{
    return roles_append(actor, probe_stream(prng_next(&actor->prng)), "*", FILLER_BYTES);
}

/* Counts the fourth reply, that of EXEC. */
static uint64_t commit_two_keys(struct actor *actor)
{
    actor_send(actor, "MULTI");
    for (uint32_t stream = ORACLE_STREAMS - 2; stream < ORACLE_STREAMS; stream++)
        actor_send(actor, "XADD %s * event_name Noted payload %u:%lu", name_of(actor, stream),
                   stream, oracle_send(&actor->world->oracle, stream));
    actor_send(actor, "EXEC");
    for (size_t replies = 0; replies < 3; replies++)
        actor_read(actor);
    return actor_read(actor);
}

static uint64_t load_order(struct actor *actor, uint32_t stream)
{
    return actor_ask(actor, "XREVRANGE %s + - COUNT 20", name_of(actor, stream)) ? actor->reply.len
                                                                                 : 0;
}

static uint64_t load_far_order(struct actor *actor)
{
    for (;;) {
        const uint32_t stream = (uint32_t)prng_below(&actor->prng, ORACLE_ORDERS);
        if (crowd_is_far(actor->world, actor->node, stream))
            return load_order(actor, stream);
    }
}

static uint64_t load_old_events(struct actor *actor)
{
    const uint32_t stream = (uint32_t)prng_below(&actor->prng, ORACLE_ORDERS);
    const uint64_t from = prng_below(&actor->prng, oracle_length(&actor->world->oracle, stream));
    return actor_ask(actor, "XRANGE %s %lu + COUNT 5", name_of(actor, stream), from);
}

/* An id in `$all` begins with a time in milliseconds, so this reads what crowd_fill has
 * appended. */
static uint64_t page_all(struct actor *actor)
{
    const uint64_t from_ms = NODE_EPOCH_MS + actor->world->filled_ns / MS;
    return actor_ask(actor, "XRANGE $all %lu + COUNT 20", from_ms) ? actor->reply.len : 0;
}

/* Adds a job, takes one and acknowledges it. */
static uint64_t work_in_group(struct actor *actor)
{
    const uint32_t stream = ORACLE_STREAMS - 1;
    const char *name = name_of(actor, stream);
    char id[ID_LEN];
    struct entry entry;
    size_t at = 0;
    if (!roles_append(actor, stream, "*", FILLER_BYTES))
        return 0;
    actor_ask(actor, "XREADGROUP GROUP crowd c%u COUNT 1 STREAMS %s >", actor->number, name);
    if (actor_got(actor, "NOGROUP"))
        actor_ask(actor, "XGROUP CREATE %s crowd $", name);
    if (!actor_next_entry(actor, &at, &entry))
        return 0;
    snprintf(id, sizeof id, "%.*s", (int)entry.id.len, entry.id.ptr);
    return actor_ask(actor, "XACK %s crowd %s", name, id);
}

/* Appends a large event and reads it at any node, or fails the run. The read may be refused while
 * other readers fetch the event. The event of version N has the id "N-1", so a read after N-0
 * begins with it. */
static uint64_t move_large_event(struct actor *actor)
{
    struct world *world = actor->world;
    const uint32_t stream = ORACLE_STREAMS - 2;
    if (!roles_append(actor, stream, "*", LARGE_EVENT_BYTES - 1024))
        trace_fail(&world->trace, "the large event isn't appended");
    const uint64_t version = oracle_length(&world->oracle, stream) - 1;
    actor_disconnect(actor);
    actor->node = (uint32_t)prng_below(&actor->prng, world->node_count);
    for (unsigned tries = 0; tries == 0 || (tries < READ_TRIES && actor_got(actor, "TRYAGAIN"));
         tries++)
        actor_ask(actor, "XREAD BLOCK 30000 STREAMS %s %lu-0", name_of(actor, stream), version);
    if (actor->reply.len < LARGE_EVENT_BYTES - 1024)
        trace_fail(&world->trace, "the large event isn't read");
    actor->is_dismissed = true;
    return 1;
}

static const struct {
    crowd_step *step;
    uint64_t pause_ns;
    bool is_on_one_node;
} kinds[] = {
    [CROWD_STEADY] = {append, PAUSE_NS, false},
    [CROWD_APPENDS] = {append_much, PAUSE_NS, false},
    [CROWD_KEYS] = {commit_two_keys, MS, false},
    [CROWD_FAR_LOADS] = {load_far_order, PAUSE_NS, true},
    [CROWD_OLD_LOADS] = {load_old_events, PAUSE_NS, true},
    [CROWD_ALL] = {page_all, PAUSE_NS, true},
    [CROWD_GROUP] = {work_in_group, PAUSE_NS, false},
    [CROWD_LARGE_EVENT] = {move_large_event, 0, true},
};

static void take_part(struct actor *actor)
{
    struct world *world = actor->world;
    const enum crowd_kind kind = world->crowd_kind;
    actor->patience_ns = world->crowd_patience_ns;
    while (!actor->is_dismissed) {
        const uint64_t work = kinds[kind].step(actor);
        world->crowd_work += work;
        actor_sleep(actor, kinds[kind].pause_ns);
    }
}

void crowd_grow(struct world *world, enum crowd_kind kind, uint32_t node, uint32_t count)
{
    world->crowd_kind = kind;
    for (uint32_t i = 0; i < count; i++) {
        const uint32_t at = kinds[kind].is_on_one_node ? node : i % world->node_count;
        BUF_PUSH(struct actor *, &world->crowd, actor_begin(world, take_part, at));
    }
}

void crowd_disperse(struct world *world)
{
    for (size_t i = 0; i < BUF_COUNT(struct actor *, &world->crowd); i++)
        actor_dismiss(BUF_ITEMS(struct actor *, &world->crowd)[i]);
    world->crowd.len = 0;
}

bool crowd_is_far(const struct world *world, uint32_t node, uint32_t stream)
{
    return !world->machines[node].replicas[roles_bucket_of(world, stream)].is_placed;
}

static void fill_orders(struct actor *actor)
{
    for (uint32_t i = 0; i < ORACLE_ORDERS * 10; i++)
        roles_append(actor, i % ORACLE_ORDERS, "*", FILLER_BYTES);
}

void crowd_fill(struct world *world, uint32_t node)
{
    world->filled_ns = world->sched.now_ns;
    actor_begin(world, fill_orders, node);
}
