/* Implements a client ("actor") of the simulator of whole nodes. Each runs its role, a function, on
 * a fiber. It sends RESP commands over a simulated socket, and yields until the reply comes or its
 * patience ends, in which case it disconnects. A malformed reply fails the run, and so do the
 * errors ERR, INVALIDARG and READERR, which no fault excuses.
 *
 * Each wait has a number, so that only the first of its wake-ups counts. The payloads of simulated
 * events begin with "stream:token", two numbers that identify the event to the oracle, which
 * compares all replies. */
#include "tests/sim/nodes/actor.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#define PATIENCE_NS  (8 * SECOND)
#define RECONNECT_NS (20 * MS)
#define TRACED_BYTES 160

static void run(void *arg)
{
    struct actor *actor = arg;
    actor->role(actor);
    actor_disconnect(actor);
}

static void resume(void *ctx, uint64_t wait)
{
    struct actor *actor = ctx;
    if (wait != actor->waits)
        return;
    actor->waits++;
    if (!fiber_resume(actor->fiber))
        return;
    fiber_free(&actor->world->fibers, actor->fiber);
    actor->world->actors--;
}

static void on_news(void *ctx)
{
    struct actor *actor = ctx;
    sched_after(&actor->world->sched, world_latency(actor->world), resume, actor, actor->waits);
}

/* Yields until this time, or until there is news on the actor's socket. */
static void wait_until(struct actor *actor, uint64_t time_ns)
{
    struct sched *sched = &actor->world->sched;
    sched_after(sched, time_ns - sched->now_ns, resume, actor, actor->waits);
    fiber_yield(actor->fiber);
}

struct actor *actor_begin(struct world *world, actor_role *role, uint32_t node)
{
    struct actor *actor = calloc(1, sizeof *actor);
    ASSERT(actor != NULL);
    *actor = (struct actor){.world = world,
                            .prng = prng_fork(&world->prng),
                            .role = role,
                            .number = world->actors++,
                            .node = node,
                            .patience_ns = PATIENCE_NS};
    actor->fiber = fiber_new(&world->fibers, run, actor);
    on_news(actor);
    return actor;
}

void actor_dismiss(struct actor *actor)
{
    actor->is_dismissed = true;
    on_news(actor);
}

void actor_sleep(struct actor *actor, uint64_t ns)
{
    const uint64_t until_ns = actor->world->sched.now_ns + ns;
    while (actor->world->sched.now_ns < until_ns)
        wait_until(actor, until_ns);
}

/* `seen` has the stream lengths that this connection has read, which a new one needn't reach. */
void actor_disconnect(struct actor *actor)
{
    if (actor->socket != NULL)
        socket_close(actor->socket);
    actor->socket = NULL;
    memset(actor->seen, 0, sizeof actor->seen);
}

static void trace(const struct actor *actor, const char *way, struct span bytes)
{
    char text[TRACED_BYTES + 1] = {0};
    trace_mix_bytes(&actor->world->trace, bytes.ptr, bytes.len);
    if (!actor->world->trace.print)
        return;
    for (size_t i = 0; i < min_u64(bytes.len, TRACED_BYTES); i++)
        text[i] = (char)(bytes.ptr[i] < ' ' ? ' ' : bytes.ptr[i]);
    trace_line(&actor->world->trace, "c%u %s n%u %s", actor->number, way, actor->node, text);
}

void actor_send(struct actor *actor, const char *format, ...)
{
    struct world *world = actor->world;
    char *line;
    va_list args;
    va_start(args, format);
    ASSERT(vasprintf(&line, format, args) > 0);
    va_end(args);
    while (actor->socket == NULL) {
        actor->socket = socket_connect(&world->machines[actor->node], on_news, actor);
        if (actor->socket == NULL)
            actor_sleep(actor, RECONNECT_NS);
    }
    trace(actor, "->", span_str(line));
    struct buf *out = &actor->socket->to_node;
    size_t words = 1;
    for (const char *at = line; *at != '\0'; at++)
        words += *at == ' ';
    buf_printf(out, "*%zu\r\n", words);
    for (const char *at = line; words > 0; words--, at += strcspn(at, " ") + 1)
        buf_printf(out, "$%zu\r\n%.*s\r\n", strcspn(at, " "), (int)strcspn(at, " "), at);
    free(line);
    world->totals.commands++;
    socket_flush(actor->socket);
}

/* Waits for the next reply, and flattens it into `items`. Returns false for an error reply, or if
 * none comes. `socket->client` is NULL once the node has closed the connection. */
bool actor_read(struct actor *actor)
{
    struct world *world = actor->world;
    struct socket *socket = actor->socket;
    const uint64_t until_ns = world->sched.now_ns + actor->patience_ns;
    struct resp_end end = {0};
    struct resp_item item;
    enum err err = ERR_AGAIN;
    actor->items.len = actor->reply.len = 0;
    while (socket != NULL &&
           (err = resp_end_find(&end, buf_span(&socket->to_client))) == ERR_AGAIN &&
           socket->client != NULL && world->sched.now_ns < until_ns && !actor->is_dismissed)
        wait_until(actor, until_ns);
    if (err == ERR_PROTOCOL)
        trace_fail(&world->trace, "c%u gets what is no reply", actor->number);
    if (err != ERR_OK) {
        trace(actor, "<-", span_str("nothing"));
        actor_disconnect(actor);
        return false;
    }
    buf_append(&actor->reply, socket->to_client.ptr, end.at);
    buf_consume(&socket->to_client, end.at);
    trace(actor, "<-", buf_span(&actor->reply));
    for (struct span rest = buf_span(&actor->reply); resp_item_next(&rest, &item) == ERR_OK;)
        BUF_PUSH(struct resp_item, &actor->items, item);
    if (actor_got(actor, "ERR") || actor_got(actor, "INVALIDARG") || actor_got(actor, "READERR"))
        trace_fail(&world->trace, "c%u gets %.*s", actor->number, (int)item.text.len,
                   (const char *)item.text.ptr);
    world->totals.errors += actor_item(actor).type == '-';
    return actor_item(actor).type != '-';
}

struct resp_item actor_item(const struct actor *actor)
{
    return actor->items.len > 0 ? *BUF_ITEMS(struct resp_item, &actor->items)
                                : (struct resp_item){0};
}

/* Returns the item after the field `name` in the last reply, which must have one. */
const struct resp_item *actor_value(const struct actor *actor, const char *name)
{
    const struct resp_item *items = BUF_ITEMS(struct resp_item, &actor->items);
    size_t at = 1;
    for (; !span_equal(items[at].text, span_str(name)); at++)
        ASSERT(at + 2 < BUF_COUNT(struct resp_item, &actor->items));
    return &items[at + 1];
}

bool actor_got(const struct actor *actor, const char *code)
{
    const struct resp_item item = actor_item(actor);
    return item.type == '-' && item.text.len >= strlen(code) &&
           memcmp(item.text.ptr, code, strlen(code)) == 0;
}

/* Parses the digits that *text begins with, and moves *text past them and one separator. */
static uint64_t take_number(struct span *text)
{
    size_t len = 0;
    while (len < text->len && text->ptr[len] >= '0' && text->ptr[len] <= '9')
        len++;
    const uint64_t number = resp_text_number(span_of(text->ptr, len));
    len += len < text->len;
    *text = span_of(text->ptr + len, text->len - len);
    return number;
}

/* Finds the next event in the flattened reply, from item *at on. An event is its id, followed by an
 * array of field names and values. In a plain stream, the id begins with the event's version. */
bool actor_next_entry(const struct actor *actor, size_t *at, struct entry *ret_entry)
{
    const struct resp_item *items = BUF_ITEMS(struct resp_item, &actor->items);
    const size_t count = BUF_COUNT(struct resp_item, &actor->items);
    while (*at + 2 < count &&
           !(items[*at].type == '$' && items[*at + 1].type == '*' && items[*at + 2].type == '$'))
        ++*at;
    if (*at + 2 >= count)
        return false;
    struct span text = items[*at].text;
    struct entry entry = {.id = text, .version = take_number(&text)};
    const size_t end = *at + 2 + items[*at + 1].parts;
    for (*at += 2; *at < end; *at += 2) {
        text = items[*at + 1].text;
        if (span_equal(items[*at].text, span_str("stream_version"))) {
            entry.version = take_number(&text);
        } else if (span_equal(items[*at].text, span_str("event_name"))) {
            entry.type = text;
        } else if (span_equal(items[*at].text, span_str("timestamp"))) {
            entry.timestamp = take_number(&text);
        } else if (span_equal(items[*at].text, span_str("payload"))) {
            entry.stream = (uint32_t)take_number(&text);
            entry.token = take_number(&text);
        }
    }
    *ret_entry = entry;
    return true;
}
