/* The list of requests that wait, and their ends. */
#include "netd/commands/block.h"

#include <stdlib.h>

#include "common/assert.h"
#include "netd/subscriptions/wait.h"

/* A read that takes no more than this may always block: a connection costs as much. */
#define SMALL_BYTES (16u << 10)

static void begin(struct request *request, void (*expired)(struct request *request));
static struct wait_source source_of(const struct lookup *lookup);
static void woken(void *ctx);

static uint64_t bytes_of(const struct request *request)
{
    return request->lookup_count * sizeof(struct lookup) + filter_bytes(request->filter);
}

void block_wait(struct request *request, void (*again)(struct request *request),
                void (*expired)(struct request *request))
{
    if (request->wait == NULL &&
        !block_has_room(request, bytes_of(request) + wait_bytes(request->lookup_count))) {
        block_refuse(request);
        return;
    }
    request->again = again;
    if (request->wait == NULL)
        begin(request, expired);
    else
        for (uint32_t i = 0; i < request->lookup_count; i++)
            wait_saw(request->wait, i, request->lookups[i].seen);
    if (!wait_begin(request->wait))
        woken(request);
}

bool block_has_room(const struct request *request, uint64_t bytes)
{
    return bytes <= SMALL_BYTES || hubs_have_room(request->services->hubs, bytes);
}

void block_refuse(struct request *request)
{
    struct buf text = {0};
    buf_printf(&text,
               "the subscriptions and blocked reads of a node may use %u MiB in all: block on "
               "fewer keys, use a smaller filter, or connect to another node",
               HUBS_MIB_MAX);
    request->cancel(request);
    request_fail(request, "MAXSIZE", buf_span(&text));
    buf_release(&text);
}

static void begin(struct request *request, void (*expired)(struct request *request))
{
    struct wait_source *sources = calloc(request->lookup_count, sizeof *sources);
    ASSERT(sources != NULL);
    for (uint32_t i = 0; i < request->lookup_count; i++)
        sources[i] = source_of(&request->lookups[i]);
    request->wait =
        wait_new(request->services->hubs, sources, request->lookup_count, woken, request);
    wait_charge(request->wait, bytes_of(request));
    free(sources);
    block_enter(request, expired);
}

void block_enter(struct request *request, void (*expired)(struct request *request))
{
    struct blocked *blocked = &request->services->blocked;
    request->expired = expired;
    request->asleep = true;
    request->read_ns = 0; /* the wait for an event is no latency */
    request->blocked_prev = NULL;
    request->blocked_next = blocked->first;
    if (blocked->first != NULL)
        blocked->first->blocked_prev = request;
    blocked->first = request;
    blocked->count++;
    if (request->expires_ms != 0 && (blocked->due_ms == 0 || request->expires_ms < blocked->due_ms))
        blocked->due_ms = request->expires_ms;
    client_mark(request->replies->client, false); /* its socket is watched in another way now */
}

static struct wait_source source_of(const struct lookup *lookup)
{
    return (struct wait_source){.partition = lookup->partition,
                                .stream = lookup->scan.stream,
                                .key = lookup->scan.partition_key,
                                .seen = lookup->seen,
                                .filter = lookup->request->filter};
}

/* Whichever replica is asked now must have what the hub has told of. */
static void woken(void *ctx)
{
    struct request *request = ctx;
    if (config_has_others(request->services->config))
        for (uint32_t i = 0; i < request->lookup_count; i++)
            session_saw(&request->replies->client->session, request->lookups[i].partition,
                        wait_need(request->wait, i));
    request->again(request);
}

void block_end(struct request *request)
{
    struct blocked *blocked = &request->services->blocked;
    if (!request->asleep)
        return;
    if (request->wait != NULL)
        wait_free(request->wait);
    request->wait = NULL;
    request->asleep = false;
    if (request->blocked_prev != NULL)
        request->blocked_prev->blocked_next = request->blocked_next;
    else
        blocked->first = request->blocked_next;
    if (request->blocked_next != NULL)
        request->blocked_next->blocked_prev = request->blocked_prev;
    blocked->count--;
}

void block_expire(struct request *request)
{
    for (uint32_t i = 0; request->lookups != NULL && i < request->lookup_count; i++)
        router_cancel(request->services->router, &request->lookups[i].call);
    request->expired(request);
}

void block_tick(struct services *services, uint64_t now_ms)
{
    struct blocked *blocked = &services->blocked;
    if (blocked->due_ms == 0 || now_ms < blocked->due_ms)
        return;
    blocked->due_ms = 0;
    struct buf over = {0};
    for (struct request *request = blocked->first; request != NULL;
         request = request->blocked_next) {
        if (request->expires_ms == 0)
            continue;
        if (now_ms >= request->expires_ms)
            BUF_PUSH(struct request *, &over, request);
        else if (blocked->due_ms == 0 || request->expires_ms < blocked->due_ms)
            blocked->due_ms = request->expires_ms;
    }
    /* A consumer that leaves its line may wake another one. */
    for (size_t i = 0; i < BUF_COUNT(struct request *, &over); i++) {
        struct request *request = BUF_ITEMS(struct request *, &over)[i];
        if (request->asleep)
            block_expire(request);
    }
    buf_release(&over);
}
