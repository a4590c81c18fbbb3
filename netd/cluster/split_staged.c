/* Connects this node's staged replicas with the rest of the cluster.
 *
 * The replicas' Raft messages travel between nodes with an address that names the plan and the
 * child, so that replicas of two plans never meet. A divider's requests for entries become ordinary
 * reads of the parent, for which the router chooses a replica. A local process counts only once it
 * has said that it belongs to the stored plan (has_told): one of a cancelled plan may still be
 * linked. */
#include <stdlib.h>

#include "common/partition_map.h"
#include "common/assert.h"
#include "netd/cluster/internal.h"

/* Addresses repeat after so many plans, and always lie above the numbers of buckets. */
#define ADDRESSED_PLANS (1U << 20)
#define ENTRIES_WAIT_MS 10000U
/* Raft sends again what is dropped while more than this waits for a local process. */
#define WAITING_BYTES_MAX (16U << 20)

static struct staged *find(const struct cluster *cluster, uint32_t slot);
static uint32_t address_of(const struct cluster *cluster, uint32_t child);
static struct buf *outbox_of(const struct staged *staged, bool is_urgent);
static void on_progress(struct staged *staged, const struct msg_split_progress *progress);
static void ask_parent(struct staged *staged, const struct msg_split_entries_req *req);
static void on_entries(struct call *call, const struct msg *reply);
static void cancel_call(struct staged *staged);

void staged_begin(struct cluster *cluster)
{
    struct split *split = &cluster->split;
    const struct msg_split_plan *plan = &split->stored.plan;
    ASSERT(split->staged == NULL && plan->phase == SPLIT_OPEN);
    split->staged = calloc(plan->children, sizeof *split->staged);
    ASSERT(split->staged != NULL);
    for (uint32_t child = 0; child < plan->children; child++) {
        const struct placement nodes = split_nodes(plan, child);
        split->staged[child] = (struct staged){.cluster = cluster,
                                               .child = child,
                                               .is_here = placement_has(&nodes, cluster->self),
                                               .divides = nodes.nodes[0] == cluster->self};
    }
}

void staged_end(struct cluster *cluster)
{
    struct split *split = &cluster->split;
    for (uint32_t child = 0; split->staged != NULL && child < split->stored.plan.children; child++)
        cancel_call(&split->staged[child]);
    free(split->staged);
    split->staged = NULL;
}

void staged_on_local(struct cluster *cluster, uint32_t slot)
{
    struct staged *staged = find(cluster, slot);
    if (staged == NULL)
        return;
    staged->has_told = false;
    cancel_call(staged);
}

void staged_on_local_message(struct cluster *cluster, uint32_t slot, const struct msg *msg)
{
    struct staged *staged = find(cluster, slot);
    const struct msg_relay *relay = &msg->u.relay;
    if (staged != NULL && msg->tag == TAG_split_progress)
        on_progress(staged, &msg->u.split_progress);
    if (staged == NULL || !staged->has_told)
        return;
    if (msg->tag == TAG_split_entries_req) {
        ask_parent(staged, &msg->u.split_entries_req);
    } else if (msg->tag == TAG_relay && cluster->peers != NULL && relay->node < NODE_COUNT_MAX &&
               relay->node != cluster->self && relay_is_of_replicas(relay->kind)) {
        const enum relay_kind kind = relay->kind == RELAY_ENTRIES ? RELAY_ENTRIES : RELAY_PEER;
        (void)peers_send(cluster->peers, (uint32_t)relay->node, address_of(cluster, staged->child),
                         kind, 0, relay->bytes);
    }
}

void staged_on_item(struct cluster *cluster, uint32_t address, const struct msg_relay *relay)
{
    const uint32_t child = address % BUCKET_COUNT_MAX;
    const struct staged *staged = find(cluster, cluster->bucket_count + child);
    if (staged == NULL || !staged->has_told || address != address_of(cluster, child) ||
        !relay_is_of_replicas(relay->kind))
        return;
    struct buf *out = outbox_of(staged, relay->kind != RELAY_ENTRIES);
    if (out != NULL && out->len < WAITING_BYTES_MAX)
        msg_pack_relay(out, relay);
}

/* A node without dividers has closed every step. */
void staged_describe(const struct cluster *cluster, struct rec_split_node *own)
{
    const struct split *split = &cluster->split;
    if (split->staged == NULL)
        return;
    own->awaits_archive = split->awaits_archive;
    own->stage = split->awaits_archive || split->awaits_file.len > 0 ? STAGE_COPYING : STAGE_READY;
    own->permille = 1000;
    own->closed_step = SPLIT_STEP_SWITCHED;
    for (uint32_t child = 0; child < split->stored.plan.children; child++) {
        const struct staged *staged = &split->staged[child];
        if (!staged->is_here)
            continue;
        own->has_copies = true;
        own->stage = min_u64(own->stage, staged->has_told ? staged->stage : STAGE_COPYING);
        if (!staged->divides)
            continue;
        own->permille = min_u64(own->permille, staged->permille);
        own->closed_step = min_u64(own->closed_step, staged->has_told ? staged->closed_step : 0);
    }
    if (split->failure.len > 0)
        own->stage = STAGE_FAILED;
}

/* Tells each replica the split's step, if that or its rate has changed. The dividers that are still
 * copying share the node's rate limit. A share is rounded up, because 0 would mean no limit. */
void staged_tell_step(struct cluster *cluster, bool is_near)
{
    struct split *split = &cluster->split;
    const uint32_t children = split->staged != NULL ? (uint32_t)split->stored.plan.children : 0;
    uint32_t copying = 0;
    for (uint32_t child = 0; child < children; child++)
        copying += split->staged[child].divides && split->staged[child].stage < STAGE_NEAR;
    const uint64_t limit = cluster->config.config->cluster.copy_bytes_per_s;
    const uint64_t sharers = max_u64(copying, 1);
    const struct msg_split_step step = {.step = split->step,
                                        .plan = split->stored.plan.number,
                                        .is_near = is_near,
                                        .bytes_per_s = (limit + sharers - 1) / sharers};
    for (uint32_t child = 0; child < children; child++) {
        struct staged *staged = &split->staged[child];
        const struct msg_split_step *told = &staged->told;
        if (!staged->has_told ||
            (told->plan == step.plan && told->step == step.step && told->is_near == is_near &&
             told->bytes_per_s == step.bytes_per_s))
            continue;
        struct buf *out = outbox_of(staged, false);
        if (out != NULL)
            msg_pack_split_step(out, &step);
        staged->told = step;
    }
}

/* Returns NULL if the stored plan has no such replica on this node. */
static struct staged *find(const struct cluster *cluster, uint32_t slot)
{
    const struct split *split = &cluster->split;
    const uint32_t child = slot - cluster->bucket_count;
    return split->staged != NULL && child < split->stored.plan.children &&
                   split->staged[child].is_here
               ? &split->staged[child]
               : NULL;
}

static uint32_t address_of(const struct cluster *cluster, uint32_t child)
{
    const uint32_t plan = (uint32_t)(cluster->split.stored.plan.number % ADDRESSED_PLANS);
    return ((plan + 1) * BUCKET_COUNT_MAX) + child;
}

static struct buf *outbox_of(const struct staged *staged, bool is_urgent)
{
    const struct cluster *cluster = staged->cluster;
    return links_outbox(cluster->config.links,
                        split_slot(&cluster->split.stored.plan, staged->child), is_urgent);
}

static void on_progress(struct staged *staged, const struct msg_split_progress *progress)
{
    struct split *split = &staged->cluster->split;
    if (progress->plan != split->stored.plan.number || progress->stage > STAGE_READY)
        return;
    if (!staged->has_told)
        staged->told = (struct msg_split_step){0};
    staged->has_told = true;
    staged->stage = progress->stage;
    staged->permille = max_u64(staged->permille, progress->permille);
    staged->closed_step = progress->closed_step;
    if (progress->stage == STAGE_FAILED && split->failure.len == 0)
        buf_printf(&split->failure, "new bucket %u has failed, because %.*s", staged->child,
                   (int)progress->failure.len, (const char *)progress->failure.ptr);
}

static void ask_parent(struct staged *staged, const struct msg_split_entries_req *req)
{
    const struct cluster *cluster = staged->cluster;
    cancel_call(staged);
    staged->req_id = req->req_id;
    staged->call =
        (struct call){.done = on_entries,
                      .deadline_ms = netd_env_ms(cluster->config.env) + ENTRIES_WAIT_MS,
                      .msg = {.tag = TAG_split_entries_req, .u.split_entries_req = *req}};
    router_submit(cluster->config.router, bucket_of(staged->child, cluster->bucket_count),
                  &staged->call);
}

static void on_entries(struct call *call, const struct msg *reply)
{
    struct staged *staged = (struct staged *)call;
    struct msg answer = *reply;
    answer.u.fail_reply.req_id = staged->req_id; /* Every answer begins with its req_id. */
    staged->req_id = 0;
    struct buf *out = outbox_of(staged, false);
    if (out != NULL)
        msg_pack(out, &answer);
}

static void cancel_call(struct staged *staged)
{
    if (staged->req_id != 0)
        router_cancel(staged->cluster->config.router, &staged->call);
    staged->req_id = 0;
}
