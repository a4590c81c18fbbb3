/* Tests ECOMMIT, which appends events atomically if all its guards hold, in the simulator of whole
 * nodes. Clients ("clerks") compete to submit the same commands, and send each request again until
 * it is answered. These must hold:
 * - A transfer between two wallets is committed by at most one request, right after the versions
 *   that it expected. Later requests are told that they repeat it.
 * - A commit that rests on content that was erased since the read is refused. A late copy of an
 *   erasure takes no newer event.
 * - An acknowledgement with the ticket of an earlier delivery is refused, so each task has one
 *   result.
 * - A projection that reads by checkpoints finds both events of a transfer exactly once, or
 *   neither.
 *
 * REQUEST is an idempotency key, so the retry of a committed request is answered as committed.
 * COMMAND names a business command, of which any other request is a `repeat`, whatever its guards
 * say. EXPECT requires a stream's last version. INTACT requires that nothing in it was erased since
 * the read that gave the token. ACK acknowledges a consumer group's event, and needs the ticket of
 * its latest delivery. A guard that fails gives WRONGVER. actor_ask returns false after an error or
 * a timeout, and roles_wander sometimes moves the client to another node. */
#include <stdio.h>

#include "tests/sim/nodes/roles.h"

#define WALLETS  5U
#define WORD_LEN 64U

/* A transfer has one event in each of two wallets. Their payload is its index. */
struct transfer {
    bool is_done;     /* somebody was told so */
    bool has_winner;  /* somebody was told `committed` */
    bool is_doubtful; /* a copy of a refused request may have come late */
    uint32_t projected;
};

struct word {
    char text[WORD_LEN];
};

struct stream_state {
    struct word last, token;
};

enum answer { ANSWER_COMMITTED, ANSWER_REPEAT, ANSWER_CONFLICT };

static struct transfer *transfer_of(struct world *world, uint64_t number)
{
    ASSERT(number < BUF_COUNT(struct transfer, &world->transfers));
    return &BUF_ITEMS(struct transfer, &world->transfers)[number];
}

static struct word word_of(struct resp_item item)
{
    struct word word = {"empty"};
    if (item.type != RESP_ITEM_NULL)
        snprintf(word.text, sizeof word.text, "%.*s", (int)item.text.len, item.text.ptr);
    return word;
}

static void pause_and_move(struct actor *actor)
{
    actor_sleep(actor, 50 * MS);
    roles_wander(actor);
}

static struct stream_state read_state(struct actor *actor, const char *kind, uint64_t number,
                                      const char *level)
{
    while (!actor_ask(actor, "ESCAN %s-%lu + - STATE CONSISTENCY %s COUNT 0", kind, number, level))
        pause_and_move(actor);
    return (struct stream_state){word_of(*actor_value(actor, "last")),
                                 word_of(*actor_value(actor, "token"))};
}

/* Sends an ECOMMIT until it is answered, and frees the clauses. Now and then the client hangs up,
 * so that two copies of the request are under way. */
static enum answer commit(struct actor *actor, struct buf *clauses, bool *ret_has_copies)
{
    const uint64_t id = prng_below(&actor->prng, UINT32_MAX) << 8 | actor->number;
    for (*ret_has_copies = false;; *ret_has_copies = true, pause_and_move(actor)) {
        actor_send(actor, "ECOMMIT REQUEST %lx %.*s", id, (int)clauses->len, clauses->ptr);
        if (prng_chance(&actor->prng, 100000)) {
            roles_think(actor, 5 * MS);
            actor_disconnect(actor);
        } else if (actor_read(actor) || actor_got(actor, "WRONGVER")) {
            break;
        } else if (actor_got(actor, "EXISTS")) {
            trace_fail(&actor->world->trace, "request %lx is taken for another one", id);
        }
    }
    buf_release(clauses);
    if (actor_got(actor, "WRONGVER"))
        return ANSWER_CONFLICT;
    return span_equal(actor_value(actor, "outcome")->text, span_str("repeat")) ? ANSWER_REPEAT
                                                                               : ANSWER_COMMITTED;
}

static void expect_conflict(struct actor *actor, struct buf *clauses, const char *why)
{
    bool has_copies;
    if (prng_chance(&actor->prng, 700000))
        buf_printf(clauses, " EVENT forbidden-%lu Done -", prng_below(&actor->prng, WALLETS));
    if (commit(actor, clauses, &has_copies) != ANSWER_CONFLICT)
        trace_fail(&actor->world->trace, "c%u commits, though %s", actor->number, why);
}

/* The reply's versions follow the header of their array, so callers find the first at index 1. */
static void expect_next(struct actor *actor, const struct word *last, struct resp_item version)
{
    const uint64_t next = strcmp(last->text, "empty") == 0 ? 0 : strtoull(last->text, NULL, 10) + 1;
    if (resp_text_number(version.text) != next)
        trace_fail(&actor->world->trace, "c%u commits, but not behind version %s", actor->number,
                   last->text);
}

/* Submits transfer `number`. If it is known to be done, the request may have a wrong expected
 * version or no events (`is_refusal`), and must still be answered as a repeat. */
static void submit(struct actor *actor, uint64_t number)
{
    struct world *world = actor->world;
    const uint64_t from = number % WALLETS;
    const uint64_t to = (from + 1 + number / WALLETS % (WALLETS - 1)) % WALLETS;
    const struct stream_state payer = read_state(actor, "wallet", from, "node");
    const struct stream_state payee = read_state(actor, "wallet", to, "node");
    const bool was_done = transfer_of(world, number)->is_done;
    const bool is_refusal = was_done && prng_chance(&actor->prng, 300000);
    struct buf clauses = {0};
    bool has_copies;
    buf_printf(&clauses, "COMMAND wallet-%lu %lu EXPECT wallet-%lu %s INTACT wallet-%lu %s", from,
               number, from, payer.last.text, from, payer.token.text);
    buf_printf(&clauses, " EXPECT wallet-%lu %s", to,
               was_done && prng_chance(&actor->prng, 500000) ? "empty" : payee.last.text);
    if (!is_refusal)
        buf_printf(&clauses, " EVENT wallet-%lu Got %lu EVENT wallet-%lu Paid %lu", to, number,
                   from, number);
    const enum answer answer = commit(actor, &clauses, &has_copies);
    struct transfer *transfer = transfer_of(world, number);
    if (was_done && answer != ANSWER_REPEAT)
        trace_fail(&world->trace, "transfer %lu was done, and is no repeat", number);
    else if (answer == ANSWER_COMMITTED && transfer->has_winner)
        trace_fail(&world->trace, "two requests have committed transfer %lu", number);
    else if (answer == ANSWER_COMMITTED) {
        expect_next(actor, &payee.last, actor_value(actor, "versions")[1]);
        expect_next(actor, &payer.last, actor_value(actor, "versions")[2]);
    }
    transfer->has_winner |= answer == ANSWER_COMMITTED;
    transfer->is_done |= answer != ANSWER_CONFLICT;
    transfer->is_doubtful |= answer == ANSWER_CONFLICT && has_copies;
}

/* Appends an event to the clerk's own stream of this kind, and returns its version. */
static struct word append(struct actor *actor, const char *kind)
{
    struct buf clauses = {0};
    bool has_copies;
    buf_printf(&clauses, "EVENT %s-%u Made -", kind, actor->number);
    ASSERT(commit(actor, &clauses, &has_copies) == ANSWER_COMMITTED);
    return word_of(actor_value(actor, "versions")[1]);
}

/* Puts an erasure and an append between a read and its commit, and then sends a late copy of the
 * erasure. */
static void decide_on_erased(struct actor *actor)
{
    const char *how = prng_chance(&actor->prng, 500000) ? "THROUGH" : "VERSIONS";
    const struct word erased = append(actor, "consent");
    const struct stream_state read = read_state(actor, "consent", actor->number, "node");
    struct buf clauses = {0};
    while (!actor_ask(actor, "EERASE consent-%u %s %s", actor->number, how, erased.text))
        pause_and_move(actor);
    const struct word newer = append(actor, "consent");
    buf_printf(&clauses, "EXPECT consent-%u %s INTACT consent-%u %s", actor->number, newer.text,
               actor->number, read.token.text);
    expect_conflict(actor, &clauses, "what it has read is erased");
    actor_ask(actor, "EERASE consent-%u %s %s", actor->number, how, erased.text);
    if (strcmp(read_state(actor, "consent", actor->number, "linearizable").last.text, newer.text) !=
        0)
        trace_fail(&actor->world->trace, "a copy of an erasure takes a newer event");
}

/* Waits for the one open event of the clerk's group. Returns the ticket, which names this
 * delivery. */
static struct word await_delivery(struct actor *actor)
{
    for (;; pause_and_move(actor)) {
        if (!actor_ask(actor,
                       "XREADGROUP GROUP work c BLOCK 500 FIELDS 1 payload STREAMS task-%u >",
                       actor->number))
            continue;
        for (size_t i = 0; i < BUF_COUNT(struct resp_item, &actor->items); i++) {
            const struct resp_item item = BUF_ITEMS(struct resp_item, &actor->items)[i];
            if (item.type == '$' && memchr(item.text.ptr, '@', item.text.len) != NULL)
                return word_of(item);
        }
    }
}

/* Has a task delivered twice, and commits with both tickets. After XNACK SILENT the consumer and
 * the count of deliveries are the same again, so only the ticket tells the two apart. Tasks and
 * results are appended one for one, so their versions must agree. */
static void handle_twice(struct actor *actor)
{
    const struct word task = append(actor, "task");
    struct word stale = await_delivery(actor);
    bool has_copies;
    if (prng_chance(&actor->prng, 700000))
        actor_ask(actor, "XNACK task-%u work SILENT IDS 1 %s", actor->number, stale.text);
    for (enum answer answer = ANSWER_CONFLICT; answer == ANSWER_CONFLICT;) {
        const struct word ticket = await_delivery(actor);
        struct buf late = {0};
        struct buf own = {0};
        buf_printf(&late, "ACK task-%u work %s", actor->number, stale.text);
        expect_conflict(actor, &late, "its event was delivered again");
        buf_printf(&own, "ACK task-%u work %s EVENT result-%u Done -", actor->number, ticket.text,
                   actor->number);
        answer = commit(actor, &own, &has_copies);
        stale = ticket;
    }
    if (strcmp(word_of(actor_value(actor, "versions")[1]).text, task.text) != 0)
        trace_fail(&actor->world->trace, "c%u has not one result for each task", actor->number);
}

void commits_submit(struct actor *actor)
{
    struct world *world = actor->world;
    while (!actor_ask(actor, "XGROUP CREATE task-%u work 0 MKSTREAM LEASE 1500", actor->number) &&
           !actor_got(actor, "BUSYGROUP"))
        pause_and_move(actor);
    for (; world->phase == PHASE_WORK; roles_think(actor, SECOND), roles_wander(actor)) {
        const uint64_t choice = prng_below(&actor->prng, 10);
        if (choice < 4 || world->transfers.len == 0)
            BUF_PUSH(struct transfer, &world->transfers, (struct transfer){0});
        const uint64_t count = BUF_COUNT(struct transfer, &world->transfers);
        if (choice < 8)
            submit(actor, choice < 7 ? count - 1 : prng_below(&actor->prng, count));
        else if (choice == 8)
            decide_on_erased(actor);
        else
            handle_twice(actor);
    }
    world->writers--;
}

/* A transfer that is in the store must have a winner, unless a late copy of a refused request may
 * have committed it. */
static void audit(struct world *world)
{
    for (uint64_t i = 0; i < BUF_COUNT(struct transfer, &world->transfers); i++) {
        const struct transfer *one = transfer_of(world, i);
        const bool is_right = one->projected == 0
                                  ? !one->is_done
                                  : one->projected == 2 && (one->has_winner || one->is_doubtful);
        if (!is_right)
            trace_fail(&world->trace, "transfer %lu has %u events; done: %d, with a winner: %d", i,
                       one->projected, one->is_done, one->has_winner);
        world->totals.transfers += one->projected / 2;
    }
}

/* Reads the events of all wallets (`$ce-wallet`) by checkpoints, until the writers have ended and a
 * page is empty. Each row is an array with one payload. No backup is restored here, so no node may
 * refuse a checkpoint with RESTORED. */
void commits_project(struct actor *actor)
{
    struct world *world = actor->world;
    struct word checkpoint = {"0"};
    for (bool is_done = false; !is_done; roles_think(actor, 100 * MS), roles_wander(actor)) {
        const bool is_quiet = world->phase == PHASE_AUDITED;
        if (!actor_ask(actor,
                       "ESCAN $ce-wallet - + AFTER %s COUNT %lu %sDELETIONS READER r BLOCK 1000 "
                       "FIELDS 1 payload",
                       checkpoint.text, PICK(&actor->prng, 1, 3, 100),
                       prng_chance(&actor->prng, 500000) ? "WHOLE " : "")) {
            if (actor_got(actor, "RESTORED"))
                trace_fail(&world->trace, "n%u refuses the checkpoint %s", actor->node,
                           checkpoint.text);
            continue;
        }
        const struct resp_item *rows = actor_value(actor, "events");
        for (uint64_t i = 0; i < rows->parts; i++)
            transfer_of(world, resp_text_number(rows[2 + 2 * i].text))->projected++;
        checkpoint = word_of(*actor_value(actor, "checkpoint"));
        is_done = is_quiet && rows->parts == 0;
    }
    audit(world);
}
