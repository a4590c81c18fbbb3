/* The replicas of one bucket in virtual time: see group_world.h. */
#include "tests/unit/bucketd/group_world.h"

#include <stdlib.h>

#include "common/assert.h"

#define MS   1000000ull
#define LINK 1u

struct packet {
    struct packet *next;
    uint64_t time_ns;
    struct buf bytes;
};

/* --- the environment of a node --- */

static struct group_node *node_of(struct env *env)
{
    return (struct group_node *)(void *)((uint8_t *)env - offsetof(struct group_node, env));
}

static uint64_t now_ns(struct env *env)
{
    return node_of(env)->group->now_ns;
}

static uint64_t cpu_ns(struct env *env)
{
    return node_of(env)->cpu_ns += node_of(env)->group->step_cpu_ns;
}

static void random_bytes(struct env *env, void *to, size_t len)
{
    struct group_node *node = node_of(env);
    for (uint8_t *at = to; len > 0; len--) {
        node->random = node->random * 6364136223846793005u + 1442695040888963407u;
        *at++ = (uint8_t)(node->random >> 56);
    }
}

static void submit(struct env *env, struct job *job)
{
    struct env *mem_env = &node_of(env)->mem->env;
    mem_env->ops->submit(mem_env, job);
}

static struct buf *outbox(struct env *env, uint32_t link)
{
    ASSERT(link == LINK);
    return &node_of(env)->out;
}

static struct buf *peer(struct env *env, uint32_t node)
{
    return node < GROUP_PLACES ? &node_of(env)->peers[node] : NULL;
}

static void fatal(struct env *env, enum err err, const char *what)
{
    log_error(env->log, "fatal", "error=%s what=\"%s\"", err_name(err), what);
    ASSERT(err == ERR_OK);
    node_of(env)->ended = true;
}

/* --- life --- */

static void open_node(struct group_world *group, uint32_t number)
{
    struct group_node *node = &group->nodes[number];
    node->group = group;
    node->random = 77 + number + 1000 * node->starts;
    node->ops = (struct env_ops){.now_ns = now_ns,
                                 .cpu_ns = cpu_ns,
                                 .clock_ms = now_ns,
                                 .random = random_bytes,
                                 .submit = submit,
                                 .outbox = outbox,
                                 .peer = peer,
                                 .fatal = fatal};
    node->env = (struct env){.ops = &node->ops, .disk = &node->mem->disk, .log = &node->mem->log};
    struct bucket_config config = {.bucket_count = 1,
                                   .partition_count = 1,
                                   .cluster_id = {{1}},
                                   .node = number,
                                   .segment_bytes =
                                       node->segment_bytes != 0 ? node->segment_bytes : 256u << 20,
                                   .event_bytes_max = 64u << 20,
                                   .transaction_bytes_max = 64u << 20,
                                   .cache_bytes = 1u << 20,
                                   .index_cache_bytes = 1u << 30,
                                   .replicas = {0, 1, 2},
                                   .replica_count = group->birth,
                                   .listed = node->listed,
                                   .had_log = node->listed,
                                   .boot = 100 * ++node->starts + number,
                                   .age = 1 + number};
    node->bucket = bucket_new(&config, &node->env);
    ASSERT(bucket_open(node->bucket) == ERR_OK);
}

void group_restart(struct group_world *group, uint32_t number, struct mem_disk *mem)
{
    struct group_node *node = &group->nodes[number];
    if (node->bucket != NULL)
        bucket_free(node->bucket);
    mem_disk_kill(node->mem);
    if (mem != NULL) {
        mem_disk_free(node->mem);
        node->mem = mem;
    }
    node->ended = false;
    for (uint32_t to = 0; to < GROUP_PLACES; to++)
        node->peers[to].len = 0;
    open_node(group, number);
}

struct group_world *group_new(uint64_t one_way_ns)
{
    return group_new_of(GROUP_NODES, one_way_ns);
}

struct group_world *group_new_of(uint32_t birth, uint64_t one_way_ns)
{
    struct group_world *group = calloc(1, sizeof *group);
    ASSERT(group != NULL);
    group->now_ns = 1000 * MS;
    group->one_way_ns = one_way_ns;
    group->birth = birth;
    group->slow_node = GROUP_NOBODY;
    for (uint32_t i = 0; i < GROUP_PLACES; i++) {
        group->nodes[i].mem = mem_disk_new();
        if (i < birth)
            open_node(group, i);
    }
    for (int i = 0; i < 5000 && group_leader(group) == GROUP_NOBODY; i++)
        group_run(group, MS, MS);
    ASSERT(group_leader(group) != GROUP_NOBODY);
    return group;
}

static void drop(struct packet_queue *lane)
{
    while (lane->first != NULL) {
        struct packet *packet = lane->first;
        lane->first = packet->next;
        buf_release(&packet->bytes);
        free(packet);
    }
}

void group_free(struct group_world *group)
{
    for (uint32_t i = 0; i < GROUP_PLACES; i++) {
        struct group_node *node = &group->nodes[i];
        for (uint32_t to = 0; to < GROUP_PLACES; to++) {
            drop(&node->control[to]);
            drop(&node->bulk[to]);
            buf_release(&node->peers[to]);
        }
        mem_disk_settle(node->mem);
        if (node->bucket != NULL)
            bucket_free(node->bucket);
        buf_release(&node->out);
        mem_disk_free(node->mem);
    }
    free(group);
}

/* --- messages --- */

static void launch(struct group_node *node, uint32_t to, struct span bytes, bool bulk)
{
    struct group_world *group = node->group;
    struct packet_queue *lane = bulk ? &node->bulk[to] : &node->control[to];
    struct packet *packet = calloc(1, sizeof *packet);
    ASSERT(packet != NULL);
    buf_append_span(&packet->bytes, bytes);
    group->packed_bytes += bytes.len;
    lane->free_ns = max_u64(lane->free_ns, group->now_ns);
    if (bulk && group->bytes_per_s > 0)
        lane->free_ns +=
            bytes.len * 1000 * MS / group->bytes_per_s * (to == group->slow_node ? 100 : 1);
    packet->time_ns = lane->free_ns + group->one_way_ns;
    *(lane->first == NULL ? &lane->first : &lane->last->next) = packet;
    lane->last = packet;
}

static void send_all(struct group_node *node)
{
    for (uint32_t to = 0; to < GROUP_PLACES; to++) {
        struct span rest = buf_span(&node->peers[to]);
        while (rest.len > 0) {
            struct span at = rest;
            struct msg msg;
            ASSERT(msg_unpack(&rest, &msg) == ERR_OK);
            if (msg.tag == TAG_tick && node->loses_ticks)
                continue;
            if (msg.tag == TAG_transfer && node->loses_transfers > 0) {
                node->loses_transfers--;
                continue;
            }
            launch(node, to, span_of(at.ptr, at.len - rest.len),
                   msg.tag == TAG_entries || msg.tag == TAG_chunk);
        }
        node->peers[to].len = 0;
    }
}

static void take(struct group_world *group, uint32_t from, uint32_t to, struct packet_queue *lane)
{
    while (lane->first != NULL && lane->first->time_ns <= group->now_ns) {
        struct packet *packet = lane->first;
        struct span bytes = buf_span(&packet->bytes);
        struct msg msg;
        ASSERT(msg_unpack(&bytes, &msg) == ERR_OK);
        if (group->nodes[to].bucket != NULL)
            bucket_on_peer_message(group->nodes[to].bucket, from, &msg);
        lane->first = packet->next;
        buf_release(&packet->bytes);
        free(packet);
    }
}

static void count_answers(struct group_world *group, struct group_node *node)
{
    struct span rest = buf_span(&node->out);
    struct msg msg;
    while (rest.len > 0) {
        ASSERT(msg_unpack(&rest, &msg) == ERR_OK);
        bool failed = msg.tag == TAG_fail_reply;
        group->refused += failed;
        group->answered += !failed;
        if (failed)
            group->last_error = (enum err)msg.u.fail_reply.error;
    }
    node->out.len = 0;
}

void group_run(struct group_world *group, uint64_t ns, uint64_t step_ns)
{
    for (uint64_t end = group->now_ns + ns; group->now_ns < end; group->now_ns += step_ns) {
        for (uint32_t i = 0; i < GROUP_PLACES; i++) {
            struct group_node *node = &group->nodes[i];
            for (uint32_t from = 0; from < GROUP_PLACES; from++) {
                take(group, from, i, &group->nodes[from].control[i]);
                take(group, from, i, &group->nodes[from].bulk[i]);
            }
            if (node->bucket == NULL)
                continue;
            bucket_turn(node->bucket);
            while (mem_disk_run_job(node->mem, 0))
                bucket_turn(node->bucket);
            if (node->ended)
                group_restart(group, i, NULL);
            send_all(node);
            count_answers(group, node);
        }
    }
}

/* --- requests --- */

struct replica_state group_state(const struct group_world *group, uint32_t node)
{
    struct replica_state state = {0};
    if (group->nodes[node].bucket != NULL)
        bucket_get_replica_state(group->nodes[node].bucket, &state);
    return state;
}

uint32_t group_leader(const struct group_world *group)
{
    uint32_t leader = GROUP_NOBODY;
    uint64_t term = 0;
    for (uint32_t i = 0; i < GROUP_PLACES; i++) {
        struct replica_state state = group_state(group, i);
        if (state.settled && state.term > term) {
            leader = i;
            term = state.term;
        }
    }
    return leader;
}

uint64_t group_term(const struct group_world *group)
{
    uint64_t term = 0;
    for (uint32_t i = 0; i < GROUP_PLACES; i++) {
        struct replica_state state = group_state(group, i);
        term = max_u64(term, state.term);
    }
    return term;
}

void group_ask(struct group_world *group, uint32_t node, const struct msg *msg)
{
    bucket_on_message(group->nodes[node].bucket, LINK, msg);
}

void group_append(struct group_world *group, uint32_t node, uint64_t number, size_t bytes)
{
    struct buf events = {0}, payload = {0};
    uint8_t *at = buf_reserve(&payload, bytes);
    for (size_t i = 0; i < min_u64(bytes, 256); i++)
        at[i] = (uint8_t)i;
    for (size_t done = 256; done < bytes; done *= 2)
        memcpy(at + done, at, min_u64(done, bytes - done));
    struct rec_new_event event = {.expect = EXPECT_ANY,
                                  .timestamp_ms = 1,
                                  .stream = span_str("s"),
                                  .name = span_str("n"),
                                  .payload = span_of(at, bytes)};
    store_u64(event.event_id.bytes, number + 1);
    rec_pack_new_event(&events, &event);
    struct msg msg = {
        .tag = TAG_append_req,
        .u.append_req = {
            .req_id = number, .partition_key = {{1}}, .count = 1, .events = buf_span(&events)}};
    group_ask(group, node, &msg);
    buf_release(&events);
    buf_release(&payload);
}
