/* Models the part that the neighbour, the cluster simulator's second bucket, takes in two-phase
 * commits. It decides each request in one step. It loses nothing, but it may be away for a while,
 * or unable to settle a hold, so that transactions stay open while much else happens in the real
 * bucket.
 *
 * A prepare locks its keys with a hold, and a settle_req stores the hold's events or drops them. A
 * part is the one event that a transaction writes to a key. A request that needs a key which
 * another transaction holds, or for which an earlier request waits, queues in `line`. A deadline is
 * not a time, but the highest position (number in the global order of events) that a request may
 * take. A hold that outlasts its allowance, the time that its coordinator has asked for, is
 * reported each second to some netd, the process that coordinates, so that any netd can finish its
 * transaction.
 *
 * One part of a transaction isn't prepared, but appended after all prepares. It is the commit
 * record, and decides the transaction. A look-up only asks whether a part is stored.
 * `neighbour->high` is the highest position that is used, or closed to further events. */
#include "tests/sim/cluster/cl_neighbour.h"

struct neighbour_hold {
    uint64_t number;
    struct msg_overdue named;
    uint32_t keys; /* a bit for each */
    uint64_t position;
    struct uuid events[NEIGHBOUR_KEYS];
    uint32_t event_count;
    uint64_t stuck_until_ns; /* no settling and no report before this time */
};

struct neighbour_part {
    struct uuid event_id, transaction_id;
    uint64_t sequence, version, position;
};

/* A prepare, commit or look-up, decoded so that it can wait after its message's bytes are gone. */
struct neighbour_ask {
    struct neighbour_link *link;
    uint64_t link_number;
    struct msg_append_req req;
    uint32_t keys, key_count;
    struct asked_key {
        uint32_t number;
        bool writes, watches;
        uint64_t length;
        struct uuid event_id;
    } list[NEIGHBOUR_KEYS];
};

static void on_get(struct neighbour_link *link, const struct msg_get_req *req);
static void on_append(struct neighbour_link *link, const struct msg_append_req *req);
static void add_key(struct neighbour_ask *ask, const struct uuid *key, struct span events,
                    struct span guards);
static bool decide(const struct neighbour_ask *ask, uint32_t waiting_keys);
static void prepare(const struct neighbour_ask *ask);
static void commit(const struct neighbour_ask *ask);
static struct neighbour_part store(struct cl_neighbour *neighbour, const struct uuid *event_id,
                                   const struct uuid *transaction_id, uint64_t proposal);
static void answer(const struct neighbour_ask *ask, const struct neighbour_part *part,
                   bool duplicate);
static void on_settle(struct neighbour_link *link, const struct msg_settle_req *req);
static void on_outcome(struct neighbour_link *link, const struct msg_outcome_req *req);
static void on_overdue_time(void *ctx, uint64_t number);

static const struct neighbour_part *find_part(const struct cl_neighbour *neighbour,
                                              const struct uuid *event_id)
{
    const struct neighbour_part *parts = BUF_ITEMS(const struct neighbour_part, &neighbour->parts);
    for (size_t i = 0; i < BUF_COUNT(struct neighbour_part, &neighbour->parts); i++) {
        if (uuid_equal(&parts[i].event_id, event_id))
            return &parts[i];
    }
    return NULL;
}

static size_t hold_count(const struct cl_neighbour *neighbour)
{
    return BUF_COUNT(struct neighbour_hold, &neighbour->holds);
}

static struct neighbour_hold *hold_at(const struct cl_neighbour *neighbour, size_t i)
{
    return &BUF_ITEMS(struct neighbour_hold, &neighbour->holds)[i];
}

static struct neighbour_hold *find_hold(const struct cl_neighbour *neighbour, const struct uuid *id)
{
    for (size_t i = 0; i < hold_count(neighbour); i++) {
        if (uuid_equal(&hold_at(neighbour, i)->named.transaction_id, id))
            return hold_at(neighbour, i);
    }
    return NULL;
}

static void refuse(struct neighbour_link *link, uint64_t req_id, enum err err, uint64_t key)
{
    msg_pack_fail_reply(neighbour_outbox(link),
                        &(struct msg_fail_reply){.req_id = req_id,
                                                 .error = err,
                                                 .text = span_str(err_name(err)),
                                                 .key = key,
                                                 .high = link->neighbour->high});
}

void neighbour_holds_release(struct cl_neighbour *neighbour)
{
    buf_release(&neighbour->holds);
    buf_release(&neighbour->line);
    buf_release(&neighbour->parts);
}

bool cl_neighbour_holds_keys(const struct cl_neighbour *neighbour)
{
    return neighbour->holds.len > 0 || neighbour->line.len > 0;
}

uint64_t cl_neighbour_length(const struct cl_neighbour *neighbour, uint32_t key)
{
    return neighbour->lengths[key];
}

/* Returns false for a request that isn't about transactions. Only the appends of a transaction have
 * `events_in_all`. */
bool neighbour_holds_on_request(struct neighbour_link *link, const struct msg *msg)
{
    if (msg->tag == TAG_append_req && msg->u.append_req.events_in_all > 0)
        on_append(link, &msg->u.append_req);
    else if (msg->tag == TAG_settle_req)
        on_settle(link, &msg->u.settle_req);
    else if (msg->tag == TAG_outcome_req)
        on_outcome(link, &msg->u.outcome_req);
    else if (msg->tag == TAG_get_req)
        on_get(link, &msg->u.get_req);
    else
        return false;
    return true;
}

static void on_get(struct neighbour_link *link, const struct msg_get_req *req)
{
    const struct neighbour_part *part = find_part(link->neighbour, &req->event_id);
    struct buf events = {0};
    if (part != NULL)
        rec_pack_stored_event(&events,
                              &(struct rec_stored_event){.event_id = part->event_id,
                                                         .transaction_id = part->transaction_id,
                                                         .position = part->position,
                                                         .stream = span_str(NEIGHBOUR_STREAM),
                                                         .name = span_str(NEIGHBOUR_NAME)});
    msg_pack_events_reply(neighbour_outbox(link),
                          &(struct msg_events_reply){.req_id = req->req_id,
                                                     .count = part != NULL,
                                                     .events = buf_span(&events)});
    buf_release(&events);
}

/* --- prepares, commits and look-ups --- */

static uint32_t keys_in_line(const struct cl_neighbour *neighbour)
{
    uint32_t keys = 0;
    for (size_t i = 0; i < BUF_COUNT(struct neighbour_ask, &neighbour->line); i++)
        keys |= BUF_ITEMS(struct neighbour_ask, &neighbour->line)[i].keys;
    return keys;
}

static void on_append(struct neighbour_link *link, const struct msg_append_req *req)
{
    struct cl_neighbour *neighbour = link->neighbour;
    struct neighbour_ask ask = {.link = link, .link_number = link->number, .req = *req};
    struct span keys = req->keys;
    oracle_on_cross_request(neighbour->cluster->oracle, req);
    for (struct rec_prepared_key key; keys.len > 0 && rec_next_prepared_key(&keys, &key) == ERR_OK;)
        add_key(&ask, &key.partition_key, key.events, key.guards);
    if ((req->flags & APPEND_PREPARES) == 0)
        add_key(&ask, &req->partition_key, req->events, req->guards);
    if (decide(&ask, keys_in_line(neighbour)))
        return;
    BUF_PUSH(struct neighbour_ask, &neighbour->line, ask);
    msg_pack_waits(neighbour_outbox(link), &(struct msg_waits){.req_id = req->req_id});
}

static void add_key(struct neighbour_ask *ask, const struct uuid *key, struct span events,
                    struct span guards)
{
    struct asked_key *own = &ask->list[ask->key_count++];
    struct rec_new_event event = {0};
    struct rec_guard guard = {0};
    own->number = neighbour_key_number(key);
    own->writes = events.len > 0 && rec_next_new_event(&events, &event) == ERR_OK;
    own->watches = guards.len > 0 && rec_next_guard(&guards, &guard) == ERR_OK;
    own->event_id = event.event_id;
    own->length = guard.length;
    ask->keys |= 1U << own->number;
}

void neighbour_holds_advance(struct cl_neighbour *neighbour)
{
    struct neighbour_ask *line = BUF_ITEMS(struct neighbour_ask, &neighbour->line);
    uint32_t waiting_keys = 0;
    size_t kept = 0;
    for (size_t i = 0; i < BUF_COUNT(struct neighbour_ask, &neighbour->line); i++) {
        if (line[i].link_number != line[i].link->number || decide(&line[i], waiting_keys))
            continue;
        waiting_keys |= line[i].keys;
        line[kept++] = line[i];
    }
    neighbour->line.len = kept * sizeof *line;
}

static bool must_wait(const struct neighbour_ask *ask, uint32_t waiting_keys)
{
    const struct cl_neighbour *neighbour = ask->link->neighbour;
    const struct neighbour_hold *own = find_hold(neighbour, &ask->req.transaction_id);
    uint32_t taken = waiting_keys;
    for (size_t i = 0; i < hold_count(neighbour); i++)
        taken |= hold_at(neighbour, i)->keys;
    return (ask->keys & taken & ~(own != NULL ? own->keys : 0)) != 0;
}

/* Replies to the request, or returns false if it has to wait. A stored part is reported first, then
 * a missed deadline, and then, once the keys are free, a watched stream that has changed. */
static bool decide(const struct neighbour_ask *ask, uint32_t waiting_keys)
{
    struct cl_neighbour *neighbour = ask->link->neighbour;
    const struct msg_append_req *req = &ask->req;
    const bool prepares = (req->flags & APPEND_PREPARES) != 0;
    const bool commits = !prepares && (req->flags & APPEND_LOOKS_UP) == 0;
    for (uint32_t i = 0; i < ask->key_count; i++) {
        const struct neighbour_part *part = find_part(neighbour, &ask->list[i].event_id);
        if (part != NULL && prepares)
            msg_pack_prepare_reply(
                neighbour_outbox(ask->link),
                &(struct msg_prepare_reply){.req_id = req->req_id, .stored = true});
        else if (part != NULL)
            answer(ask, part, true);
        if (part != NULL)
            return true;
    }
    const bool has_deadline =
        commits || (prepares && find_hold(neighbour, &req->transaction_id) == NULL);
    if (has_deadline && neighbour_next_position(neighbour, req->proposal) > req->deadline) {
        refuse(ask->link, req->req_id, ERR_LATE, 0);
        return true;
    }
    if (must_wait(ask, waiting_keys))
        return false;
    for (uint32_t i = 0; i < ask->key_count && (prepares || commits); i++) {
        if (ask->list[i].watches &&
            ask->list[i].length != neighbour->lengths[ask->list[i].number]) {
            refuse(ask->link, req->req_id, ERR_CHANGED, i);
            return true;
        }
    }
    if (prepares)
        prepare(ask);
    else if (commits)
        commit(ask);
    else
        refuse(ask->link, req->req_id, ERR_NOTFOUND, 0);
    return true;
}

/* Creates the hold, or adds keys to it. A repeated prepare changes nothing, and gets the same
 * position. */
static void prepare(const struct neighbour_ask *ask)
{
    struct cl_neighbour *neighbour = ask->link->neighbour;
    struct cluster *cluster = neighbour->cluster;
    const struct msg_append_req *req = &ask->req;
    struct neighbour_hold *hold = find_hold(neighbour, &req->transaction_id);
    if (hold == NULL) {
        hold = (struct neighbour_hold *)(void *)buf_extend(&neighbour->holds, sizeof *hold);
        *hold = (struct neighbour_hold){.number = ++neighbour->holds_begun,
                                        .named = {.transaction_id = req->transaction_id,
                                                  .commit_event = req->commit_event,
                                                  .deadline = req->deadline}};
        if (cluster->phase != CL_END &&
            prng_chance(&neighbour->prng, cluster->swarm.workload.cross.stuck_chance))
            hold->stuck_until_ns = cluster->sched.now_ns + prng_below(&neighbour->prng, 4 * SECOND);
        sched_after(&cluster->sched, req->allowance_ms * MS, on_overdue_time, neighbour,
                    hold->number);
    }
    if ((ask->keys & ~hold->keys) != 0) {
        hold->keys |= ask->keys;
        hold->position = neighbour_next_position(neighbour, req->proposal);
        neighbour_close(neighbour, hold->position);
        for (uint32_t i = 0; i < ask->key_count; i++) {
            if (ask->list[i].writes)
                hold->events[hold->event_count++] = ask->list[i].event_id;
        }
    }
    oracle_on_prepared(cluster->oracle, &req->transaction_id, hold->position);
    msg_pack_prepare_reply(
        neighbour_outbox(ask->link),
        &(struct msg_prepare_reply){.req_id = req->req_id, .position = hold->position});
}

static void commit(const struct neighbour_ask *ask)
{
    const struct neighbour_part part = store(ask->link->neighbour, &ask->list[0].event_id,
                                             &ask->req.transaction_id, ask->req.proposal);
    answer(ask, &part, false);
}

static struct neighbour_part store(struct cl_neighbour *neighbour, const struct uuid *event_id,
                                   const struct uuid *transaction_id, uint64_t proposal)
{
    const struct neighbour_part part = {
        .event_id = *event_id,
        .transaction_id = *transaction_id,
        .version = neighbour->lengths[neighbour_key_number(event_id)]++,
        .sequence = neighbour_store(neighbour, proposal, (struct order_causes){0}),
    };
    BUF_PUSH(struct neighbour_part, &neighbour->parts, part);
    struct neighbour_part *stored = (struct neighbour_part *)find_part(neighbour, event_id);
    stored->position = neighbour->high;
    oracle_on_neighbour_part(neighbour->cluster->oracle, event_id, transaction_id, neighbour->high);
    return *stored;
}

static void pack_appended(const struct neighbour_part *part, struct buf *out)
{
    rec_pack_appended_event(
        out, &(struct rec_appended_event){.version = part->version, .position = part->position});
}

static void answer(const struct neighbour_ask *ask, const struct neighbour_part *part,
                   bool duplicate)
{
    struct buf events = {0};
    pack_appended(part, &events);
    msg_pack_append_reply(neighbour_outbox(ask->link),
                          &(struct msg_append_reply){.req_id = ask->req.req_id,
                                                     .first_sequence = part->sequence,
                                                     .count = 1,
                                                     .duplicate = duplicate,
                                                     .events = buf_span(&events),
                                                     .transaction_id = part->transaction_id});
    buf_release(&events);
}

/* --- the end of a hold --- */

/* A stuck hold is refused as if it couldn't be read. Otherwise the transaction's queued requests
 * expire, and the hold ends. */
static void on_settle(struct neighbour_link *link, const struct msg_settle_req *req)
{
    struct cl_neighbour *neighbour = link->neighbour;
    struct cluster *cluster = neighbour->cluster;
    struct neighbour_hold *hold = find_hold(neighbour, &req->transaction_id);
    struct buf parts = {0};
    struct buf events = {0};
    oracle_on_settle_request(cluster->oracle, req);
    if (hold != NULL && cluster->sched.now_ns < hold->stuck_until_ns) {
        refuse(link, req->req_id, ERR_READ, 0);
        return;
    }
    for (size_t i = 0; i < BUF_COUNT(struct neighbour_ask, &neighbour->line); i++) {
        struct msg_append_req *waiting = &BUF_ITEMS(struct neighbour_ask, &neighbour->line)[i].req;
        if (uuid_equal(&waiting->transaction_id, &req->transaction_id))
            waiting->deadline = 0; /* the request is late from now on */
    }
    for (uint32_t i = 0; hold != NULL && req->commit && i < hold->event_count; i++) {
        const struct uuid *id = &hold->events[i];
        const struct neighbour_part part =
            store(neighbour, id, &req->transaction_id, req->proposal);
        events.len = 0;
        pack_appended(&part, &events);
        rec_pack_settled_part(&parts, &(struct rec_settled_part){.partition_key = neighbour_key(
                                                                     cl_neighbour_bucket(cluster),
                                                                     neighbour_key_number(id)),
                                                                 .first_sequence = part.sequence,
                                                                 .count = 1,
                                                                 .events = buf_span(&events)});
    }
    msg_pack_settle_reply(neighbour_outbox(link),
                          &(struct msg_settle_reply){.req_id = req->req_id,
                                                     .held = hold != NULL,
                                                     .parts = buf_span(&parts)});
    buf_release(&parts);
    buf_release(&events);
    if (hold == NULL)
        return;
    *hold = *hold_at(neighbour, hold_count(neighbour) - 1);
    neighbour->holds.len -= sizeof *hold;
}

/* Tells whether the commit record is stored. If it isn't, closing the positions up to the deadline
 * makes sure that it never will be. */
static void on_outcome(struct neighbour_link *link, const struct msg_outcome_req *req)
{
    const struct neighbour_part *part = find_part(link->neighbour, &req->commit_event);
    const bool committed = part != NULL && uuid_equal(&part->transaction_id, &req->transaction_id);
    if (!committed)
        neighbour_close(link->neighbour, req->deadline);
    msg_pack_outcome_reply(neighbour_outbox(link),
                           &(struct msg_outcome_reply){.req_id = req->req_id,
                                                       .committed = committed,
                                                       .position = committed ? part->position : 0});
}

static void on_overdue_time(void *ctx, uint64_t number)
{
    struct cl_neighbour *neighbour = ctx;
    struct cluster *cluster = neighbour->cluster;
    for (size_t i = 0; i < hold_count(neighbour); i++) {
        const struct neighbour_hold *hold = hold_at(neighbour, i);
        if (hold->number != number)
            continue;
        sched_after(&cluster->sched, SECOND, on_overdue_time, neighbour, number);
        if (cluster->sched.now_ns < max_u64(hold->stuck_until_ns, neighbour->away_until_ns))
            return;
        oracle_on_overdue(cluster->oracle, &hold->named);
        const uint64_t client = prng_below(&neighbour->prng, cluster->swarm.clients);
        msg_pack_overdue(neighbour_outbox(&neighbour->links[client]), &hold->named);
    }
}
