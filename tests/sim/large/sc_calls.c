/* Clients: appends that come at random to all nodes alike, and leave by the router of their node's
 * netd. */
#include <stdio.h>
#include <stdlib.h>

#include "common/partition_map.h"
#include "tests/sim/large/sc.h"

#define STREAMS     64u /* of a partition */
#define PAYLOAD_MAX 4096u

static void on_next(void *ctx, uint64_t unused);
static void send_call(struct scale *scale, uint32_t partition, bool probe);
static uint32_t alive_node(struct scale *scale);
static void fill_request(struct sc_call *call, uint32_t partition);
static void submit(struct sc_call *call);
static void on_done(struct call *call, const struct msg *reply);
static void end_call(struct sc_call *call);

/* --- load and probes --- */

void calls_begin_load(struct scale *scale)
{
    scale->loaded = true;
    if (scale->options.rate > 0)
        on_next(scale, 0);
}

void calls_end_load(struct scale *scale)
{
    scale->loaded = false;
}

static void on_next(void *ctx, uint64_t unused)
{
    struct scale *scale = ctx;
    (void)unused;
    if (!scale->loaded)
        return;
    send_call(scale, (uint32_t)prng_below(&scale->world.prng, scale->options.partitions), false);
    sched_after(&scale->world.sched,
                prng_below(&scale->world.prng, 2 * SECOND / scale->options.rate + 1), on_next,
                scale, 0);
}

void calls_probe(struct scale *scale, const bool *buckets)
{
    for (uint32_t i = 0; i < scale->options.buckets; i++) {
        if (buckets[i])
            send_call(scale, i, true);
    }
}

static void send_call(struct scale *scale, uint32_t partition, bool probe)
{
    struct sc_call *call = calloc(1, sizeof *call);
    ASSERT(call != NULL);
    struct machine *entry = &scale->world.machines[alive_node(scale)];
    struct sc_node *node = &scale->nodes[entry->index];
    *call = (struct sc_call){
        .entry = entry, .next = node->calls, .probe = probe, .since_ns = scale->world.sched.now_ns};
    if (node->calls != NULL)
        node->calls->prev = call;
    node->calls = call;
    scale->probes_open += probe;
    fill_request(call, partition);
    submit(call);
}

static void submit(struct sc_call *call)
{
    struct process *process = call->entry->process;
    const uint32_t partition = (uint32_t)call->call.msg.u.append_req.partition;
    router_submit(process->netd.services.router, bucket_of(partition, call->entry->bucket_count),
                  &call->call);
    process_wake(process);
}

static uint32_t alive_node(struct scale *scale)
{
    uint32_t node;
    do
        node = (uint32_t)prng_below(&scale->world.prng, scale->options.nodes);
    while (scale->world.machines[node].process == NULL);
    return node;
}

static void fill_request(struct sc_call *call, uint32_t partition)
{
    struct scale *scale = scale_of(call->entry);
    uint8_t random[16], payload[PAYLOAD_MAX];
    char stream[32];
    uint64_t now_ms = netd_env_wall_ns(&call->entry->process->env) / MS;
    prng_fill(&scale->world.prng, random, sizeof random);
    struct uuid id = uuid_event_id(now_ms, (uint16_t)partition, random);
    /* Half of it is what lz4 can save. */
    for (size_t i = 0; i < scale->options.payload; i++)
        payload[i] = i % 2 == 0 ? (uint8_t)prng_next(&scale->world.prng) : (uint8_t)'e';
    struct uuid key = {.bytes = {[6] = 0x50}};
    key.bytes[8] = (uint8_t)(0x80 | partition >> 10);
    key.bytes[9] = (uint8_t)(partition >> 2);
    key.bytes[10] = (uint8_t)(partition << 6);
    int len = snprintf(stream, sizeof stream, "stream-%u-%u", partition, random[15] % STREAMS);
    rec_pack_new_event(&call->events, &(struct rec_new_event){
                                          .event_id = id,
                                          .expect = EXPECT_ANY,
                                          .timestamp_ms = now_ms,
                                          .stream = span_of(stream, (size_t)len),
                                          .name = span_str("OrderPlaced"),
                                          .payload = span_of(payload, scale->options.payload)});
    call->call = (struct call){.done = on_done,
                               .bytes = (uint32_t)call->events.len,
                               .msg = {.tag = TAG_append_req,
                                       .u.append_req = {.partition = partition,
                                                        .partition_key = key,
                                                        .transaction_id = id,
                                                        .count = 1,
                                                        .events = buf_span(&call->events)}}};
}

/* --- in --- */

static void on_done(struct call *done, const struct msg *reply)
{
    struct sc_call *call = (struct sc_call *)done;
    struct scale *scale = scale_of(call->entry);
    if (reply->tag == TAG_append_reply) {
        scale->acked++;
        samples_add(call->probe ? &scale->failover : &scale->latency,
                    scale->world.sched.now_ns - call->since_ns);
        end_call(call);
        return;
    }
    const struct msg_fail_reply *failure = &reply->u.fail_reply;
    if (err_class((enum err)failure->error) == ERR_CLASS_NONE)
        trace_fail(&scale->world.trace, "an append failed: %.*s", (int)failure->text.len,
                   (const char *)failure->text.ptr);
    submit(call);
}

static void end_call(struct sc_call *call)
{
    struct scale *scale = scale_of(call->entry);
    if (call->prev != NULL)
        call->prev->next = call->next;
    else
        scale->nodes[call->entry->index].calls = call->next;
    if (call->next != NULL)
        call->next->prev = call->prev;
    scale->probes_open -= call->probe;
    buf_release(&call->events);
    free(call);
}

void calls_on_stop(struct machine *entry)
{
    const struct sc_node *node = &scale_of(entry)->nodes[entry->index];
    while (node->calls != NULL)
        end_call(node->calls);
}

/* --- figures --- */

void samples_add(struct sc_samples *samples, uint64_t value)
{
    if (samples->count == samples->cap) {
        samples->cap = samples->cap == 0 ? 1024 : 2 * samples->cap;
        samples->values = realloc(samples->values, samples->cap * sizeof *samples->values);
        ASSERT(samples->values != NULL);
    }
    samples->values[samples->count++] = value;
}

static int compare(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;
    return x < y ? -1 : x > y;
}

uint64_t samples_at(struct sc_samples *samples, uint64_t part)
{
    if (samples->count == 0)
        return 0;
    qsort(samples->values, samples->count, sizeof *samples->values, compare);
    uint64_t at = (samples->count * part + 999) / 1000;
    return samples->values[at > 0 ? at - 1 : 0];
}
