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
struct waiter {
    LIST_ENTRY(waiter) link;
    bool is_listed;
    void (*wake)(void *ctx);
    void *ctx;
    struct order_failure failure;
};

LIST_HEAD(waiters, waiter);

/* From now on it waits for nothing else. */
void waiter_join(struct waiter *waiter, struct waiters *list);
void waiter_leave(struct waiter *waiter);
/* failure: NULL, or what each of them is told. */
void waiters_move(struct waiters *from, struct waiters *to, const struct order_failure *failure);
/* Of a bucket's answer that isn't the expected one. */
struct order_failure order_failure_of(uint32_t bucket, const struct msg *reply);
