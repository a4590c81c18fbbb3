/* Defines what the clients of the simulator of whole nodes do, and what their replies must be. Each
 * role is a function that runs on its own fiber. Writers end with the faults, and readers go on
 * until they have the whole store. Each event has a token in its payload, by which the oracle
 * compares all replies.
 *
 * - keep_orders loads a stream, and appends at the expected version. Reads must be gapless and
 *   fresh.
 * - keep_accounts moves money between two accounts with WATCH and MULTI.
 * - probe must make progress within PROGRESS_NS whenever `judged_since_ns` is set.
 * - follow_stream and follow_all must get each event once and in order.
 * - consume works in a consumer group, which must deliver each stream in order.
 * - audit reads all streams in the end, and must find every event that anybody has seen.
 *
 * Streams are numbered: the orders, then the accounts, then those of the probes. The event of
 * version N has the id "N-1", and XADD with that id stores it only as version N, or else replies
 * WRONGVER. `$all` is all events in one order, and a bucket is a shard with its own Raft group.
 * actor_ask returns false after an error or a timeout. oracle_see fails the run if an event
 * contradicts an earlier reply. PHASE_WORK lasts as long as the faults, and lasting.c sets
 * `judged_since_ns` and the `queued_` masks of nodes whose probes may wait. */
#include "tests/sim/nodes/roles.h"

#include <stdio.h>
#include <stdlib.h>

#include "common/partition_map.h"
#include "common/stream_name.h"

/* While a majority of the nodes is healthy, a client waits no longer for any bucket or for `$all`.
 */
#define PROGRESS_NS       (5 * SECOND)
#define PROBE_PATIENCE_NS SECOND
/* A blocked read's timeout. The end of a run waits less long for a delivery, so only a wake-up by
 * the bucket can end the read in time. */
#define LONG_BLOCK_MS 20000U
#define ID_LEN        48U

static uint64_t now_of(const struct actor *actor)
{
    return actor->world->sched.now_ns;
}

void roles_think(struct actor *actor, uint64_t ns_max)
{
    actor_sleep(actor, prng_below(&actor->prng, PICK(&actor->prng, MS, ns_max)));
}

/* Pauses a client during an overload. Its large replies would take a changing share of the link or
 * disk whose throughput is being measured. */
static void make_way(struct actor *actor)
{
    while (actor->world->is_overloaded)
        actor_sleep(actor, SECOND);
}

void roles_wander(struct actor *actor)
{
    if (!prng_chance(&actor->prng, 30000))
        return;
    actor_disconnect(actor);
    actor->node = (uint32_t)prng_below(&actor->prng, actor->world->node_count);
}

static uint32_t partition_of_stream(const struct world *world, uint32_t stream)
{
    struct uuid key;
    struct span name;
    stream_name_parse(span_str(world->oracle.streams[stream].name), &key, &name);
    return uuid_hash(&key) % PARTITIONS;
}

uint32_t roles_bucket_of(const struct world *world, uint32_t stream)
{
    return bucket_of(partition_of_stream(world, stream), world->bucket_count);
}

/* Returns the length that a read which is sent now must see (docs/guides/connecting.md). A
 * linearizable read, or one of a single node, must see all that anybody has seen. Otherwise it must
 * see what its connection has seen, and what its node has acknowledged. */
static uint64_t due_length(const struct actor *actor, uint32_t stream)
{
    const struct world *world = actor->world;
    if (world->is_linearizable || world->node_count == 1)
        return oracle_length(&world->oracle, stream);
    const bool is_connected = actor->socket != NULL && actor->socket->client != NULL;
    return max_u64(is_connected ? actor->seen[stream] : 0,
                   world->oracle.streams[stream].acknowledged[actor->node]);
}

/* Checks that the last reply has consecutive versions from *next on, and advances *next past
 * them. */
static void take_entries(struct actor *actor, uint32_t stream, uint64_t *next)
{
    struct entry entry;
    for (size_t at = 0; actor_next_entry(actor, &at, &entry); ++*next) {
        if (entry.version != *next)
            trace_fail(&actor->world->trace, "c%u gets version %lu of stream %u, and expects %lu",
                       actor->number, entry.version, stream, *next);
        oracle_see(&actor->world->oracle, stream, entry.version, entry.token);
        actor->seen[stream] = max_u64(actor->seen[stream], entry.version + 1);
    }
}

/* A replica that has long been without a quorum may serve older data. */
static void expect_fresh(struct actor *actor, uint32_t stream, uint64_t length, uint64_t due)
{
    const struct world *world = actor->world;
    if (length < due && !world->is_linearizable && world->node_count > 1 &&
        oracle_allows_stale(&world->oracle, partition_of_stream(world, stream), now_of(actor)))
        due = actor->seen[stream]; /* not even then does a connection read an older state */
    if (length < due)
        trace_fail(&actor->world->trace, "c%u sees %lu events of stream %u, and must see %lu",
                   actor->number, length, stream, due);
}

/* Reads and checks a whole stream. Returns its length, or UINT64_MAX if the read has failed. */
static uint64_t load(struct actor *actor, uint32_t stream)
{
    const uint64_t due = due_length(actor, stream);
    uint64_t length = 0;
    if (!actor_ask(actor, "XRANGE %s - +", name_of(actor, stream)))
        return UINT64_MAX;
    take_entries(actor, stream, &length);
    expect_fresh(actor, stream, length, due);
    return length;
}

char *roles_padding(struct actor *actor, size_t len)
{
    char *text = calloc(len + 1, 1);
    ASSERT(text != NULL);
    prng_fill(&actor->prng, text, len);
    for (size_t i = 0; i < len; i++)
        text[i] = (char)('@' + (text[i] & 63));
    return text;
}

bool roles_append(struct actor *actor, uint32_t stream, const char *id, size_t padding)
{
    struct oracle *oracle = &actor->world->oracle;
    const uint64_t token = oracle_send(oracle, stream);
    char *text = roles_padding(actor, padding);
    const bool is_stored = actor_ask(actor, "XADD %s %s event_name Noted payload %u:%lu:%.*s",
                                     name_of(actor, stream), id, stream, token, (int)padding, text);
    free(text);
    if (is_stored)
        oracle_acknowledge(oracle, token, version_of(actor_item(actor).text), actor->node);
    else if (actor_got(actor, "WRONGVER"))
        oracle_refuse(oracle, token);
    return is_stored;
}

/* --- writers --- */

/* Load, decide, append. */
static void keep_orders(struct actor *actor)
{
    for (; actor->world->phase == PHASE_WORK; roles_think(actor, 600 * MS), roles_wander(actor)) {
        make_way(actor);
        const uint32_t stream = (uint32_t)prng_below(&actor->prng, ORACLE_ORDERS);
        const uint64_t length = load(actor, stream);
        char id[ID_LEN];
        snprintf(id, sizeof id, "%lu-1", length);
        if (length != UINT64_MAX)
            roles_append(actor, stream, id,
                         PICK(&actor->prng, 0, 100, 100, 2000, PADDING_BYTES_MAX));
    }
    actor->world->writers--;
}

static bool read_balance(struct actor *actor, uint32_t stream, int64_t *ret_balance)
{
    struct oracle *oracle = &actor->world->oracle;
    const uint64_t due = due_length(actor, stream);
    struct entry entry;
    size_t at = 0;
    if (!actor_ask(actor, "XREVRANGE %s + - COUNT 1", name_of(actor, stream)))
        return false;
    const bool has_one = actor_next_entry(actor, &at, &entry) &&
                         oracle_see(oracle, stream, entry.version, entry.token);
    expect_fresh(actor, stream, has_one ? entry.version + 1 : 0, due);
    *ret_balance = has_one ? oracle_find(oracle, entry.token)->balance : 0;
    return true;
}

/* Tries one transfer. Returns false after an error, which may have left watches on the
 * connection. */
static bool transfer(struct actor *actor, const uint32_t accounts[static 2])
{
    struct oracle *oracle = &actor->world->oracle;
    const int64_t amount = (int64_t)prng_range(&actor->prng, 1, 1000);
    int64_t balances[2];
    uint64_t tokens[2];
    if (!actor_ask(actor, "WATCH %s %s", name_of(actor, accounts[0]),
                   name_of(actor, accounts[1])) ||
        !read_balance(actor, accounts[0], &balances[0]) ||
        !read_balance(actor, accounts[1], &balances[1]))
        return false;
    actor_send(actor, "MULTI");
    for (size_t i = 0; i < 2; i++)
        tokens[i] = oracle_send(oracle, accounts[i]);
    for (size_t i = 0; i < 2; i++) {
        struct sent *sent = oracle_find(oracle, tokens[i]);
        sent->other = tokens[1 - i];
        sent->amount = i == 0 ? -amount : amount;
        sent->balance = balances[i] + sent->amount;
        actor_send(actor, "XADD %s * event_name Moved payload %u:%lu", name_of(actor, accounts[i]),
                   accounts[i], tokens[i]);
    }
    actor_send(actor, "EXEC");
    /* The last of these replies is EXEC's: null, or an array of the two ids. */
    for (size_t replies = 0; replies < 4; replies++) {
        if (!actor_read(actor))
            return false;
    }
    const struct resp_item *items = BUF_ITEMS(struct resp_item, &actor->items);
    for (size_t i = 0; i < 2; i++) {
        if (items[0].type == RESP_ITEM_NULL)
            oracle_refuse(oracle, tokens[i]);
        else
            oracle_acknowledge(oracle, tokens[i], version_of(items[1 + i].text), actor->node);
    }
    return true;
}

static void keep_accounts(struct actor *actor)
{
    for (; actor->world->phase == PHASE_WORK; roles_think(actor, 600 * MS), roles_wander(actor)) {
        const uint64_t from = prng_below(&actor->prng, ORACLE_ACCOUNTS);
        const uint64_t to = from + prng_range(&actor->prng, 1, ORACLE_ACCOUNTS - 1);
        const uint32_t accounts[] = {(uint32_t)(ORACLE_ORDERS + from),
                                     (uint32_t)(ORACLE_ORDERS + to % ORACLE_ACCOUNTS)};
        if (!transfer(actor, accounts))
            actor_disconnect(actor);
    }
    actor->world->writers--;
}

/* --- liveness --- */

/* Fails the run if a probe has waited too long. *since_ns is the time of its last progress. */
static void judge_progress(struct actor *actor, uint64_t *since_ns, bool gets_on, const char *what)
{
    struct world *world = actor->world;
    const uint64_t waited_ns = now_of(actor) - max_u64(*since_ns, world->judged_since_ns);
    *since_ns = gets_on ? now_of(actor) : *since_ns;
    if (world->judged_since_ns == 0)
        return;
    if (waited_ns > PROGRESS_NS)
        trace_fail(&world->trace, "c%u at n%u has waited %lu ms to %s", actor->number, actor->node,
                   waited_ns / MS, what);
}

/* Acts like a client in Sentinel mode, which stays as long as its node names itself as the
 * master. */
static void ask_for_master(struct actor *actor)
{
    if (actor_ask(actor, "SENTINEL get-master-addr-by-name sierradb") &&
        actor_item(actor).type == '*')
        return;
    actor_disconnect(actor);
    actor->node = (actor->node + 1) % actor->world->node_count;
}

/* Appends to streams of all buckets and reads them, and reads the end of `$all`. It repeats each
 * step until it works. */
static void probe(struct actor *actor)
{
    static const char *const steps[] = {"append", "read", "read $all"};
    struct world *world = actor->world;
    uint64_t since_ns = 0;
    for (uint32_t step = 0; world->phase == PHASE_WORK;) {
        /* Round trips over a saturated link take long, and a new try would begin them again. After
         * many appends it stays saturated, until the slowest replica has caught up. */
        const bool is_slow = world->queued_reads != 0 || world->is_catching_up;
        actor->patience_ns = is_slow ? PROGRESS_NS - SECOND : PROBE_PATIENCE_NS;
        const uint32_t stream = probe_stream(step / 3);
        const bool gets_on = step % 3 == 0
                                 ? roles_append(actor, stream, "*", 0)
                                 : actor_ask(actor, "XREVRANGE %s + - COUNT 1",
                                             step % 3 == 1 ? name_of(actor, stream) : "$all");
        const uint32_t queued = step % 3 == 0 ? world->queued_appends : world->queued_reads;
        const bool may_wait = (queued >> actor->node & 1) != 0;
        since_ns = may_wait ? now_of(actor) : since_ns;
        judge_progress(actor, &since_ns, gets_on, steps[step % 3]);
        step += gets_on || may_wait;
        if (!gets_on)
            ask_for_master(actor);
        actor_sleep(actor, world->judged_since_ns != 0 ? 10 * MS : 200 * MS);
    }
    world->writers--;
}

/* --- readers --- */

/* Follows random streams from their end, each for a while. */
static void follow_stream(struct actor *actor)
{
    for (; actor->world->phase == PHASE_WORK; roles_think(actor, 100 * MS), roles_wander(actor)) {
        const uint32_t stream = (uint32_t)prng_below(&actor->prng, ORACLE_ORDERS);
        const char *name = name_of(actor, stream);
        const uint64_t due = due_length(actor, stream);
        struct entry first;
        size_t at = 0;
        if (!actor_ask(actor, "XREAD BLOCK 1000 STREAMS %s $", name) ||
            !actor_next_entry(actor, &at, &first))
            continue;
        uint64_t next = first.version;
        expect_fresh(actor, stream, next, due);
        take_entries(actor, stream, &next);
        while (prng_chance(&actor->prng, 700000) &&
               actor_ask(actor, "XREAD COUNT 2 BLOCK 300 STREAMS %s %lu-1", name, next - 1))
            take_entries(actor, stream, &next);
    }
}

static bool has_all(const struct world *world, const uint64_t next[static ORACLE_STREAMS])
{
    bool has = world->phase == PHASE_AUDITED;
    for (uint32_t stream = 0; has && stream < ORACLE_STREAMS; stream++)
        has = next[stream] == oracle_length(&world->oracle, stream);
    return has;
}

/* Follows `$all`, which must have each event once, and those of a stream in their order. */
static void follow_all(struct actor *actor)
{
    struct world *world = actor->world;
    uint64_t next[ORACLE_STREAMS] = {0};
    char checkpoint[ID_LEN] = "0-0";
    struct entry entry;
    for (; !has_all(world, next); roles_think(actor, 200 * MS), roles_wander(actor)) {
        make_way(actor);
        actor_ask(actor, "XREAD COUNT %lu BLOCK 1000 STREAMS $all %s",
                  PICK(&actor->prng, 1, 10, 1000), checkpoint);
        for (size_t at = 0; actor_next_entry(actor, &at, &entry) &&
                            oracle_see(&world->oracle, entry.stream, entry.version, entry.token);) {
            if (entry.version != next[entry.stream]++)
                trace_fail(&world->trace, "c%u gets version %lu of stream %u out of turn in $all",
                           actor->number, entry.version, entry.stream);
            snprintf(checkpoint, sizeof checkpoint, "%.*s", (int)entry.id.len, entry.id.ptr);
        }
    }
}

bool roles_have_handled_all(struct world *world)
{
    bool is = true;
    for (uint64_t token = BUF_COUNT(struct sent, &world->oracle.sent); is && token > 0; token--) {
        const struct sent *sent = oracle_find(&world->oracle, token);
        is = sent->version == UINT64_MAX || sent->is_handled;
    }
    return is;
}

/* Checks a group's reply, and appends its events' ids and tokens. An event must come after the one
 * before it was handled, or together with it, and not again once it is acknowledged. */
static void take_deliveries(struct actor *actor, uint64_t asked_ns, struct buf *ids,
                            struct buf *tokens)
{
    struct oracle *oracle = &actor->world->oracle;
    uint64_t next[ORACLE_STREAMS] = {0};
    struct entry entry;
    for (size_t at = 0; actor_next_entry(actor, &at, &entry) &&
                        oracle_see(oracle, entry.stream, entry.version, entry.token);) {
        const struct sent *sent = oracle_find(oracle, entry.token);
        const uint64_t before = oracle_at(oracle, entry.stream, entry.version - 1);
        if (sent->acknowledged_ns != 0 && sent->acknowledged_ns < asked_ns)
            trace_fail(oracle->trace, "event %lu is delivered after its XACK", entry.token);
        if (entry.version != next[entry.stream] &&
            (before == 0 || !oracle_find(oracle, before)->is_handled))
            trace_fail(oracle->trace, "event %lu is delivered too early", entry.token);
        next[entry.stream] = entry.version + 1;
        buf_printf(ids, " %.*s", (int)entry.id.len, entry.id.ptr);
        BUF_PUSH(uint64_t, tokens, entry.token);
    }
}

/* A consumer of one group on `$all`. Now and then it crashes before it has handled its events.
 * After a crash or an error it takes a new name (`life`), so its events come again only when their
 * lease ends. */
static void consume(struct actor *actor)
{
    struct world *world = actor->world;
    struct buf ids = {0}, list = {0};
    const uint64_t block_ms = PICK(&actor->prng, 1000, LONG_BLOCK_MS, LONG_BLOCK_MS);
    actor->patience_ns += block_ms * MS;
    while (!actor_ask(actor, "XGROUP CREATE $all work 0") && !actor_got(actor, "BUSYGROUP"))
        actor_sleep(actor, 100 * MS);
    for (uint64_t life = 0; world->phase != PHASE_AUDITED || !roles_have_handled_all(world);
         roles_think(actor, 100 * MS), roles_wander(actor)) {
        make_way(actor);
        const uint64_t asked_ns = now_of(actor);
        ids.len = list.len = 0;
        bool lives =
            actor_ask(actor, "XREADGROUP GROUP work c%u-%lu COUNT %lu BLOCK %lu STREAMS $all >",
                      actor->number, life, PICK(&actor->prng, 1, 10, 1000), block_ms);
        take_deliveries(actor, asked_ns, &ids, &list);
        const uint64_t *tokens = BUF_ITEMS(uint64_t, &list), count = BUF_COUNT(uint64_t, &list);
        lives &= world->phase != PHASE_WORK || !prng_chance(&actor->prng, 20000);
        for (size_t i = 0; lives && i < count; i++)
            oracle_find(&world->oracle, tokens[i])->is_handled = true;
        lives =
            lives && (count == 0 || actor_ask(actor, "XACK $all work%.*s", (int)ids.len, ids.ptr));
        for (size_t i = 0; lives && i < count; i++)
            oracle_find(&world->oracle, tokens[i])->acknowledged_ns = now_of(actor);
        life += !lives;
        world->delivered_ns = count > 0 ? now_of(actor) : world->delivered_ns;
    }
}

/* Checks in the end that nothing is lost. */
static void audit(struct actor *actor)
{
    struct world *world = actor->world;
    for (uint32_t stream = 0; stream < ORACLE_STREAMS && !world->trace.failed; stream++) {
        const uint64_t length = load(actor, stream);
        if (length != oracle_length(&world->oracle, stream))
            trace_fail(&world->trace, "stream %u has %ld events in the end, and had %lu", stream,
                       (long)length, oracle_length(&world->oracle, stream));
        world->totals.events += length;
    }
    if (!world->trace.failed)
        world->totals.transfers = oracle_check_bank(&world->oracle);
    world->phase = PHASE_AUDITED;
}

static void begin(struct world *world, actor_role *role, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        actor_begin(world, role, world->actors % world->node_count);
}

static void begin_workers(struct world *world)
{
    begin(world, deadlines_keep, (uint32_t)prng_range(&world->prng, 1, 3));
    begin(world, queues_produce, (uint32_t)prng_range(&world->prng, 1, 2));
    begin(world, commits_submit, (uint32_t)prng_range(&world->prng, 2, 3));
    world->writers = world->actors;
    begin(world, commits_project, 1);
    begin(world, secrets_keep, world->faults[FAULT_SPLIT]);
    begin(world, queues_consume, (uint32_t)prng_range(&world->prng, 2, 4));
}

void roles_begin(struct world *world)
{
    begin(world, probe, world->node_count);
    if (world->options.has_workers) {
        begin_workers(world);
        return;
    }
    begin(world, keep_orders, (uint32_t)prng_range(&world->prng, 1, 4));
    begin(world, keep_accounts, (uint32_t)prng_range(&world->prng, 2, 5));
    world->writers = world->actors;
    begin(world, follow_stream, 2);
    begin(world, follow_all, 2);
    begin(world, consume, (uint32_t)prng_range(&world->prng, 1, 3));
}

void roles_audit(struct world *world)
{
    begin(world, world->options.has_workers ? queues_audit : audit, 1);
}
