/* A roll call asks many addresses at once, in threads, because a lost machine lets its connection
 * time out. Each thread takes the next unasked member, and writes only that member's result. An
 * address that can't be parsed isn't asked. */
#include "netd/peers/roll_call.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "common/assert.h"
#include "common/config_keys.h"
#include "netd/peers/join.h"

#define THREADS_MAX 64U

struct roll_call {
    const struct config *config;
    struct buf presences; /* struct rec_presence */
    atomic_size_t next;
};

static void *ask_some(void *ctx);

void roll_call_ask(const struct config *config, struct span members, struct buf *presences)
{
    struct roll_call call = {.config = config};
    struct rec_node_entry entry;
    pthread_t threads[THREADS_MAX];
    while (rec_next_node_entry(&members, &entry) == ERR_OK)
        BUF_PUSH(struct rec_presence, &call.presences,
                 ((struct rec_presence){.node = entry.node, .address = entry.address}));
    const size_t count = BUF_COUNT(struct rec_presence, &call.presences);
    for (size_t i = 0; i < min_u64(count, THREADS_MAX); i++)
        ASSERT(pthread_create(&threads[i], NULL, ask_some, &call) == 0);
    for (size_t i = 0; i < min_u64(count, THREADS_MAX); i++)
        pthread_join(threads[i], NULL);
    for (size_t i = 0; i < count; i++)
        rec_pack_presence(presences, &BUF_ITEMS(struct rec_presence, &call.presences)[i]);
    buf_release(&call.presences);
}

static void *ask_some(void *ctx)
{
    struct roll_call *call = ctx;
    for (size_t i; (i = call->next++) < BUF_COUNT(struct rec_presence, &call->presences);) {
        struct rec_presence *presence = &BUF_ITEMS(struct rec_presence, &call->presences)[i];
        char *address = strndup((const char *)presence->address.ptr, presence->address.len);
        struct config_peers parsed = {0};
        struct buf why = {0};
        ASSERT(address != NULL);
        if (config_parse_peers(address, &parsed, &why) && parsed.count == 1)
            presence->answer = join_probe(call->config, parsed.list, &presence->node);
        config_release_peers(&parsed);
        buf_release(&why);
        free(address);
    }
    return NULL;
}
