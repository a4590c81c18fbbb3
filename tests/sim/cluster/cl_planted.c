/* Bugs planted in what processes say to each other. Those of the cores are in the cores
 * (tests/sim/planted/planted.h), those of disks in tests/sim/disk.c. */
#include "tests/sim/planted/planted.h"
#include "tests/sim/cluster/cl_client_internal.h"
#include "tests/sim/cluster/cl_internal.h"

/* While the router has an append, its proposal is so much higher: no close_req waits for it. */
#define PROPOSAL_DISGUISE (UINT64_C(1) << 62)

static void spoil_append(const struct bucket_config *config, struct msg *msg, struct span *rest,
                         struct buf *out);
static void spoil_answer(const struct bucket_config *config, const struct msg *msg,
                         struct buf *out);

void plant_in_requests(const struct bucket_config *config, struct span *frame, struct buf *room)
{
    struct msg msg;
    if (!PLANTED(config, PLANT_RETRY_UNMARKED) && !PLANTED(config, PLANT_ORDER_LOST) &&
        !PLANTED(config, PLANT_INDEX_UNPROVEN))
        return;
    while (msg_unpack(frame, &msg) == ERR_OK) {
        if (PLANTED(config, PLANT_INDEX_UNPROVEN)) {
            if (msg.tag == TAG_sequence_req)
                msg.u.sequence_req.mode = READ_DEFAULT;
        } else if (msg.tag == TAG_append_req && (msg.u.append_req.flags & APPEND_RETRY) != 0) {
            spoil_append(config, &msg, frame, room);
        }
        msg_pack(room, &msg);
    }
    *frame = buf_span(room);
}

static void spoil_append(const struct bucket_config *config, struct msg *msg, struct span *rest,
                         struct buf *out)
{
    struct msg next;
    if (PLANTED(config, PLANT_RETRY_UNMARKED))
        msg->u.append_req.flags &= ~(uint64_t)APPEND_RETRY;
    else if (msg_unpack(rest, &next) == ERR_OK) {
        if (next.tag == TAG_append_req)
            next.u.append_req.number = msg->u.append_req.number++;
        msg_pack(out, &next);
    }
}

void plant_in_answers(const struct bucket_config *config, struct span *frame, struct buf *room)
{
    struct msg msg;
    if (!PLANTED(config, PLANT_TAIL_DROPPED) && !PLANTED(config, PLANT_ANSWER_CHANGED) &&
        !PLANTED(config, PLANT_REFUSAL_CHANGED))
        return;
    while (msg_unpack(frame, &msg) == ERR_OK)
        spoil_answer(config, &msg, room);
    *frame = buf_span(room);
}

static void spoil_answer(const struct bucket_config *config, const struct msg *msg, struct buf *out)
{
    struct msg changed = *msg;
    struct buf bytes = {0};
    if (PLANTED(config, PLANT_TAIL_DROPPED) && msg->tag == TAG_tail && msg->u.tail.first % 8 == 7)
        return;
    if (PLANTED(config, PLANT_ANSWER_CHANGED) && msg->tag == TAG_events_reply) {
        struct span list = msg->u.events_reply.events;
        for (struct rec_stored_event event; rec_next_stored_event(&list, &event) == ERR_OK;) {
            event.timestamp_ms ^= 1;
            rec_pack_stored_event(&bytes, &event);
        }
        changed.u.events_reply.events = buf_span(&bytes);
    }
    if (PLANTED(config, PLANT_REFUSAL_CHANGED) && msg->tag == TAG_fail_reply &&
        msg->u.fail_reply.error == ERR_WRONGVER) {
        buf_append_span(&bytes, msg->u.fail_reply.text);
        bytes.ptr[strlen("current stream version is ")] ^= 1;
        changed.u.fail_reply.text = buf_span(&bytes);
    }
    msg_pack(out, &changed);
    buf_release(&bytes);
}

void plant_in_netd(const struct cl_client *client, struct span *frame, struct buf *room)
{
    struct msg msg;
    if (!PLANTED(&client->cluster->swarm.config, PLANT_ANSWERED_TWICE))
        return;
    while (msg_unpack(frame, &msg) == ERR_OK) {
        msg_pack(room, &msg);
        for (uint32_t i = 0; msg.tag == TAG_append_reply && i < client->request_count; i++) {
            const struct call *call = &client->requests[i]->call;
            if (!call->in_flight || call->msg.tag != TAG_append_req)
                continue;
            msg.u.append_reply.req_id = call->msg.u.append_req.req_id;
            msg_pack(room, &msg);
        }
    }
    *frame = buf_span(room);
}

/* --- the order of all events --- */

static bool is_of_netd_order(const struct bucket_config *config)
{
    return PLANTED_IN(config) >= PLANT_CHAIN && PLANTED_IN(config) <= PLANT_GAP_AT_HUB;
}

void plant_in_proposal(struct cl_client *client, struct call *call, uint64_t clock)
{
    const struct bucket_config *config = &client->cluster->swarm.config;
    if (PLANTED(config, PLANT_CHAIN))
        router_clock(client->netd.router)->position = clock;
    if (PLANTED(config, PLANT_FIT) && client->positions.are_on) { /* netd leaves it out, too */
        const uint64_t time_ns =
            node_clock_time_ns(router_clock(client->netd.router), positions_read_clocks(client));
        call->msg.u.append_req.proposal = position_place(
            position_lane(call->bucket, config->bucket_count), max_u64(time_ns, clock + 1), 1);
    }
    if (PLANTED(config, PLANT_CLOSE_BEHIND_OWN) && client->positions.are_on)
        call->msg.u.append_req.proposal |= PROPOSAL_DISGUISE;
}

void plant_in_order_requests(struct cl_client *client, struct span *frame, struct buf *room)
{
    const struct bucket_config *config = &client->cluster->swarm.config;
    const struct order_reader *follower = &client->readers.list[0].reader;
    struct msg msg;
    if (!is_of_netd_order(config))
        return;
    while (msg_unpack(frame, &msg) == ERR_OK) {
        struct msg_scan_order_req *scan = &msg.u.scan_order_req;
        uint64_t *closed = &msg.u.close_req.position;
        if (msg.tag == TAG_append_req)
            msg.u.append_req.proposal &= ~PROPOSAL_DISGUISE;
        if (msg.tag == TAG_close_req && *closed != 0 && PLANTED(config, PLANT_NO_CLOCK))
            *closed = max_u64(*closed, positions_read_clocks(client).wall_ns);
        if (msg.tag == TAG_scan_order_req && PLANTED(config, PLANT_REACH_LAST))
            scan->reach = 0;
        if (msg.tag == TAG_scan_order_req && PLANTED(config, PLANT_GAP_AT_HUB) &&
            follower->follows && scan->to + 1 == live_first(client->netd.order.live, false))
            scan->to--;
        msg_pack(room, &msg);
    }
    *frame = buf_span(room);
}

static bool has_message(struct span frame, enum msg_tag tag)
{
    struct msg msg;
    while (msg_unpack(&frame, &msg) == ERR_OK) {
        if (msg.tag == tag)
            return true;
    }
    return false;
}

void plant_in_order_answers(const struct cl_client *client, uint32_t bucket, struct span *frame,
                            struct buf *room)
{
    const struct bucket_config *config = &client->cluster->swarm.config;
    struct msg msg;
    if (!is_of_netd_order(config))
        return;
    const bool has_acks = has_message(*frame, TAG_append_reply);
    const bool is_deaf =
        (PLANTED(config, PLANT_LEARN_ACKS) && has_acks) ||
        (PLANTED(config, PLANT_LEARN_READS) && !has_acks && has_message(*frame, TAG_events_reply));
    while (msg_unpack(frame, &msg) == ERR_OK) {
        uint64_t *reached = &msg.u.events_reply.watermark;
        if (msg.tag == TAG_events_reply && *reached >= POSITION_OLD_END &&
            PLANTED(config, PLANT_REACH_LAST))
            *reached = max_u64(*reached, promises_get(client->netd.order.promises, bucket).last);
        if (msg.tag != TAG_reached || !is_deaf)
            msg_pack(room, &msg);
    }
    *frame = buf_span(room);
}
