/* Each queued command is one piece of memory. */
#include "netd/clients/transaction.h"

#include <stdlib.h>

#include "common/assert.h"
#include "common/name_hash.h"

static void free_commands(struct transaction *transaction);
static uint64_t hash_commands(const struct transaction *transaction);

void transaction_open(struct transaction *transaction)
{
    transaction->open = true;
    transaction->unguarded |= transaction->unseen == UNSEEN_GUARD;
}

void transaction_add(struct transaction *transaction, const struct command *command,
                     const struct resp_arg *args, uint32_t count)
{
    size_t bytes = sizeof(struct queued) + resp_args_size(args, count);
    struct queued *queued = malloc(bytes);
    ASSERT(queued != NULL);
    queued->next = NULL;
    queued->command = command;
    queued->count = count;
    resp_args_copy(queued->args, args, count);
    if (transaction->last != NULL)
        transaction->last->next = queued;
    else
        transaction->first = queued;
    transaction->last = queued;
    transaction->count++;
    transaction->bytes += bytes;
}

void transaction_give_up(struct transaction *transaction)
{
    free_commands(transaction);
    transaction->refused = transaction->given_up = true;
}

void transaction_watch_anew(struct transaction *transaction)
{
    if (transaction->watches_for != WATCHES_FOR_NEXT)
        watches_release(&transaction->watches);
    transaction->watches_for = WATCHES_FOR_NEXT;
}

void transaction_lose_guard(struct transaction *transaction)
{
    transaction->unseen = UNSEEN_GUARD;
}

void transaction_unwatch(struct transaction *transaction)
{
    watches_release(&transaction->watches);
    transaction->watches_for = WATCHES_FOR_NEXT;
    transaction->unseen = UNSEEN_NONE;
    transaction->unguarded = false;
}

bool transaction_close(struct transaction *transaction)
{
    if (transaction->watches_for == WATCHES_FOR_REPEAT &&
        hash_commands(transaction) != transaction->failed_hash)
        transaction_watch_anew(transaction);
    return !transaction->unguarded && transaction->unseen != UNSEEN_GUARD;
}

/* EXEC is a barrier, so no WATCH has run since it began. */
void transaction_keep_watches(struct transaction *transaction, struct transaction *failed)
{
    if (watches_are_empty(&failed->watches) || !watches_are_empty(&transaction->watches))
        return;
    transaction->watches = failed->watches;
    transaction->watches_for = WATCHES_FOR_REPEAT;
    transaction->failed_hash = hash_commands(failed);
    failed->watches = (struct watches){0};
}

void transaction_abort(struct transaction *transaction)
{
    if (!transaction->given_up) {
        transaction_end(transaction);
        return;
    }
    free_commands(transaction);
    *transaction =
        (struct transaction){.watches = transaction->watches, .watches_for = WATCHES_FOR_RETRY};
}

void transaction_end(struct transaction *transaction)
{
    free_commands(transaction);
    watches_release(&transaction->watches);
    *transaction = (struct transaction){0};
}

static void free_commands(struct transaction *transaction)
{
    for (struct queued *queued = transaction->first, *next; queued != NULL; queued = next) {
        next = queued->next;
        free(queued);
    }
    transaction->first = transaction->last = NULL;
    transaction->count = 0;
    transaction->bytes = 0;
}

static uint64_t hash_commands(const struct transaction *transaction)
{
    uint64_t hash = 0;
    for (const struct queued *queued = transaction->first; queued != NULL; queued = queued->next) {
        hash = hash * 31 + (uintptr_t)queued->command;
        for (uint32_t i = 1; i < queued->count; i++)
            hash = name_hash(hash, queued->args[i].value);
    }
    return hash;
}
