/* Lets the users of this folder wait without being called back from within. The module is pure.
 *
 * A function that can't finish returns ORDER_PENDING. Its waiter is woken later, by order_run, and
 * the user then calls the function again. So a user that is woken may do anything, even free
 * itself. It may be woken in vain. */
#pragma once

#include <sys/queue.h>

#include "proto/messages.h"

enum order_step {
    ORDER_READY,
    ORDER_PENDING,
    ORDER_FAILED, /* The waiter's failure says why. */
    ORDER_END,    /* The range has ended. */
};

#define ORDER_FAILURE_LEN 200

struct order_failure {
    enum err err;                 /* ERR_OK: there is none */
    char text[ORDER_FAILURE_LEN]; /* The text names the bucket. */
};

/* A zeroed waiter waits for nothing. */
struct order_waiter {
    LIST_ENTRY(order_waiter) link;
    bool is_listed;
    void (*wake)(void *ctx);
    void *ctx;
    struct order_failure failure;
};

LIST_HEAD(order_waiters, order_waiter);

/* Moves the waiter to this list. It is in at most one. */
void order_waiter_join(struct order_waiter *waiter, struct order_waiters *list);
void order_waiter_leave(struct order_waiter *waiter);
/* Moves all waiters to another list. Each is given the failure, unless that is NULL. */
void order_waiters_move(struct order_waiters *from, struct order_waiters *to,
                        const struct order_failure *failure);
/* Describes a bucket's reply that isn't the expected one. */
struct order_failure order_failure_of(uint32_t bucket, const struct msg *reply);
