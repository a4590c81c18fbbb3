/* Sends the calls of one bucket to its replicas (*targets*), and takes their answers.
 *
 * 1. A call that is sent gets a slot, which its req_id names. An answer counts only if it comes
 *    from that slot's target, so a late one to an earlier try is dropped.
 * 2. Appends go to the leader in *frames*, one at a time. Reads go one by one, the urgent ones
 *    first, as far as their credit (credit.h) and the limits on calls in flight allow.
 * 3. A call that waits for a held key gives up its place in the frame, or its credit, because only
 *    further calls can end that wait.
 * 4. A refusal that may pass lets its target rest, and the call is sent again until its deadline.
 *    If a target is lost, all its calls are taken back, and sent again too.
 * 5. Appends that are sent again go first in the next frame, and are numbered in a new *epoch*. So
 *    they keep their order, even if a delayed copy of the earlier frame still arrives.
 *
 * A call whose try got no clear answer may be stored. From then on no error says that nothing was
 * stored: it becomes "outcome unknown", except for a commit whose owner finds that out itself. */
#include "netd/routing/internal.h"

#include <stdio.h>

/* In flight to one bucket at most. A scan's answer holds a chunk, any other read's one event. */
#define READS_IN_FLIGHT_MAX 1024u
#define SCANS_IN_FLIGHT_MAX 64u
/* Appends of many bytes get more time before their target counts as silent, for slow links. */
#define SLOW_BYTES_PER_MS 2048u

static void on_reply(struct target *target, uint64_t req_id, const struct msg *msg);
static void note_reply(const struct slot *slot, const struct msg *msg);
static void on_waits(struct target *target, uint32_t index);
static void answer(struct call *call, const struct msg *msg);
static bool is_refusal(struct target *target, struct call *call, const struct msg *msg);
static bool is_refused_append(struct target *target, struct call *call,
                              const struct msg_fail_reply *reply);
static bool is_refused_read(struct target *target, struct call *call,
                            const struct msg_fail_reply *reply);
static void requeue_refused(struct route *route, struct call *call);
static void end_frame(struct route *route);
static bool send_reads(struct route *route, const struct call_list *queue);
static bool waits_for_appends(const struct route *route, const struct call *call);
static void fail_leaderless(struct route *route, struct call *call);
static void send_call(struct target *target, struct call *call, enum slot_kind kind);
static enum slot_kind read_kind(const struct call *call);

void route_on_message(struct target *target, const struct msg *msg)
{
    struct router *router = target->route->router;
    route_mark(target->route);
    target->silent_until_ms = target->arriving_ms = 0;
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wswitch-enum"
    switch (msg->tag) {
    case TAG_append_reply:
    case TAG_fail_reply:
    case TAG_events_reply:
    case TAG_number_reply:
    case TAG_follow_reply:
    case TAG_group_reply:
    case TAG_info_reply:
    case TAG_streams_reply:
    case TAG_find_reply:
    case TAG_close_reply:
    case TAG_prepare_reply:
    case TAG_settle_reply:
    case TAG_outcome_reply:
    case TAG_holds_reply:
    case TAG_split_entries_reply:
    case TAG_waits:
        /* Every answer begins with its req_id. */
        on_reply(target, msg->u.fail_reply.req_id, msg);
        break;
    case TAG_tail:
        if (target == target->route->follow)
            router->callbacks.on_tail(router->callbacks.ctx, &msg->u.tail);
        break;
    case TAG_order_tail:
        if (target == target->route->follow && router->callbacks.on_order_tail != NULL)
            router->callbacks.on_order_tail(router->callbacks.ctx, target->route->bucket,
                                            &msg->u.order_tail);
        break;
    case TAG_overdue:
        if (router->callbacks.on_overdue != NULL)
            router->callbacks.on_overdue(router->callbacks.ctx, target->route->bucket,
                                         &msg->u.overdue);
        break;
    case TAG_group_news:
        if (router->callbacks.on_group_news != NULL)
            router->callbacks.on_group_news(router->callbacks.ctx, target->route->bucket,
                                            target->node, &msg->u.group_news);
        break;
    case TAG_reached:
        node_clock_learn(&router->clock, msg->u.reached.position);
        target->route->told |= target->local;
        if (msg->u.reached.position <= POSITION_MAX)
            target->route->reached = max_u64(target->route->reached, msg->u.reached.position);
        break;
    default:
        log_warn(router->log, "message.unexpected", "bucket=%u message=%s", target->route->bucket,
                 msg_name(msg->tag));
    }
#pragma GCC diagnostic pop
}

static void on_reply(struct target *target, uint64_t req_id, const struct msg *msg)
{
    struct route *route = target->route;
    uint32_t index = (uint32_t)req_id;
    if (index >= route->slot_count || !route->slots[index].used ||
        route->slots[index].generation != (uint32_t)(req_id >> 32) ||
        route->slots[index].target != target) {
        /* With several replicas this is normal: the call was sent to another one meanwhile. */
        if (route->target_count == 1)
            log_warn(route->router->log, "reply.unknown", "bucket=%u req_id=%lu", route->bucket,
                     req_id);
        return;
    }
    if (msg->tag == TAG_waits) {
        on_waits(target, index);
        return;
    }
    struct call *call = route->slots[index].call;
    bool append = route->slots[index].kind == SLOT_APPEND;
    note_reply(&route->slots[index], msg);
    route_release_slot(route, index);
    if (append) {
        ASSERT(route->frame_pending > 0);
        route->frame_pending--;
        route->frame_moved_ms = max_u64(route->frame_moved_ms, route->router->now_ms);
    }
    bool refused = call != NULL && is_refusal(target, call, msg);
    if (call != NULL)
        call->in_flight = false;
    if (call != NULL && call_is_append(call) &&
        (call->msg.u.append_req.flags & APPEND_DELETES) != 0)
        route->router->erasures++;
    if (msg->tag == TAG_append_reply || msg->tag == TAG_prepare_reply ||
        (msg->tag != TAG_fail_reply && call != NULL && call_needs_leader(call)))
        route->leader = target->node + 1;
    if (refused && call->is_bound)
        fresh_on_refusal(target, call, (enum err)msg->u.fail_reply.error);
    else if (!refused && call != NULL && route->router->origin != 0)
        fresh_on_answer(target, call, msg);
    if (refused)
        requeue_refused(route, call);
    else if (call != NULL)
        call_list_remove(call);
    if (append && route->frame_pending == 0) {
        if (route->router->gathers && route->frame.first == NULL)
            gather_expect(&route->router->gather, route->queued_appends);
        end_frame(route);
    }
    if (call != NULL && !refused)
        answer(call, msg);
}

/* What its time and its size tell of the replica and the link. */
static void note_reply(const struct slot *slot, const struct msg *msg)
{
    struct route *route = slot->target->route;
    const uint64_t now_ms = route->router->now_ms, took_ms = now_ms - slot->sent_ms;
    if (slot->kind == SLOT_APPEND && msg->tag != TAG_fail_reply) {
        route->append_answered_ms = now_ms;
        impatience_on_answer(&route->append_impatience, took_ms);
        if (route->appends_wait_ms > 0 && slot->call != NULL &&
            call_demand(slot->call) == DEMAND_NONE)
            impatience_on_given_up(&route->append_impatience, now_ms - slot->call->submitted_ms);
    }
    if (slot->kind == SLOT_APPEND && route->frame_pending == 1 && route_has_others(route))
        window_on_frame(&route->window, route->frame_bytes, took_ms);
    if (slot->kind != SLOT_READ && slot->kind != SLOT_SCAN)
        return;
    route->read_answered_ms = now_ms;
    if (slot->call == NULL || !call_needs_leader(slot->call)) /* those wait for a commit */
        impatience_on_answer(&route->impatience, took_ms);
    if (took_ms >= QUEUED_MS)
        slot->target->backlog_ms = now_ms;
    if (took_ms >= QUEUED_MS && msg->tag == TAG_fail_reply &&
        msg->u.fail_reply.error == ERR_NOT_READY)
        slot->target->lags_until_ms = now_ms + LAGGING_MS;
    if (slot->price != 0)
        credit_on_reply(&route->credit, slot->price, slot->kind == SLOT_SCAN, msg, took_ms);
}

/* The call gives up its place in the frame, or its credit: the hold that it waits for ends only by
 * further calls to this bucket. */
static void on_waits(struct target *target, uint32_t index)
{
    struct route *route = target->route;
    struct slot *slot = &route->slots[index];
    const bool append = slot->kind == SLOT_APPEND;
    if (slot->kind == SLOT_IN_LINE)
        return;
    credit_give_back(&route->credit, slot->price);
    slot->price = 0;
    route->slots_used[slot->kind]--;
    slot->kind = append ? SLOT_IN_LINE : SLOT_AT_GATE;
    route->slots_used[slot->kind]++;
    if (!append)
        return;
    line_add(target, slot->call);
    route->leader = target->node + 1;
    route->frame_moved_ms = max_u64(route->frame_moved_ms, route->router->now_ms);
    if (--route->frame_pending == 0)
        end_frame(route);
}

/* A replica that says "nothing was stored" knows only of this attempt. An earlier one may have been
 * stored: then the outcome is unknown. For a commit with a deadline, its owner finds that out.
 * ERR_FAR isn't the last word. */
static void answer(struct call *call, const struct msg *msg)
{
    const struct msg unknown = route_outcome_unknown();
    bool unsure = call_may_be_stored(call) && msg->tag == TAG_fail_reply &&
                  err_class((enum err)msg->u.fail_reply.error) == ERR_CLASS_RETRY &&
                  msg->u.fail_reply.error != ERR_FAR &&
                  !(call_is_append(call) && call->msg.u.append_req.deadline != 0);
    call->done(call, unsure ? &unknown : msg);
}

/* No more answers come. Refused appends go first in the next frame, in a new epoch. */
static void end_frame(struct route *route)
{
    if (route->frame.first == NULL)
        return;
    call_list_prepend(&route->appends, &route->frame);
    route->epoch++;
    route->number = 0;
    route->line_is_void |= route->line.first != NULL && route->router->origin != 0;
}

/* The replica refused the call for now, or doesn't lead, and there is time left. The call is sent
 * again: either nothing was stored, or the bucket recognises the ids. */
static bool is_refusal(struct target *target, struct call *call, const struct msg *msg)
{
    const struct route *route = target->route;
    if (msg->tag != TAG_fail_reply)
        return false;
    bool refused = call_is_append(call) || call_needs_leader(call)
                       ? is_refused_append(target, call, &msg->u.fail_reply)
                       : is_refused_read(target, call, &msg->u.fail_reply);
    return refused &&
           (call->deadline_ms == 0 || route->router->now_ms + REFUSED_PAUSE_MS < call->deadline_ms);
}

static bool is_refused_append(struct target *target, struct call *call,
                              const struct msg_fail_reply *reply)
{
    struct route *route = target->route;
    uint64_t now_ms = route->router->now_ms;
    switch (reply->error) {
    case ERR_BUSY:
    case ERR_LOADING:
    case ERR_AGAIN:
    case ERR_DOWN: /* the process is about to end; its successor will take the call */
        target->appends_rest_until_ms = now_ms + REFUSED_PAUSE_MS;
        return true;
    case ERR_ORDER:
        return true;
    case ERR_UNKNOWN:
        call->maybe = true;
        /* fallthrough */
    case ERR_NOT_READY: /* a strong read: no quorum has confirmed that it leads */
    case ERR_NOT_LEADER:
        target->appends_rest_until_ms = now_ms + NOT_LEADER_REST_MS;
        if (route->leader == target->node + 1)
            route->leader = 0;
        route_learn_leader(route, reply->leader, reply->term);
        return true;
    case ERR_NO_QUORUM:
        target->appends_rest_until_ms = now_ms + NO_QUORUM_REST_MS;
        target->no_quorum_until_ms = now_ms + NO_QUORUM_HOLDS_MS;
        if (route->leader == target->node + 1)
            route->leader = 0;
        return true; /* perhaps another one sees it; router_flush fails it where none does */
    default:
        /* What a first try did, only a later answer can say. */
        return false;
    }
}

static bool is_refused_read(struct target *target, struct call *call,
                            const struct msg_fail_reply *reply)
{
    struct route *route = target->route;
    uint64_t now_ms = route->router->now_ms;
    switch (reply->error) {
    case ERR_BUSY:
    case ERR_LOADING:
    case ERR_AGAIN:
    case ERR_DOWN:
        target->reads_rest_until_ms = now_ms + REFUSED_PAUSE_MS;
        return true;
    case ERR_NOT_READY:
    case ERR_NOT_LEADER:
        route_learn_leader(route, reply->leader, reply->term);
        if (call->msg.tag == TAG_follow_req)
            target->follows_rest_until_ms = now_ms + FOLLOW_REST_MS;
        else
            target->reads_rest_until_ms = now_ms + NOT_READY_REST_MS;
        return true;
    case ERR_READ:
    case ERR_CORRUPT:
    case ERR_IO:
        /* Another replica's copy may be whole. */
        call->tried |= target_bit(target);
        if (call->at_witness && call->consistency == CONSISTENCY_LINEARIZABLE)
            return false;
        return call->msg.tag != TAG_follow_req &&
               route_read_target(route, call, UINT64_MAX) != NULL;
    default:
        return false;
    }
}

/* An append keeps its place in the frame until all of that is answered: the answers may come in
 * another order. */
static void requeue_refused(struct route *route, struct call *call)
{
    route->router->stats.retried++;
    if (call_is_append(call)) {
        route->queued_bytes += call->bytes;
        route->queued_appends++;
        route->line_is_void |= call->list == &route->line;
    } else {
        call_list_remove(call);
        call_list_add(route_queue_of(route, call), call);
    }
}

void route_take_back_reads(struct route *route, struct target *target, bool all)
{
    struct call_list reads = {0}, urgent = {0};
    route_mark(route);
    fresh_on_lost(target);
    for (struct call *call = route->reading.first, *next; call != NULL; call = next) {
        next = call->next;
        if (route->slots[call->slot].target != target || (!all && call_needs_leader(call)))
            continue;
        route->slots[call->slot].call = NULL;
        call->in_flight = false;
        call->maybe = true;
        call_list_remove(call);
        call_list_add(call_is_urgent(call) ? &urgent : &reads, call);
    }
    call_list_prepend(&route->reads, &reads);
    call_list_prepend(&route->urgent, &urgent);
    for (uint32_t i = 0; i < route->slot_count; i++) {
        const struct slot *slot = &route->slots[i];
        if (slot->used && slot->target == target && slot->call == NULL &&
            slot->kind != SLOT_APPEND && slot->kind != SLOT_IN_LINE)
            route_release_slot(route, i);
    }
}

void route_take_back(struct route *route, struct target *target)
{
    route_on_leader_lost(route);
    route_take_back_reads(route, target, true);
    /* The slots of the line stay until it is recalled. */
    route->line_is_void |= route->line_target == target && route->slots_used[SLOT_IN_LINE] > 0;
    for (uint32_t i = 0; i < route->slot_count; i++) {
        const struct slot *slot = &route->slots[i];
        if (slot->used && slot->target == target && slot->kind == SLOT_APPEND)
            route_release_slot(route, i);
    }
    if (route->frame_target != target)
        return;
    route->frame_pending = 0;
    route->frame_target = NULL;
    if (route->leader == target->node + 1)
        route->leader = 0;
    for (struct call *call = route->frame.first; call != NULL; call = call->next) {
        if (!call->in_flight)
            continue; /* refused, and counted already */
        call->in_flight = false;
        call->maybe = true;
        route->queued_bytes += call->bytes;
        route->queued_appends++;
        route->router->stats.resent++;
    }
    end_frame(route);
}

/* Fails appends at once instead of after a timeout; except those that may be stored. */
void route_fail_without_quorum(struct route *route)
{
    struct call *last = route->appends.last, *next;
    char text[64];
    for (struct call *call = route->appends.first; call != NULL; call = next) {
        next = call == last ? NULL : call->next;
        if (call_may_be_stored(call))
            continue;
        snprintf(text, sizeof text, "no quorum for partition %lu",
                 call->msg.u.append_req.partition);
        route_fail(route, call, ERR_NO_QUORUM, text);
    }
}

void route_send_frame(struct route *route, struct target *target)
{
    struct router *router = route->router;
    const uint64_t room =
        min_u64(router->config->network.bucket_inflight_bytes,
 route_has_others(route) ? window_bytes(&route->window) : UINT64_MAX);
    uint64_t bytes = 0;
    bool was_full = !route_has_room(route);
    router->stats.frames++;
    router->frame_ms = router->now_ms;
    route->frame_target = target;
    route->frame_sent_ms = route->frame_moved_ms = router->now_ms;
    while (route->appends.first != NULL &&
           (bytes == 0 || bytes + route->appends.first->bytes <= room)) {
        struct call *call = route->appends.first;
        struct msg_append_req *req = &call->msg.u.append_req;
        bytes += call->bytes;
        call_list_remove(call);
        route->queued_bytes -= call->bytes;
        route->queued_appends--;
        if (call->sent)
            req->flags |= APPEND_RETRY;
        if (router->origin != 0) {
            req->origin = router->origin;
            req->epoch = route->epoch;
            req->number = route->number++;
        }
        send_call(target, call, SLOT_APPEND);
        call_list_add(&route->frame, call);
        route->frame_pending++;
        router->stats.frame_appends++;
    }
    route->frame_bytes = bytes;
    route->frame_moved_ms += bytes / SLOW_BYTES_PER_MS;
    if (was_full && route_has_room(route))
        router->room_made = true;
}

void route_send_reads(struct route *route)
{
    (void)send_reads(route, &route->urgent);
    route->lacks_credit = !send_reads(route, &route->reads);
}

/* False: the next one has no credit. */
static bool send_reads(struct route *route, const struct call_list *queue)
{
    struct call *next;
    for (struct call *call = queue->first; call != NULL; call = next) {
        next = call->next;
        enum slot_kind kind = read_kind(call);
        bool waits = waits_for_appends(route, call);
        const bool at_witness = call->at_witness;
        struct target *target = NULL;
        if (at_witness)
            target = fresh_witness(route, call);
        else if (!waits)
            target = route_read_target(route, call, route->router->now_ms);
        if (target == NULL && call_needs_leader(call) &&
            route_has_no_quorum(route, route->router->now_ms)) {
            fail_leaderless(route, call);
            continue;
        }
        if (waits || (target == NULL && (at_witness || route->target_count > 1)))
            continue; /* others may have somebody to ask */
        if (target == NULL)
            break;
        const uint32_t price = target->local ? 0 : credit_price(&route->credit, &call->msg);
        const uint32_t most = kind == SLOT_SCAN ? SCANS_IN_FLIGHT_MAX : READS_IN_FLIGHT_MAX;
        const unsigned shift = call_needs_leader(call) ? 0 : route->impatience.shift;
        if (!credit_allows(&route->credit, price) || route->slots_used[kind] >= most >> shift)
            return false;
        call_list_remove(call);
        send_call(target, call, kind);
        credit_take(&route->credit, price);
        route->slots[call->slot].price = price;
        call_list_add(&route->reading, call);
    }
    return true;
}

/* Proposals ascend, so only the oldest append without an answer matters. */
static bool waits_for_appends(const struct route *route, const struct call *call)
{
    if (call->msg.tag != TAG_close_req || call->msg.u.close_req.position == 0)
        return false;
    const struct call *oldest =
        route->frame.first != NULL ? route->frame.first : route->appends.first;
    return oldest != NULL && oldest->msg.u.append_req.proposal <= call->msg.u.close_req.position;
}

/* Also where it may have been carried out: a consumer's command has other buckets to ask. */
static void fail_leaderless(struct route *route, struct call *call)
{
    char text[64];
    snprintf(text, sizeof text, "no quorum for bucket %u", route->bucket);
    route_fail(route, call, ERR_NO_QUORUM, text);
}

/* What may look through much gives way to appends, whichever bucket these go to. */
static void tell_of_appends(const struct router *router, struct msg *msg)
{
    if (router->stats.frames == 0 || router->frame_ms + GENTLE_MS < router->now_ms)
        return;
    if (msg->tag == TAG_scan_partition_req)
        msg->u.scan_partition_req.gentle = 1;
    else if (msg->tag == TAG_scan_order_req)
        msg->u.scan_order_req.gentle = true;
    else if (msg->tag == TAG_find_req)
        msg->u.find_req.gentle = true;
    else if (msg->tag == TAG_group_req && msg->u.group_req.op == GROUP_READ)
        msg->u.group_req.flags |= GROUP_GENTLE;
}

static void send_call(struct target *target, struct call *call, enum slot_kind kind)
{
    struct route *route = target->route;
    call->slot = route_take_slot(target, call, kind);
    /* Every request begins with its req_id. */
    call->msg.u.get_req.req_id = (uint64_t)route->slots[call->slot].generation << 32 | call->slot;
    call->in_flight = true;
    call->sent = true;
    call->sent_ms = route->router->now_ms;
    if (kind != SLOT_APPEND)
        tell_of_appends(route->router, &call->msg);
    if (call->is_bound)
        fresh_on_send(route, call);
    msg_pack(target_outbox(target), &call->msg);
}

/* Takes a call out of its list. If it is in flight, its slot stays until the answer comes. */
void route_remove(struct route *route, struct call *call)
{
    if (call == route->expiry.next)
        route->expiry.next = call == route->expiry.last ? NULL : call->next;
    if (call == route->expiry.last)
        route->expiry.last = call->prev;
    if (call->in_flight) {
        route->slots[call->slot].call = NULL;
        call->in_flight = false;
    } else if (call_is_append(call)) {
        bool was_full = !route_has_room(route);
        route->queued_bytes -= call->bytes;
        route->queued_appends--;
        if (was_full && route_has_room(route))
            route->router->room_made = true;
    }
    call_list_remove(call);
}

void route_fail(struct route *route, struct call *call, enum err err, const char *text)
{
    struct msg msg = {.tag = TAG_fail_reply,
                      .u.fail_reply = {.error = err, .text = span_str(text)}};
    char with_reason[96];
    if (call_may_be_stored(call)) {
        msg = route_outcome_unknown();
        if (err == ERR_NO_QUORUM) { /* its time isn't up, so it says why it ends */
            snprintf(with_reason, sizeof with_reason, "outcome unknown: %s", text);
            msg.u.fail_reply.text = span_str(with_reason);
        }
    }
    route_remove(route, call);
    call->done(call, &msg);
}

static enum slot_kind read_kind(const struct call *call)
{
    return msg_is_scan(&call->msg) ? SLOT_SCAN : SLOT_READ;
}

struct buf *target_outbox(struct target *target)
{
    route_mark(target->route);
    if (!target->local)
        return &target->out;
    const struct router_callbacks *callbacks = &target->route->router->callbacks;
    return callbacks->outbox(callbacks->ctx, target->route->bucket);
}

bool target_flush(struct target *target)
{
    struct router *router = target->route->router;
    if (target->local)
        router->callbacks.flush(router->callbacks.ctx, target->route->bucket);
    if (target->out.len == 0)
        return true;
    bool sent = router->callbacks.send(router->callbacks.ctx, target->node, target->route->bucket,
                                       buf_span(&target->out));
    buf_clear(&target->out, 1u << 20);
    return sent;
}
