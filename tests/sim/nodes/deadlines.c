/* Tests scheduled events in the simulator of whole nodes. Each client has streams of its own. It
 * schedules an event in one, replaces the schedule, or cancels it by a plain append or a trim. A
 * schedule is stored as an event `$scheduled`, and when it fires, a copy of type `Due` follows. Any
 * later append to the stream, or a trim that removes the schedule, ends it.
 *
 * A copy must directly follow its own schedule, so none comes twice or after a cancellation, and it
 * must not come early. In the end no schedule may still wait, and no acknowledged event may be
 * missing from a stream that wasn't trimmed. */
#include <stdlib.h>

#include "tests/sim/nodes/roles.h"

#define DELAY_MS_MAX 12000U
/* A client comes back to its last few streams. */
#define RECENT 4U

struct deadline {
    uint64_t length; /* the stream's acknowledged length */
    bool may_be_trimmed;
};

/* Checks the last reply, which is a whole stream. An event's `token` is the number in its payload:
 * the time in ms before which its schedule must not fire. Returns the stream's length. */
static uint64_t judge(struct actor *actor, uint64_t number, bool *ret_waits)
{
    struct entry entry, before = {0};
    uint64_t length = 0;
    for (size_t at = 0; actor_next_entry(actor, &at, &entry); before = entry) {
        length = entry.version + 1;
        if (!span_equal(entry.type, span_str("Due")))
            continue;
        if (!span_equal(before.type, span_str("$scheduled")) || before.token != entry.token)
            trace_fail(&actor->world->trace,
                       "deadline-%u-%lu has a copy at version %lu, whose schedule had ended",
                       actor->number, number, entry.version);
        const uint64_t came_ms = min_u64(entry.timestamp, time_of_day_ms(actor));
        if (came_ms < entry.token)
            trace_fail(&actor->world->trace, "deadline-%u-%lu comes %lu ms early", actor->number,
                       number, entry.token - came_ms);
    }
    *ret_waits = span_equal(before.type, span_str("$scheduled"));
    return length;
}

static bool load(struct actor *actor, uint64_t number)
{
    return actor_ask(actor, "XRANGE deadline-%u-%lu - +", actor->number, number);
}

static bool schedule(struct actor *actor, uint64_t number)
{
    const uint64_t delay_ms = prng_below(&actor->prng, PICK(&actor->prng, 5, 500, DELAY_MS_MAX));
    const uint64_t due_ms = time_of_day_ms(actor) + delay_ms;
    const bool is_relative = prng_chance(&actor->prng, 500000);
    char *padding = roles_padding(actor, PICK(&actor->prng, 0, 100, PADDING_BYTES_MAX));
    const char *trim = prng_chance(&actor->prng, 200000) ? "MAXLEN 0 ACKED " : "";
    const bool is_stored =
        actor_ask(actor, "XADD deadline-%u-%lu %s* event_name Due %s %lu payload 0:%lu:%s",
                  actor->number, number, trim, is_relative ? "delay" : "due",
                  is_relative ? delay_ms : due_ms, due_ms, padding);
    free(padding);
    return is_stored;
}

/* Transactions lock the keys of the stream and of the one before it, while their schedules may be
 * due. A name in braces gives a stream the partition key of the stream of that name. Each
 * transaction has four replies. */
static void lock_keys(struct actor *actor, uint64_t number)
{
    const uint64_t count = prng_range(&actor->prng, 1, 8);
    for (uint64_t i = 0; i < count; i++) {
        actor_send(actor, "MULTI");
        actor_send(actor, "XADD beside-{deadline-%u-%lu} * event_name Moved", actor->number,
                   number);
        actor_send(actor, "XADD beside-{deadline-%u-%lu} * event_name Moved", actor->number,
                   number - 1);
        actor_send(actor, "EXEC");
    }
    for (uint64_t replies = 0; replies < 4 * count; replies++) {
        if (!actor_read(actor)) {
            actor_disconnect(actor);
            return;
        }
    }
}

/* Of eight choices, three schedule, two cancel by an append, one cancels by a trim, and two wait
 * for the next event and check the stream. The event of version N has the id "N-1". */
static void change(struct actor *actor, uint64_t number, struct deadline *deadline)
{
    const uint64_t choice = deadline->length == 0 ? 0 : prng_below(&actor->prng, 8);
    bool waits;
    if (choice < 3 ? schedule(actor, number)
                   : choice < 5 && actor_ask(actor, "XADD deadline-%u-%lu * event_name Paid",
                                             actor->number, number)) {
        deadline->length = version_of(actor_item(actor).text) + 1;
    } else if (choice == 5) {
        deadline->may_be_trimmed = true;
        actor_ask(actor, "XTRIM deadline-%u-%lu MAXLEN 0", actor->number, number);
    } else if (choice > 5) {
        actor_ask(actor, "XREAD BLOCK 500 STREAMS deadline-%u-%lu %lu-1", actor->number, number,
                  deadline->length - 1);
        if (load(actor, number))
            judge(actor, number, &waits);
    }
}

static void audit(struct actor *actor, uint64_t number, const struct deadline *deadline)
{
    bool waits = false;
    const uint64_t length = load(actor, number) ? judge(actor, number, &waits) : UINT64_MAX;
    if (length == UINT64_MAX || waits || (length < deadline->length && !deadline->may_be_trimmed))
        trace_fail(&actor->world->trace, "the schedule of deadline-%u-%lu is lost", actor->number,
                   number);
    actor->world->totals.events += length;
}

/* Runs one client while the faults last (PHASE_WORK), and audits its streams at the end of the run.
 * roles_wander sometimes moves it to another node. */
void deadlines_keep(struct actor *actor)
{
    struct world *world = actor->world;
    struct buf list = {0};
    for (; world->phase == PHASE_WORK; roles_think(actor, 600 * MS), roles_wander(actor)) {
        if (list.len == 0 || prng_chance(&actor->prng, 400000))
            BUF_PUSH(struct deadline, &list, (struct deadline){0});
        const uint64_t count = BUF_COUNT(struct deadline, &list);
        const uint64_t number = count - 1 - prng_below(&actor->prng, min_u64(count, RECENT));
        change(actor, number, &BUF_ITEMS(struct deadline, &list)[number]);
        if (number > 0 && prng_chance(&actor->prng, 300000))
            lock_keys(actor, number);
    }
    world->writers--;
    while (world->phase != PHASE_AUDITED)
        actor_sleep(actor, SECOND);
    for (uint64_t i = 0; i < BUF_COUNT(struct deadline, &list); i++)
        audit(actor, i, &BUF_ITEMS(struct deadline, &list)[i]);
}
