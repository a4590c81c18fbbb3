/* What a connection keeps for a transaction: the commands between MULTI and EXEC, and its watches.
 *
 * In Redis neither WATCH nor EXEC fails for a passing reason, and clients count on that: they
 * pipeline both, or repeat MULTI ... EXEC alone. So a guard that was refused, or whose EXEC has
 * failed, still counts for the transaction that relies on it. It counts for no other: a pool hands
 * the connection on as it is. Pure. */
#pragma once

#include "netd/clients/watches.h"
#include "netd/resp/resp.h"

struct command;

struct queued {
    struct queued *next;
    const struct command *command;
    uint32_t count;
    struct resp_arg args[]; /* with the command's name; their bytes stand behind them */
};

/* For which transaction the watches count. */
enum watches_for {
    WATCHES_FOR_NEXT,
    WATCHES_FOR_REPEAT, /* their EXEC has failed: for the next one, if it has the same commands */
    WATCHES_FOR_RETRY,  /* the same, but it is unknown which commands those were */
};

/* A refusal that the client can't have read when it sent what comes now. */
enum unseen { UNSEEN_NONE, UNSEEN_GUARD, UNSEEN_MULTI };

struct transaction {
    bool open;     /* MULTI came, EXEC or DISCARD didn't yet */
    bool refused;  /* a command was refused: EXEC will do nothing */
    bool given_up; /* ... for a passing reason: the node needed the memory */
    bool has_ids;  /* a client has chosen the id of an event, so it may be a retry */
    struct queued *first, *last;
    uint32_t count;
    uint64_t bytes; /* memory that the commands hold */

    struct watches watches;
    enum watches_for watches_for;
    uint64_t failed_hash; /* WATCHES_FOR_REPEAT: of those commands */
    enum unseen unseen;
    bool unguarded; /* it was pipelined behind a guard that failed: EXEC answers null */
};

void transaction_open(struct transaction *transaction);
void transaction_add(struct transaction *transaction, const struct command *command,
                     const struct resp_arg *args, uint32_t count);
/* Frees the commands of an open transaction, which is refused from now on. */
void transaction_give_up(struct transaction *transaction);

/* A WATCH begins: what a failed EXEC has left is forgotten. */
void transaction_watch_anew(struct transaction *transaction);
/* A guard was refused, and the client hasn't been told yet. */
void transaction_lose_guard(struct transaction *transaction);
void transaction_unwatch(struct transaction *transaction);

/* EXEC has come. False: the transaction has lost a guard, and must not be stored. */
bool transaction_close(struct transaction *transaction);
/* The EXEC of `failed` has answered an error: its watches go back to the connection's. */
void transaction_keep_watches(struct transaction *transaction, struct transaction *failed);
/* EXEC has met a refused transaction. */
void transaction_abort(struct transaction *transaction);
/* Forgets all of it. */
void transaction_end(struct transaction *transaction);
