/* Each queued command is one piece of memory. */
#include "netd/clients/transaction.h"

#include <stdlib.h>

#include "common/assert.h"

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

void transaction_watch(struct transaction *transaction, const struct uuid *key, struct span name,
                       uint64_t length, bool gone)
{
    if (transaction->watched_count == transaction->watched_cap) {
        transaction->watched_cap = transaction->watched_cap == 0 ? 4 : transaction->watched_cap * 2;
        transaction->watched =
            realloc(transaction->watched, transaction->watched_cap * sizeof *transaction->watched);
        ASSERT(transaction->watched != NULL);
    }
    transaction->watched[transaction->watched_count++] =
        (struct watched){.key = *key,
                         .length = length,
                         .gone = gone,
                         .name_at = (uint32_t)transaction->names.len,
                         .name_len = (uint32_t)name.len};
    buf_append_span(&transaction->names, name);
}

void transaction_unwatch(struct transaction *transaction)
{
    free(transaction->watched);
    buf_release(&transaction->names);
    transaction->watched = NULL;
    transaction->watched_count = transaction->watched_cap = 0;
}

void transaction_end(struct transaction *transaction)
{
    for (struct queued *queued = transaction->first, *next; queued != NULL; queued = next) {
        next = queued->next;
        free(queued);
    }
    transaction_unwatch(transaction);
    *transaction = (struct transaction){0};
}
