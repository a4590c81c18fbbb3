/* Models the "neighbour", the second bucket (a shard with its own log) of a simulated store whose
 * events have positions, the numbers that order all events. The model never loses anything: it is
 * one list of events, each committed when it arrives. Its purpose is that readers have something to
 * merge, that the real bucket has to promise positions that it hasn't reached, and that an event
 * can be caused by one in another log, and must then have the higher position.
 *
 * Each simulated netd, the process that routes clients' requests, has a link to it, which delays
 * requests and replies at random. `high` is the highest position that it has used or closed; to
 * close a position is to promise that no further event will lie at or below it. In seeds with
 * transactions it may be "away", and then requests wait.
 *
 * The neighbour_holds_* functions model its part in two-phase commits. A *hold* is the lock that a
 * prepared transaction has on its keys. They see each request first, and take those that
 * concern such transactions. A *proposal* is the position that netd's clock suggests for
 * an append; the bucket may only raise it. */
#include "tests/sim/cluster/cl_neighbour.h"

#include <stdlib.h>

#include "tests/sim/cluster/cl_client_internal.h"

static void plan(struct neighbour_link *link, void (*arrive)(void *ctx, uint64_t number));
static void on_requests(void *ctx, uint64_t number);
static void on_replies(void *ctx, uint64_t number);
static void on_request(struct neighbour_link *link, const struct msg *msg);
static void append(struct neighbour_link *link, const struct msg_append_req *req);
static void tell_followers(struct cl_neighbour *neighbour, uint64_t after, struct span events);
static void scan(struct neighbour_link *link, const struct msg_scan_order_req *req);
static void pack_event(const struct cl_neighbour *neighbour, uint64_t sequence, struct buf *out);

static uint64_t event_count(const struct cl_neighbour *neighbour)
{
    return BUF_COUNT(uint64_t, &neighbour->positions);
}

static uint64_t position_at(const struct cl_neighbour *neighbour, uint64_t sequence)
{
    return BUF_ITEMS(uint64_t, &neighbour->positions)[sequence];
}

/* Returns the last event's position. An empty bucket has reached what it has closed, but at most
 * POSITION_OLD_END, which is just below all stored positions. That is what a real bucket reports
 * when its log has promises but no event. */
static uint64_t reached(const struct cl_neighbour *neighbour)
{
    const uint64_t count = event_count(neighbour);
    return count > 0 ? position_at(neighbour, count - 1)
                     : min_u64(neighbour->high, POSITION_OLD_END);
}

static struct cl_client *client_of(const struct neighbour_link *link)
{
    return link->neighbour->cluster->clients[link - link->neighbour->links];
}

struct cl_neighbour *cl_neighbour_new(struct cluster *cluster)
{
    struct cl_neighbour *neighbour = calloc(1, sizeof *neighbour);
    ASSERT(neighbour != NULL);
    neighbour->cluster = cluster;
    neighbour->prng = prng_fork(cl_prng(cluster, CL_ORDER));
    for (uint32_t i = 0; i < CL_CLIENTS_MAX; i++)
        neighbour->links[i].neighbour = neighbour;
    return neighbour;
}

void cl_neighbour_free(struct cl_neighbour *neighbour)
{
    for (uint32_t i = 0; i < CL_CLIENTS_MAX; i++) {
        buf_release(&neighbour->links[i].requests);
        buf_release(&neighbour->links[i].replies);
    }
    buf_release(&neighbour->positions);
    neighbour_holds_release(neighbour);
    free(neighbour);
}

/* Begins a link for a netd that has started. The new `number` voids the timers of the old link. */
void cl_neighbour_link(struct cl_neighbour *neighbour, uint32_t client)
{
    struct neighbour_link *link = &neighbour->links[client];
    link->requests.len = link->replies.len = 0;
    link->follows = false;
    link->number++;
    (void)neighbour_outbox(link);
}

void cl_neighbour_send(struct cl_neighbour *neighbour, uint32_t client, struct span frame)
{
    struct neighbour_link *link = &neighbour->links[client];
    if (link->requests.len == 0)
        plan(link, on_requests);
    buf_append_span(&link->requests, frame);
}

static void plan(struct neighbour_link *link, void (*arrive)(void *ctx, uint64_t number))
{
    struct cl_neighbour *neighbour = link->neighbour;
    const uint64_t most = prng_chance(&neighbour->prng, 50000) ? 30 * MS : 300 * US;
    sched_after(&neighbour->cluster->sched, prng_range(&neighbour->prng, 5 * US, most), arrive,
                link, link->number);
}

static bool is_away(struct cl_neighbour *neighbour)
{
    struct cluster *cluster = neighbour->cluster;
    const uint64_t chance = cluster->swarm.workload.cross.away_chance;
    const uint64_t now_ns = cluster->sched.now_ns;
    if (chance > 0 && cluster->phase != CL_END && now_ns > neighbour->away_until_ns + SECOND &&
        prng_chance(&neighbour->prng, chance)) {
        trace_line(&cluster->trace, "the neighbour is away");
        neighbour->away_until_ns = now_ns + prng_range(&neighbour->prng, 100 * MS, 2 * SECOND);
        oracle_on_trouble(cluster->oracle, neighbour->away_until_ns);
    }
    return now_ns < neighbour->away_until_ns;
}

static void trace_message(const struct neighbour_link *link, const char *way, const struct msg *msg)
{
    struct trace *trace = &link->neighbour->cluster->trace;
    struct buf text = {0};
    if (!trace->print)
        return;
    msg_print(&text, msg);
    trace_line(trace, "the neighbour %s c%u %.*s", way, client_of(link)->index,
               (int)min_u64(text.len, 300), (const char *)text.ptr);
    buf_release(&text);
}

static void on_requests(void *ctx, uint64_t number)
{
    struct neighbour_link *link = ctx;
    struct msg msg;
    if (number != link->number)
        return;
    if (is_away(link->neighbour)) {
        struct sched *sched = &link->neighbour->cluster->sched;
        sched_after(sched, link->neighbour->away_until_ns - sched->now_ns, on_requests, link,
                    number);
        return;
    }
    for (struct span rest = buf_span(&link->requests); msg_unpack(&rest, &msg) == ERR_OK;) {
        trace_message(link, "<-", &msg);
        if (!neighbour_holds_on_request(link, &msg))
            on_request(link, &msg);
        neighbour_holds_advance(link->neighbour);
    }
    link->requests.len = 0;
}

static void on_replies(void *ctx, uint64_t number)
{
    struct neighbour_link *link = ctx;
    if (number != link->number)
        return;
    struct buf frame = link->replies;
    link->replies = (struct buf){0};
    struct msg msg;
    for (struct span rest = buf_span(&frame); msg_unpack(&rest, &msg) == ERR_OK;)
        trace_message(link, "->", &msg);
    netd_on_neighbour_frame(client_of(link), buf_span(&frame));
    buf_release(&frame);
}

/* Returns the buffer for a reply, after a message that tells netd which position the bucket has
 * reached. */
struct buf *neighbour_outbox(struct neighbour_link *link)
{
    if (link->replies.len == 0)
        plan(link, on_replies);
    msg_pack_reached(&link->replies, &(struct msg_reached){.position = reached(link->neighbour)});
    return &link->replies;
}

/* A close_req asks for a promise. A follow_req subscribes to the bucket's new events, which then
 * arrive as order_tail messages. A sequence_req asks for a partition's end. netd's router sends one
 * to the leader for linearizable reads, and takes whoever doesn't refuse it for the leader. This
 * model always leads, and leaves the reply's numbers at 0. */
static void on_request(struct neighbour_link *link, const struct msg *msg)
{
    struct cl_neighbour *neighbour = link->neighbour;
    const uint64_t before = reached(neighbour);
    if (msg->tag == TAG_append_req) {
        append(link, &msg->u.append_req);
    } else if (msg->tag == TAG_scan_order_req) {
        scan(link, &msg->u.scan_order_req);
    } else if (msg->tag == TAG_close_req) {
        neighbour_close(neighbour, msg->u.close_req.position);
        msg_pack_close_reply(neighbour_outbox(link),
                             &(struct msg_close_reply){.req_id = msg->u.close_req.req_id,
                                                       .last = reached(neighbour),
                                                       .empty = event_count(neighbour) == 0});
    } else if (msg->tag == TAG_sequence_req) {
        msg_pack_number_reply(neighbour_outbox(link),
                              &(struct msg_number_reply){.req_id = msg->u.sequence_req.req_id});
    } else if (msg->tag == TAG_follow_req) {
        link->follows = true;
        msg_pack_follow_reply(neighbour_outbox(link),
                              &(struct msg_follow_reply){.req_id = msg->u.follow_req.req_id,
                                                         .partition = FOLLOW_BUCKET,
                                                         .watermark = before});
    } else if (msg->tag == TAG_unfollow_req) {
        link->follows &= msg->u.unfollow_req.partition != FOLLOW_BUCKET;
    }
}

void neighbour_close(struct cl_neighbour *neighbour, uint64_t position)
{
    const uint64_t before = reached(neighbour);
    neighbour->high = max_u64(neighbour->high, position);
    if (reached(neighbour) != before)
        tell_followers(neighbour, before, (struct span){0});
}

/* Returns the first free position at or above netd's proposal. Each of the two buckets takes
 * positions only from its own share of the numbers, its lane. */
uint64_t neighbour_next_position(const struct cl_neighbour *neighbour, uint64_t proposal)
{
    const struct lane lane = position_lane(cl_neighbour_bucket(neighbour->cluster), 2);
    return position_place(lane, max_u64(proposal, neighbour->high + 1), 1);
}

uint64_t neighbour_store(struct cl_neighbour *neighbour, uint64_t proposal,
                         struct order_causes causes)
{
    const uint64_t before = reached(neighbour), sequence = event_count(neighbour);
    struct buf bytes = {0};
    neighbour->high = neighbour_next_position(neighbour, proposal);
    BUF_PUSH(uint64_t, &neighbour->positions, neighbour->high);
    trace_line(&neighbour->cluster->trace, "the neighbour stores %lu", neighbour->high);
    oracle_on_neighbour_event(neighbour->cluster->oracle, neighbour->high, causes);
    pack_event(neighbour, sequence, &bytes);
    tell_followers(neighbour, before, buf_span(&bytes));
    buf_release(&bytes);
    return sequence;
}

/* Stores one event. In place of events, the request carries a struct order_causes for the oracle,
 * the simulator's checker, which says what position the event must exceed. */
static void append(struct neighbour_link *link, const struct msg_append_req *req)
{
    struct cl_neighbour *neighbour = link->neighbour;
    struct order_causes causes;
    struct buf bytes = {0};
    memcpy(&causes, req->events.ptr, sizeof causes);
    const uint64_t sequence = neighbour_store(neighbour, req->proposal, causes);
    rec_pack_appended_event(&bytes, &(struct rec_appended_event){.position = neighbour->high});
    msg_pack_append_reply(neighbour_outbox(link),
                          &(struct msg_append_reply){.req_id = req->req_id,
                                                     .first_sequence = sequence,
                                                     .count = 1,
                                                     .events = buf_span(&bytes)});
    buf_release(&bytes);
}

static void tell_followers(struct cl_neighbour *neighbour, uint64_t after, struct span events)
{
    for (uint32_t i = 0; i < CL_CLIENTS_MAX; i++) {
        if (neighbour->links[i].follows)
            msg_pack_order_tail(neighbour_outbox(&neighbour->links[i]),
                                &(struct msg_order_tail){.after = after,
                                                         .reached = reached(neighbour),
                                                         .events = events});
    }
}

/* Replies with a page of events by position, which may be shorter than asked. All events here have
 * the same stream and type, so a filter passes all or none. `next` is where a page with `more`
 * continues. */
static void scan(struct neighbour_link *link, const struct msg_scan_order_req *req)
{
    struct cl_neighbour *neighbour = link->neighbour;
    const struct filter *filter = model_keep_filter(client_of(link)->model, req->filter);
    const bool passes = facts_pass(NEIGHBOUR_FACTS, filter);
    const uint64_t count = passes ? event_count(neighbour) : 0;
    const uint64_t room = min_u64(req->count, prng_range(&neighbour->prng, 1, 100));
    struct msg_events_reply reply = {.req_id = req->req_id, .watermark = reached(neighbour)};
    struct buf events = {0};
    for (uint64_t i = 0; i < count && !reply.more; i++) {
        const uint64_t sequence = req->reverse ? count - 1 - i : i;
        reply.next = position_at(neighbour, sequence);
        if (reply.next < (req->reverse ? req->to : req->from) ||
            reply.next > (req->reverse ? req->from : req->to))
            continue;
        reply.more = reply.count == room;
        if (!reply.more)
            pack_event(neighbour, sequence, &events);
        reply.count += !reply.more;
    }
    reply.events = buf_span(&events);
    msg_pack_events_reply(neighbour_outbox(link), &reply);
    buf_release(&events);
}

static void pack_event(const struct cl_neighbour *neighbour, uint64_t sequence, struct buf *out)
{
    rec_pack_stored_event(
        out, &(struct rec_stored_event){.partition = cl_neighbour_bucket(neighbour->cluster),
                                        .sequence = sequence,
                                        .version = sequence,
                                        .position = position_at(neighbour, sequence),
                                        .stream = span_str(NEIGHBOUR_STREAM),
                                        .name = span_str(NEIGHBOUR_NAME)});
}
