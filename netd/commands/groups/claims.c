/* Handles the commands on a consumer group's pending events: XPENDING, XCLAIM, XAUTOCLAIM, and
 * XREADGROUP with an id.
 *
 * Clients go through pending events by their ids, and neighbouring ids may lie in different
 * buckets. So unless the command names its events, all buckets first list their candidates, and the
 * first ones by id are chosen here. Then the buckets are asked for the chosen ones, and check once
 * more that they may be delivered. */
#include <stdlib.h>

#include "netd/commands/groups/work.h"

/* XAUTOCLAIM looks at up to this many pending events for each one that it wants, as in Redis. */
#define ATTEMPTS 10u

/* A record of some bucket's answer. */
struct found {
    struct group_place place;
    bool taken;
    union {
        struct rec_group_pending pending;
        struct rec_stored_event event;
    };
};

static group_starter start_pending, start_claim, start_autoclaim;
static group_step on_pending, on_own_listed, on_listed, on_claimed, write_claim, write_autoclaim;
static void list(struct group_work *work, struct group_place from, struct group_place to,
                 group_step *answered);
static void claim(struct group_work *work);
static void resume_after_cut(struct group_work *work);
static bool has_failed(struct group_work *work);
static struct buf gather(const struct group_work *work);
static bool take_found(const struct group_work *work, struct span *list, struct found *ret_found);

static const struct group_place behind_all = {PARTITION_COUNT_MAX, UINT64_MAX};

enum handled cmd_xpending(struct request *request, struct args *args)
{
    return group_start(request, args, start_pending);
}

enum handled cmd_xclaim(struct request *request, struct args *args)
{
    return group_start(request, args, start_claim);
}

enum handled cmd_xautoclaim(struct request *request, struct args *args)
{
    return group_start(request, args, start_autoclaim);
}

void group_claim_own(struct group_work *work, struct group_place from, group_step *claimed)
{
    work->claimed = claimed;
    work->req.flags = GROUP_OWN;
    work->req.count = work->wanted;
    list(work, from, behind_all, on_own_listed);
}

/* --- XPENDING --- */

static enum handled start_pending(struct group_work *work, struct args *args)
{
    struct msg_group_req *req = &work->req;
    struct group_place from, to;
    int64_t idle_ms = 0, count;
    if (!group_take_names(work, args))
        return HANDLED_FAILED;
    if (args->left == 0) {
        group_summarise(work);
        return HANDLED_LATER;
    }
    work->wants_reasons = args_take_word(args, "REASONS");
    bool fits = args->left >= 3 && args->left <= 6;
    if (fits && args_take_word(args, "IDLE") && !args_integer(args, NULL, &idle_ms))
        return HANDLED_FAILED;
    if (!fits || args->left < 3 || args->left > 4)
        return command_refuse(work->request, "ERR", "syntax error");
    if (!args_place_from(args, &work->key, &from) || !args_place_to(args, &work->key, &to) ||
        !args_integer(args, NULL, &count))
        return HANDLED_FAILED;
    req->flags = args->left > 0 ? GROUP_OWN : 0;
    if (args->left > 0 && !args_holder(args, &req->consumer))
        return HANDLED_FAILED;
    req->idle_ms = idle_ms > 0 ? (uint64_t)idle_ms : 0;
    req->count = count > 0 ? (uint64_t)count : 0;
    list(work, from, to, on_pending);
    return HANDLED_LATER;
}

static void on_pending(struct group_work *work)
{
    if (has_failed(work))
        return;
    struct buf all = gather(work), *out = request_out(work->request);
    uint64_t count = min_u64(BUF_COUNT(struct found, &all), work->req.count);
    resp_array(out, count);
    for (size_t i = 0; i < count; i++) {
        const struct found *found = BUF_ITEMS(struct found, &all) + i;
        resp_array(out, 4U + work->wants_reasons);
        group_write_id(out, &work->key, found->place);
        resp_bulk(out, found->pending.consumer);
        resp_number(out, found->pending.held ? (int64_t)found->pending.idle_ms : -1);
        resp_number(out, (int64_t)found->pending.deliveries);
        if (work->wants_reasons)
            resp_bulk(out, found->pending.reason);
    }
    buf_release(&all);
    group_end(work);
}

/* --- claims --- */

static enum handled start_claim(struct group_work *work, struct args *args)
{
    if (!group_take_names(work, args) || !args_claimer(args, "XCLAIM", &work->req))
        return HANDLED_FAILED;
    if (!group_take_tickets(work, args) ||
        !args_claim(args, &work->key, &work->places, &work->req.flags))
        return HANDLED_FAILED;
    if (work->tickets.len > 0 && (work->req.flags & GROUP_JUST_IDS) == 0)
        return command_refuse(work->request, "ERR", "a ticket can only be renewed: add JUSTID");
    work->claimed = write_claim;
    claim(work);
    return HANDLED_LATER;
}

static enum handled start_autoclaim(struct group_work *work, struct args *args)
{
    struct group_place from;
    if (!group_take_names(work, args) || !args_claimer(args, "XAUTOCLAIM", &work->req) ||
        !args_place_from(args, &work->key, &from) ||
        !args_autoclaim(args, &work->wanted, &work->req.flags))
        return HANDLED_FAILED;
    work->claimed = write_autoclaim;
    /* The cursor is the next pending event, however long that has been idle. */
    work->idle_ms = work->req.idle_ms;
    work->req.idle_ms = 0;
    work->req.count = ATTEMPTS * work->wanted + 1;
    list(work, from, behind_all, on_listed);
    return HANDLED_LATER;
}

static void list(struct group_work *work, struct group_place from, struct group_place to,
                 group_step *answered)
{
    work->packed.len = 0;
    place_pack(&work->packed, from);
    place_pack(&work->packed, to);
    work->req.op = GROUP_LIST;
    work->req.places = buf_span(&work->packed);
    group_ask(work, answered);
}

static void on_own_listed(struct group_work *work)
{
    if (has_failed(work))
        return;
    struct buf all = gather(work);
    work->places.len = 0;
    for (size_t i = 0; i < min_u64(BUF_COUNT(struct found, &all), work->wanted); i++)
        BUF_PUSH(struct group_place, &work->places, BUF_ITEMS(struct found, &all)[i].place);
    buf_release(&all);
    claim(work);
}

/* Chooses XAUTOCLAIM's events. One that `waits`, for an earlier event or for its retry's time, is
 * skipped. One that isn't `held` was given back by XNACK, and can be claimed at once. */
static void on_listed(struct group_work *work)
{
    if (has_failed(work))
        return;
    struct buf all = gather(work);
    const struct found *found = BUF_ITEMS(struct found, &all);
    size_t count = BUF_COUNT(struct found, &all), i = 0;
    for (uint64_t chosen = 0; i < min_u64(count, ATTEMPTS * work->wanted) && chosen < work->wanted;
         i++) {
        const struct rec_group_pending *pending = &found[i].pending;
        if (pending->waits || (pending->held && pending->idle_ms < work->idle_ms))
            continue;
        BUF_PUSH(struct group_place, &work->places, found[i].place);
        chosen++;
    }
    work->cursor = i < count ? found[i].place : (struct group_place){.number = NO_EVENT};
    buf_release(&all);
    work->req.idle_ms = work->idle_ms;
    if (work->places.len > 0)
        claim(work);
    else
        work->claimed(work);
}

static void claim(struct group_work *work)
{
    work->req.op = GROUP_CLAIM;
    group_ask_places(work, on_claimed);
}

/* Writes the claimed events in the order in which they were named. */
static void on_claimed(struct group_work *work)
{
    if (has_failed(work))
        return;
    struct buf all = gather(work);
    const size_t asked = BUF_COUNT(struct group_place, &work->places);
    /* All were parked or deleted instead. An empty reply would say that the history has ended. */
    if (all.len == 0 && asked > 0 && (work->req.flags & GROUP_OWN) != 0) {
        struct group_place behind = BUF_ITEMS(struct group_place, &work->places)[asked - 1];
        behind.number++;
        group_claim_own(work, behind, work->claimed);
        return;
    }
    work->entries.len = work->entry_count = 0;
    for (size_t i = 0; all.len > 0 && i < asked; i++) {
        struct found *found = bsearch(BUF_ITEMS(struct group_place, &work->places) + i, all.ptr,
                                      BUF_COUNT(struct found, &all), sizeof *found, place_order);
        if (found == NULL || found->taken)
            continue;
        found->taken = true;
        work->entry_count++;
        if ((work->req.flags & GROUP_JUST_IDS) != 0)
            group_write_id(&work->entries, &work->key, found->place);
        else
            group_write_event(work, &work->entries, &found->event);
    }
    buf_release(&all);
    resume_after_cut(work);
    work->claimed(work);
}

/* A bucket whose reply is full leaves chosen events unclaimed, so XAUTOCLAIM's cursor goes back to
 * the place after its last one. */
static void resume_after_cut(struct group_work *work)
{
    for (uint32_t i = 0; i < work->request->lookup_count; i++) {
        const struct msg_group_reply *answer = group_answer(work, i);
        if (!answer->more || work->places.len == 0)
            continue;
        struct found last = {.place = BUF_ITEMS(struct group_place, &work->places)[0]};
        for (struct span list = answer->found; take_found(work, &list, &last);)
            last.place.number++;
        if (work->cursor.number == NO_EVENT || place_order(&last.place, &work->cursor) < 0)
            work->cursor = last.place;
    }
}

static void write_claim(struct group_work *work)
{
    struct buf *out = request_out(work->request);
    resp_array(out, work->entry_count);
    buf_append_span(out, buf_span(&work->entries));
    group_end(work);
}

static void write_autoclaim(struct group_work *work)
{
    struct buf *out = request_out(work->request);
    resp_array(out, 3);
    if (work->cursor.number == NO_EVENT)
        resp_bulk_str(out, "0-0");
    else
        group_write_id(out, &work->key, work->cursor);
    resp_array(out, work->entry_count);
    buf_append_span(out, buf_span(&work->entries));
    resp_array(out, 0); /* events that were deleted */
    group_end(work);
}

/* --- answers --- */

/* Returns true if a bucket has failed or refused, and then ends or skips the work. */
static bool has_failed(struct group_work *work)
{
    const struct request *request = work->request;
    for (uint32_t i = 0; work->skip != NULL && i < request->lookup_count; i++) {
        if (request->lookups[i].answer.tag != TAG_group_reply ||
            group_answer(work, i)->outcome != GROUP_DONE) {
            work->skip(work);
            return true;
        }
    }
    if (group_succeeded(work))
        return false;
    group_end(work);
    return true;
}

/* Returns what all buckets have found, as struct found, sorted by place. */
static struct buf gather(const struct group_work *work)
{
    struct buf all = {0};
    struct found found = {0};
    for (uint32_t i = 0; i < work->request->lookup_count; i++) {
        for (struct span list = group_answer(work, i)->found; take_found(work, &list, &found);)
            BUF_PUSH(struct found, &all, found);
    }
    if (all.len > 0)
        qsort(all.ptr, BUF_COUNT(struct found, &all), sizeof found, place_order);
    return all;
}

static bool take_found(const struct group_work *work, struct span *list, struct found *ret_found)
{
    const struct rec_group_pending *pending = &ret_found->pending;
    const struct rec_stored_event *event = &ret_found->event;
    if (work->req.op == GROUP_LIST) {
        if (rec_next_group_pending(list, &ret_found->pending) != ERR_OK)
            return false;
        ret_found->place = (struct group_place){(uint32_t)pending->partition, pending->number};
        return true;
    }
    if ((work->req.flags & GROUP_JUST_IDS) != 0)
        return place_next(list, &ret_found->place);
    if (rec_next_stored_event(list, &ret_found->event) != ERR_OK)
        return false;
    uint64_t number = work->key.kind == KEY_STREAM ? event->version : event->sequence;
    ret_found->place = (struct group_place){(uint32_t)event->partition, number};
    return true;
}
