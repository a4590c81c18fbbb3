/* Keeps a connection's chain of appends (chain.h). */
#include "netd/commands/chain.h"

#include <stdlib.h>

#include "common/assert.h"

struct chain {
    uint64_t id;          /* the id that the client has given it */
    uint64_t links;       /* the number of links sent to buckets */
    struct uuid token;    /* the chain's unique name for the buckets */
    uint64_t by_bucket[]; /* the number of those links for each bucket */
};

static const char skipped[] = "an earlier append of this chain isn't known to be stored";

enum handled chain_take(struct request *request, const struct chain_link *link, struct buf *error)
{
    struct client *client = request->replies->client;
    if (client->transaction.open) {
        buf_printf(error, "CHAIN is for pipelines, and a transaction is atomic: leave it out");
        return HANDLED_FAILED;
    }
    if (client->chain == NULL || link->chain != client->chain->id) {
        const size_t buckets = request->services->config->bucket.count;
        free(client->chain);
        client->chain = calloc(1, sizeof *client->chain + (buckets * sizeof(uint64_t)));
        ASSERT(client->chain != NULL);
        client->chain->id = link->chain;
    }
    request->append.is_link = link->number == client->chain->links;
    return request->append.is_link ? HANDLED_PASSED : command_refuse(request, "SKIPPED", skipped);
}

struct span chain_send(struct request *request, uint32_t bucket)
{
    struct services *services = request->services;
    struct chain *chain = request->replies->client->chain;
    if (chain->links++ == 0)
        chain->token = uuid_random(services_random(services, sizeof chain->token));
    uint64_t *sent = &chain->by_bucket[bucket];
    rec_pack_guard(
        &request->note,
        &(struct rec_guard){.kind = GUARD_CHAIN, .length = (*sent)++, .event_id = chain->token});
    return buf_span(&request->note);
}

/* A link has no other guard, so ERR_CHANGED is about its chain. */
bool chain_write_refusal(struct request *request, const struct msg_fail_reply *failure)
{
    if (!request->append.is_link || failure->error != ERR_CHANGED)
        return false;
    request_error(request, "SKIPPED", span_str(skipped));
    return true;
}
