/* Intrusive lists of waiters. Joining a list leaves the previous one, so leaving is always safe.
 *
 * A failure stays in the waiter until its user clears it. Its text names the bucket, because the
 * global order needs all of them. An unknown error code from another node becomes ERR_IO. */
#include "netd/order/waiter.h"

#include <stdio.h>

void order_waiter_join(struct order_waiter *waiter, struct order_waiters *list)
{
    order_waiter_leave(waiter);
    LIST_INSERT_HEAD(list, waiter, link);
    waiter->is_listed = true;
}

void order_waiter_leave(struct order_waiter *waiter)
{
    if (waiter->is_listed)
        LIST_REMOVE(waiter, link);
    waiter->is_listed = false;
}

void order_waiters_move(struct order_waiters *from, struct order_waiters *to,
                        const struct order_failure *failure)
{
    for (struct order_waiter *waiter; (waiter = LIST_FIRST(from)) != NULL;) {
        if (failure != NULL)
            waiter->failure = *failure;
        order_waiter_join(waiter, to);
    }
}

struct order_failure order_failure_of(uint32_t bucket, const struct msg *reply)
{
    struct order_failure failure = {.err = ERR_READ};
    struct span text = span_str("its reply can't be read");
    if (reply->tag == TAG_fail_reply) {
        const uint64_t error = reply->u.fail_reply.error;
        failure.err = error != ERR_OK && error < ERR_COUNT ? (enum err)error : ERR_IO;
        text = reply->u.fail_reply.text;
    }
    (void)snprintf(failure.text, sizeof failure.text,
                   "the order of all events needs bucket %u: %.*s", bucket, (int)text.len,
                   text.len > 0 ? (const char *)text.ptr : "");
    return failure;
}
