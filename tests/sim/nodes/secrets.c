/* Tests erasure during a split, which copies the buckets (parents) into new ones (children), in the
 * simulator of whole nodes. A client appends random secrets, and erases each with EERASE, whose
 * receipt is a log index. Once EERASED, which tells how far erasures have left all disks, reports
 * that index as its `entry`, no disk may have the content: no replica, no child that is still being
 * built (staged) and no replaced parent. Each receipt must be confirmed in the end. */
#include <stdio.h>

#include "common/partition_map.h"
#include "tests/sim/nodes/roles.h"

#define SECRET_LEN 48U
/* The time that the last receipts may take, after the split has ended. */
#define GONE_NS (60 * SECOND)

struct secret {
    char *content;
    uint64_t receipt; /* 0: it isn't erased yet, or the reply was lost */
};

struct search {
    const char *content;
    const char *disk;
    struct trace *trace;
};

static void search_file(void *ctx, const char *path, struct span bytes)
{
    const struct search *search = ctx;
    if (memmem(bytes.ptr, bytes.len, search->content, SECRET_LEN) != NULL)
        trace_fail(search->trace, "an erasure is gone, but %s has its content in %s", search->disk,
                   path);
}

static void search_replica(struct replica *replicas, uint32_t count, uint32_t partition,
                           const char *content)
{
    if (count == 0)
        return;
    const struct node *process = &replicas[bucket_of(partition, count)].process;
    sim_disk_each_content(process->disk, search_file,
                          &(struct search){content, process->name, process->trace});
}

/* Returns false while the erasure isn't confirmed. A secret without a receipt is skipped. */
static bool is_gone(struct actor *actor, uint64_t number, const struct secret *secret)
{
    struct world *world = actor->world;
    if (secret->receipt == 0)
        return true;
    if (!actor_ask(actor, "EERASED secret-%lu", number) ||
        resp_text_number(actor_value(actor, "entry")->text) < secret->receipt)
        return false;
    const uint32_t partition = (uint32_t)resp_text_number(actor_value(actor, "partition")->text);
    for (uint32_t node = 0; node < world->node_count; node++) {
        const struct machine *machine = &world->machines[node];
        search_replica(machine->replicas, machine->bucket_count, partition, secret->content);
        search_replica(machine->staged, machine->staged_count, partition, secret->content);
        search_replica(machine->staging.previous, machine->staging.previous_count, partition,
                       secret->content);
    }
    world->totals.erasures++;
    return true;
}

/* A secret is erased a round after its append, so that a split can come between the two. The id 0-1
 * stores an event only as version 0, so WRONGVER means that an earlier try was stored. THROUGH 0
 * erases that version. */
static void tell_and_erase(struct actor *actor, struct buf *list)
{
    const uint64_t number = BUF_COUNT(struct secret, list);
    const struct secret secret = {.content = roles_padding(actor, SECRET_LEN)};
    while (!actor_ask(actor, "XADD secret-%lu 0-1 event_name Told payload %s", number,
                      secret.content) &&
           !actor_got(actor, "WRONGVER"))
        actor_sleep(actor, 100 * MS);
    BUF_PUSH(struct secret, list, secret);
    if (number > 0 && actor_ask(actor, "EERASE secret-%lu THROUGH 0", number - 1))
        BUF_ITEMS(struct secret, list)
    [number - 1].receipt = resp_text_number(actor_value(actor, "receipt")->text);
}

void secrets_keep(struct actor *actor)
{
    struct world *world = actor->world;
    struct buf list = {0};
    uint64_t gone = 0;
    uint64_t until_ns = UINT64_MAX;
    while (world->phase == PHASE_WORK || gone + 1 < BUF_COUNT(struct secret, &list)) {
        if (world->phase != PHASE_WORK)
            until_ns = min_u64(until_ns, world->sched.now_ns + GONE_NS);
        else if (prng_chance(&actor->prng, 200000))
            tell_and_erase(actor, &list);
        while (gone + 1 < BUF_COUNT(struct secret, &list) &&
               is_gone(actor, gone, &BUF_ITEMS(struct secret, &list)[gone]))
            gone++;
        if (world->sched.now_ns > until_ns)
            trace_fail(&world->trace, "the erasure of secret-%lu is never gone", gone);
        actor_sleep(actor, 150 * MS);
        roles_wander(actor);
    }
}
