/* Checks the global order of events in the cluster simulator (docs/guides/order.md). An event's
 * position is its number in that order. Every position that a reply shows is binding for ever. So
 * is every gap: a range of positions of which a leader has promised, or a reader was shown, that it
 * has no event. A gap is compared with the events that are known, and with each later one.
 *
 * Positions must also be unique, follow each partition's sequences, exceed what the sender had been
 * told (its causes), and lie in the lane of their bucket, a shard with one log. A lane is its share
 * of the numbers. A log's `high` is its highest position or promised bound: a promise must be
 * committed, and replicas agree on `high`. Some events are those of the neighbour, a modelled
 * second bucket. Events that were stored without a position (UNSTAMPED) have computed ones.
 *
 * A `tx` is one append, whose `position` is that of its first event, or 0 until a reply shows it.
 * `op` is the oracle's record of a request. `reached` is the highest position of a committed event.
 * inside_fail reports what no client could see, and a `crippled` run has lost events for good. */
#include "tests/sim/cluster/cl_oracle.h"

#include "bucketd/core/bucket_internal.h"

struct ordered_event {
    uint64_t position;
    uint32_t tx, event; /* NO_TX: the event is the neighbour's */
    uint64_t number;    /* see order_causes.number */
};

static void see_position(struct oracle *oracle, struct tx *tx, uint32_t i, uint64_t position);
static void add_transaction(struct oracle *oracle, const struct tx *tx);
static void add_event(struct oracle *oracle, struct ordered_event event, uint64_t behind);
static void check_pipeline(struct oracle *oracle, size_t at);
static size_t find_event(const struct oracle *oracle, uint64_t position);
static void check_gap(struct oracle *oracle, const struct order_gap *gap);
static bool is_wanted(const struct oracle *oracle, const struct order_gap *gap,
                      const struct ordered_event *event);
static void see_events(struct oracle *oracle, uint32_t node, struct span list);
static void on_promise(struct oracle *oracle, const struct oracle_op *op, uint64_t last);
static void check_checkpoint(struct oracle *oracle, uint32_t node, const struct wal *wal);

static const struct ordered_event *events_of(const struct oracle *oracle)
{
    return BUF_ITEMS(const struct ordered_event, &oracle->order.events);
}

static size_t event_count(const struct oracle *oracle)
{
    return BUF_COUNT(struct ordered_event, &oracle->order.events);
}

void oracle_order_release(struct oracle *oracle)
{
    buf_release(&oracle->order.events);
    buf_release(&oracle->order.gaps);
}

/* Forgets all positions after old copies of the disks were put back. The events that are left will
 * be seen again. */
void oracle_order_rewind(struct oracle *oracle)
{
    oracle_order_release(oracle);
    oracle->order = (struct oracle_order){.highest = oracle->order.highest};
    for (uint32_t i = 0; i < oracle->model.tx_count; i++) {
        oracle->model.txs[i]->position = 0;
        oracle->model.txs[i]->causes = (struct order_causes){0};
    }
}

/* --- events --- */

void oracle_order_see(struct oracle *oracle, struct tx *tx, uint32_t i,
                      const struct rec_stored_event *event)
{
    see_position(oracle, tx, i, event->position);
}

void oracle_order_appended(struct oracle *oracle, struct tx *tx, struct span events)
{
    struct rec_appended_event event;
    for (uint32_t i = 0; rec_next_appended_event(&events, &event) == ERR_OK; i++)
        see_position(oracle, tx, i, event.position);
}

/* No transaction here is larger than a lane, so the positions of each are consecutive. */
static void see_position(struct oracle *oracle, struct tx *tx, uint32_t i, uint64_t position)
{
    const uint64_t first = position != 0 ? position - i : UNSTAMPED;
    if (tx->position == 0) {
        tx->position = first;
        add_transaction(oracle, tx);
    } else if (tx->position != first) {
        oracle_fail(oracle, "one order", "event %u of tx %u is at %lu; the tx begins at %lu", i,
                    tx->index, position, tx->position);
    }
}

static void add_transaction(struct oracle *oracle, const struct tx *tx)
{
    const struct bucket_config *config = &oracle->cluster->swarm.config;
    const struct lane lane = position_lane(config->bucket, config->bucket_count);
    const bool stamped = tx->position != UNSTAMPED;
    if (stamped && position_place(lane, tx->position, tx->count) != tx->position)
        oracle_fail(oracle, "lanes", "tx %u, of %u events from %lu on, isn't within its lane",
                    tx->index, tx->count, tx->position);
    for (uint32_t i = 0; i < tx->count; i++) {
        const uint64_t position =
            stamped ? tx->position + i : position_of_old(tx->partition, tx->first_seq + i);
        add_event(oracle, (struct ordered_event){position, tx->index, i, tx->causes.number},
                  tx->causes.behind);
    }
}

void oracle_on_neighbour_event(struct oracle *oracle, uint64_t position, struct order_causes causes)
{
    oracle->order.highest = max_u64(oracle->order.highest, position);
    add_event(oracle, (struct ordered_event){position, NO_TX, 0, causes.number}, causes.behind);
}

/* Inserts an event into the sorted list, and checks it against its cause (`behind`) and all known
 * gaps. A `number` other than 0 is its rank among pipelined appends, whose positions must ascend in
 * that order. */
static void add_event(struct oracle *oracle, struct ordered_event event, uint64_t behind)
{
    struct oracle_order *order = &oracle->order;
    const size_t at = find_event(oracle, event.position), count = event_count(oracle);
    if (at < count && events_of(oracle)[at].position == event.position)
        oracle_fail(oracle, "one order", "two events are at %lu", event.position);
    if (event.position <= behind && !oracle->cluster->crippled)
        oracle_fail(oracle, "causes", "tx %d is at %lu; it was sent after %lu was told",
                    (int)event.tx, event.position, behind);
    /* A bucket that restarts goes on behind its bound. And an append whose refusal was lost with
     * its link is sent again, and may then be stored behind later ones. */
    if (oracle->nodes[0].boots > 1 || oracle->cluster->totals.lost_links > 0 ||
        event.position < POSITION_FLOOR)
        event.number = 0;
    (void)buf_extend(&order->events, sizeof event);
    struct ordered_event *place = BUF_ITEMS(struct ordered_event, &order->events) + at;
    memmove(place + 1, place, (count - at) * sizeof event);
    *place = event;
    if (event.number != 0)
        check_pipeline(oracle, at);
    const struct order_gap *gaps = BUF_ITEMS(const struct order_gap, &order->gaps);
    for (size_t i = 0;
         event.position <= order->gaps_end && i < BUF_COUNT(struct order_gap, &order->gaps); i++) {
        if (gaps[i].from <= event.position && event.position <= gaps[i].to)
            check_gap(oracle, &gaps[i]);
    }
}

static void check_pipeline(struct oracle *oracle, size_t at)
{
    const struct ordered_event *events = events_of(oracle), *event = &events[at];
    for (size_t i = 0; i < event_count(oracle); i++) {
        if (events[i].number != 0 &&
            (i < at ? events[i].number > event->number : events[i].number < event->number))
            oracle_fail(oracle, "pipelines", "append %lu is at %lu, and append %lu at %lu",
                        event->number, event->position, events[i].number, events[i].position);
    }
}

/* Returns the index of the first known event at or above the position. */
static size_t find_event(const struct oracle *oracle, uint64_t position)
{
    size_t low = 0, high = event_count(oracle);
    while (low < high) {
        const size_t middle = low + (high - low) / 2;
        if (events_of(oracle)[middle].position < position)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

uint64_t oracle_last_position(const struct oracle *oracle)
{
    const size_t count = event_count(oracle);
    return max_u64(count > 0 ? events_of(oracle)[count - 1].position : 0, oracle->order.reached);
}

void oracle_on_delivered(struct oracle *oracle, uint32_t client,
                         const struct rec_stored_event *event)
{
    const uint64_t position = stored_event_position(event);
    const size_t at = find_event(oracle, position);
    const struct ordered_event *known = at < event_count(oracle) ? &events_of(oracle)[at] : NULL;
    oracle->totals.ordered++;
    if (known == NULL || known->position != position ||
        (known->tx != NO_TX &&
         !uuid_equal(&oracle->model.txs[known->tx]->events[known->event].id, &event->event_id)))
        oracle_fail(oracle, "one order", "client %u gets an event at %lu that isn't there", client,
                    position);
}

/* --- gaps --- */

void oracle_on_gap(struct oracle *oracle, struct order_gap gap)
{
    if (gap.from > gap.to)
        return;
    check_gap(oracle, &gap);
    BUF_PUSH(struct order_gap, &oracle->order.gaps, gap);
    oracle->order.gaps_end = max_u64(oracle->order.gaps_end, gap.to);
}

static void check_gap(struct oracle *oracle, const struct order_gap *gap)
{
    const struct ordered_event *events = events_of(oracle);
    for (size_t i = find_event(oracle, gap->from);
         i < event_count(oracle) && events[i].position <= gap->to; i++) {
        if (is_wanted(oracle, gap, &events[i]))
            oracle_fail(oracle, "nothing late",
                        "%s %u has no event from %lu to %lu; tx %d is at %lu",
                        gap->is_promise ? "the promise of node" : "a reader of client", gap->whose,
                        gap->from, gap->to, (int)events[i].tx, events[i].position);
    }
}

/* Tells whether the gap's filter would have let the event through. An event that may be deleted is
 * wanted only if it passes without its content, too. */
static bool is_wanted(const struct oracle *oracle, const struct order_gap *gap,
                      const struct ordered_event *event)
{
    if (event->tx == NO_TX)
        return !gap->is_promise && facts_pass(NEIGHBOUR_FACTS, gap->filter);
    const struct event_facts facts =
        facts_of_sent(&oracle->model, oracle->model.txs[event->tx], event->event);
    return facts_pass(facts, gap->filter) &&
           (!has_deletions(oracle) || facts_pass(facts_emptied(facts), gap->filter));
}

/* --- what buckets are asked --- */

/* A close_req asks for the promise that nothing more is stored up to its position. A `strong` one
 * is linearizable, so its reply must reach all that was committed before (`need`). */
bool oracle_order_arrives(struct oracle *oracle, struct oracle_op *op, const struct msg *msg)
{
    if (msg->tag == TAG_close_req) {
        op->to = msg->u.close_req.position;
        op->mode = msg->u.close_req.strong ? READ_STRONG : 0;
        op->need = msg->u.close_req.strong ? oracle->order.reached : 0;
    } else if (msg->tag != TAG_scan_order_req &&
               (msg->tag != TAG_follow_req || msg->u.follow_req.partition != FOLLOW_BUCKET)) {
        return false;
    }
    op->id = msg->u.get_req.req_id; /* every request begins with it */
    op->partition = oracle->cluster->swarm.config.bucket;
    op->of_order = true;
    return true;
}

void oracle_order_answered(struct oracle *oracle, const struct oracle_op *op, const struct msg *msg)
{
    if (msg->tag == TAG_close_reply)
        on_promise(oracle, op, msg->u.close_reply.last);
    else if (msg->tag == TAG_events_reply)
        see_events(oracle, op->node, msg->u.events_reply.events);
}

void oracle_order_on_tail(struct oracle *oracle, uint32_t node, const struct msg_order_tail *tail)
{
    see_events(oracle, node, tail->events);
}

static void see_events(struct oracle *oracle, uint32_t node, struct span list)
{
    struct rec_stored_event event;
    while (!oracle_failed(oracle) && rec_next_stored_event(&list, &event) == ERR_OK)
        oracle_see_event(oracle, node, &event, 0);
}

static void on_promise(struct oracle *oracle, const struct oracle_op *op, uint64_t last)
{
    oracle->totals.promises++;
    if (last < op->need && !oracle->cluster->crippled)
        oracle_fail(oracle, "the end", "node %u tells the head %lu; %lu was committed before",
                    op->node, last, op->need);
    oracle_on_gap(
        oracle,
        (struct order_gap){.from = last + 1, .to = op->to, .is_promise = true, .whose = op->node});
    oracle_check_promise(oracle, op);
}

/* A promise must be covered by a committed bound or position in the leader's log. A leader of
 * several voters must be `settled`, with an entry of its term committed. A strong reply in the
 * instant of the request can't have asked a quorum. */
void oracle_check_promise(struct oracle *oracle, const struct oracle_op *op)
{
    const struct replica_state *state = &oracle->nodes[op->node].state;
    const struct bucket *bucket = cluster_bucket(oracle->cluster, op->node);
    if (bucket == NULL || state->role != ROLE_LEADER)
        return;
    /* An only voter needs to ask nobody, even if it adds others before it replies. */
    const uint64_t voters = min_u64(op->voters, oracle->nodes[op->node].in_force.voters.count);
    if (op->mode == READ_STRONG && voters > 2 && op->arrived_ns == oracle_now(oracle))
        inside_fail(oracle, "promise", "node %u tells its head without asking anybody", op->node);
    if (op->to > wal_high(bucket->wal) && state->term == op->term)
        inside_fail(oracle, "promise", "node %u promises %lu; its log has no such bound", op->node,
                    op->to);
    if ((state->term == op->term && state->commit_idx < op->last_idx) ||
        (voters > 1 && !state->settled) ||
        op->to > oracle_committed_high(oracle, state->commit_idx))
        inside_fail(oracle, "promise", "node %u promises %lu, and has committed only idx %lu",
                    op->node, op->to, state->commit_idx);
}

/* --- replicas --- */

/* Runs after each event-loop iteration of a node. A bound may lie only a fixed distance above the
 * highest position. The shelf, the read cache that a bucket shares with the process that serves
 * clients, must tell `reached`. The oracle's log keeps `high` plus 1, so that 0 means not seen. */
void oracle_order_step(struct oracle *oracle, uint32_t node)
{
    struct oracle_order *order = &oracle->order;
    const struct oracle_node *self = &oracle->nodes[node];
    const struct bucket *bucket = cluster_bucket(oracle->cluster, node);
    if (bucket == NULL || self->state.damaged)
        return;
    const uint64_t high = wal_high(bucket->wal);
    order->highest = max_u64(order->highest, wal_reached(bucket->wal));
    for (const struct hold *hold = NULL;
         (hold = holds_next(&bucket->holds, HOLDS_NEWEST, hold)) != NULL;)
        order->highest = max_u64(order->highest, hold->prepare.position);
    if (high > max_u64(order->highest, POSITION_OLD_END) + POSITION_BOUND_AHEAD_QUIET)
        inside_fail(oracle, "bounds", "node %u has the bound %lu; no event is above %lu", node,
                    high, order->highest);
    if (self->restored)
        return;
    order->reached = max_u64(order->reached, bucket->events.partitions.reached);
    if (bucket->config.shelf != NULL &&
        shelf_reached(bucket->config.shelf) < bucket->events.partitions.reached)
        inside_fail(oracle, "causes", "the shelf of node %u doesn't tell that it has reached %lu",
                    node, bucket->events.partitions.reached);
    check_checkpoint(oracle, node, bucket->wal);
    const uint64_t idx = self->state.commit_idx;
    if (idx != self->state.last_idx || idx >= oracle->log_len)
        return;
    if (oracle->log[idx].high == 0)
        oracle->log[idx].high = high + 1;
    if (oracle->log[idx].high != high + 1)
        inside_fail(oracle, "bounds", "behind idx %lu, `high` is %lu at node %u, and was %lu", idx,
                    high, node, oracle->log[idx].high - 1);
}

/* Checks the position that the checkpoint records for the older segments. A start relies on it, and
 * so does each search for a position. */
static void check_checkpoint(struct oracle *oracle, uint32_t node, const struct wal *wal)
{
    const struct bucket_config *config = &oracle->cluster->swarm.config;
    for (uint32_t p = config->bucket; p < config->partition_count; p += config->bucket_count) {
        const struct partition_log *log = &oracle->model.partitions[p];
        const uint64_t count = min_u64(wal_checkpoint_seq(wal, p), log->known);
        const uint64_t first =
            count > 0 ? oracle->model.txs[log->slots[count - 1].tx]->position : 0;
        if (first > max_u64(wal_checkpoint_reached(wal), UNSTAMPED))
            inside_fail(oracle, "bounds", "the checkpoint of node %u has reached %lu, not %lu",
                        node, wal_checkpoint_reached(wal), first);
    }
}

/* All events are known by now. Their order must be that of each partition. */
void oracle_order_at_rest(struct oracle *oracle)
{
    for (uint32_t p = 0; p < oracle->partition_count; p++) {
        uint64_t next = 0;
        for (size_t i = 0; i < event_count(oracle); i++) {
            const struct ordered_event *event = &events_of(oracle)[i];
            const struct tx *tx = event->tx != NO_TX ? oracle->model.txs[event->tx] : NULL;
            if (tx != NULL && tx->partition == p && tx->first_seq + event->event != next++)
                oracle_fail(oracle, "one order", "p%u seq %lu is at %lu, in place of seq %lu", p,
                            tx->first_seq + event->event, event->position, next - 1);
        }
    }
}
