/* What a connection keeps for a transaction: the commands between MULTI and EXEC, and the streams
 * that WATCH has remembered. Pure. */
#pragma once

#include "common/buf.h"
#include "common/uuid.h"
#include "netd/resp/resp.h"

struct command;

struct queued {
    struct queued *next;
    const struct command *command;
    uint32_t count;
    struct resp_arg args[]; /* with the command's name; their bytes stand behind them */
};

/* A stream as WATCH met it. */
struct watched {
    struct uuid key;
    uint64_t length;  /* its next version; 0: there was no such stream */
    bool gone;        /* it had had events, and none was left */
    uint32_t name_at; /* in the transaction's names */
    uint32_t name_len;
};

struct transaction {
    bool open;    /* MULTI came, EXEC or DISCARD didn't yet */
    bool refused; /* a command was refused: EXEC will do nothing */
    struct queued *first, *last;
    uint32_t count;
    uint64_t bytes; /* memory that the commands hold */
    struct watched *watched;
    uint32_t watched_count, watched_cap;
    struct buf names; /* of watched streams */
};

static inline struct span watched_name(const struct transaction *transaction,
                                       const struct watched *watched)
{
    return span_of(transaction->names.ptr + watched->name_at, watched->name_len);
}

void transaction_add(struct transaction *transaction, const struct command *command,
                     const struct resp_arg *args, uint32_t count);
void transaction_watch(struct transaction *transaction, const struct uuid *key, struct span name,
                       uint64_t length, bool gone);
void transaction_unwatch(struct transaction *transaction);
/* Forgets all of it. */
void transaction_end(struct transaction *transaction);
