/* Where each sender of appends is: a short list, searched from its beginning. */
#include "bucketd/core/events/order.h"

#include <stdlib.h>
#include <string.h>

#include "common/assert.h"

/* Senders are processes, one for each node and its last few starts. */
#define ORIGINS_MAX 1024u

static struct origin *find(const struct order *order, uint64_t id)
{
    for (uint32_t i = 0; i < order->len; i++) {
        if (order->origins[i].id == id)
            return &order->origins[i];
    }
    return NULL;
}

enum err order_check(const struct order *order, const struct msg_append_req *req)
{
    if (req->origin == 0)
        return ERR_OK;
    const struct origin *origin = find(order, req->origin);
    /* An epoch is taken from its beginning: what came before may have met no leader here. */
    uint64_t next = origin != NULL && req->epoch == origin->epoch ? origin->next : 0;
    return !order_is_broken(order, req) && req->number == next ? ERR_OK : ERR_ORDER;
}

void order_take(struct order *order, const struct msg_append_req *req)
{
    if (req->origin == 0)
        return;
    struct origin *origin = find(order, req->origin);
    if (origin == NULL && order->len == ORIGINS_MAX) {
        /* The oldest is a process that has ended long ago. */
        memmove(order->origins, order->origins + 1, (ORIGINS_MAX - 1) * sizeof *origin);
        origin = &order->origins[ORIGINS_MAX - 1];
    } else if (origin == NULL) {
        order->origins = realloc(order->origins, (order->len + 1) * sizeof *order->origins);
        ASSERT(order->origins != NULL);
        origin = &order->origins[order->len++];
    }
    *origin = (struct origin){.id = req->origin, .epoch = req->epoch, .next = req->number + 1};
}

void order_break(struct order *order, const struct msg_append_req *req)
{
    struct origin *origin = req->origin == 0 ? NULL : find(order, req->origin);
    if (origin != NULL && origin->epoch == req->epoch)
        origin->broken = true;
}

bool order_is_broken(const struct order *order, const struct msg_append_req *req)
{
    const struct origin *origin = req->origin == 0 ? NULL : find(order, req->origin);
    return origin != NULL &&
           (req->epoch < origin->epoch || (req->epoch == origin->epoch && origin->broken));
}

/* Returns the chain's place in the ring, or ORDER_CHAINS_MAX. */
static uint32_t find_chain(const struct order *order, const struct uuid *token)
{
    for (uint32_t age = 0; age < ORDER_CHAINS_MAX; age++) {
        const uint32_t at = (order->newest_chain + ORDER_CHAINS_MAX - age) % ORDER_CHAINS_MAX;
        if (uuid_equal(&order->chains[at].token, token))
            return at;
    }
    return ORDER_CHAINS_MAX;
}

bool order_chain_holds(const struct order *order, const struct rec_guard *guard)
{
    const uint32_t at = find_chain(order, &guard->event_id);
    return guard->length == (at < ORDER_CHAINS_MAX ? order->chains[at].stored : 0);
}

/* A duplicate is recognised before its guard is checked, so it may be out of turn. */
void order_chain_advance(struct order *order, const struct msg_append_req *req)
{
    struct span guards = req->guards;
    struct rec_guard guard;
    if (rec_next_guard(&guards, &guard) != ERR_OK || !order_chain_holds(order, &guard))
        return;
    uint32_t at = find_chain(order, &guard.event_id);
    if (at == ORDER_CHAINS_MAX)
        at = order->newest_chain = (order->newest_chain + 1) % ORDER_CHAINS_MAX;
    order->chains[at] = (struct chain_count){.token = guard.event_id, .stored = guard.length + 1};
}

void order_forget(struct order *order)
{
    free(order->origins);
    *order = (struct order){0};
}
