/* Keeps a connection's chain of appends (chain.h). */
#include "netd/commands/chain.h"

static const char skipped[] = "an earlier append of this chain isn't known to be stored";

enum handled chain_take(struct request *request, const struct chain_link *link, struct buf *error)
{
    struct client *client = request->replies->client;
    struct chain *chain = &client->chain;
    if (client->transaction.open) {
        buf_printf(error, "CHAIN is for pipelines, and a transaction is atomic: leave it out");
        return HANDLED_FAILED;
    }
    if (link->chain != chain->id) {
        chain->id = link->chain;
        chain->links = 0;
    }
    request->append.is_link = link->number == chain->links;
    return request->append.is_link ? HANDLED_LATER : command_refuse(request, "SKIPPED", skipped);
}

struct span chain_send(struct request *request, uint32_t bucket)
{
    struct services *services = request->services;
    struct chain *chain = &request->replies->client->chain;
    if (chain->links++ == 0) {
        chain->token = uuid_random(services_random(services, sizeof chain->token));
        chain->by_bucket.len = 0;
        buf_append_zeros(&chain->by_bucket, services->config->bucket.count * sizeof(uint64_t));
    }
    uint64_t *sent = BUF_ITEMS(uint64_t, &chain->by_bucket) + bucket;
    rec_pack_guard(
        &request->note,
        &(struct rec_guard){.kind = GUARD_CHAIN, .length = (*sent)++, .event_id = chain->token});
    return buf_span(&request->note);
}

/* A link has no other guard, so ERR_CHANGED is about its chain. */
bool chain_write_refusal(struct request *request, const struct msg_fail_reply *failure)
{
    if (!request->append.is_link)
        return false;
    if (failure->error == ERR_CHANGED)
        request_error(request, "SKIPPED", span_str(skipped));
    else if (failure->error == ERR_INVALID && span_equal(failure->text, span_str(GUARDS_MALFORMED)))
        request_error(request, err_code(ERR_UPGRADE),
                      span_str("this bucket's leader is of a version that doesn't know 'CHAIN'"));
    else
        return false;
    return true;
}
