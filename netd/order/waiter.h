/* Who waits for something in this folder. Pure.
 *
 * Nothing here calls its users back from within. A function that can't finish returns
 * ORDER_PENDING, and its waiter is woken later, by order_run; then the user calls it again. So a
 * user that is woken may do anything, also free itself. It may be woken in vain. */
#pragma once

#include <sys/queue.h>

#include "proto/messages.h"

enum order_step {
    ORDER_READY,
    ORDER_PENDING,
    ORDER_FAILED, /* the waiter's failure says why */
    ORDER_END,    /* of a range */
};

#define ORDER_FAILURE_LEN 200

struct order_failure {
    enum err err;                 /* ERR_OK: there is none */
    char text[ORDER_FAILURE_LEN]; /* names the bucket */
};

/* A zeroed one waits for nothing. */
struct order_waiter {
    LIST_ENTRY(order_waiter) link;
    bool is_listed;
    void (*wake)(void *ctx);
    void *ctx;
    struct order_failure failure;
};

LIST_HEAD(order_waiters, order_waiter);

/* From now on it waits for nothing else. */
void order_waiter_join(struct order_waiter *waiter, struct order_waiters *list);
void order_waiter_leave(struct order_waiter *waiter);
/* failure: NULL, or what each of them is told. */
void order_waiters_move(struct order_waiters *from, struct order_waiters *to,
                        const struct order_failure *failure);
/* Of a bucket's answer that isn't the expected one. */
struct order_failure order_failure_of(uint32_t bucket, const struct msg *reply);
