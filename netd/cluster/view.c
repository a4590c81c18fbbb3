/* Who leads, who lags, what is wrong. */
#include "netd/cluster/view.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "common/assert.h"
#include "netd/cluster/outlook.h"
#include "proto/split.h"

/* So many problems are told one by one. */
#define PROBLEMS_MAX 50u
#define PROBLEM_LEN  800u
/* Others' figures are a second or two old: a busy bucket commits less than that in the time. */
#define LAG_MAX  100000u
#define NAME_LEN 300u /* a host's name, its port, parentheses */
/* Of one bucket: those that come and those that go. */
#define HOLDERS_MAX (2 * REPLICAS_MAX)
/* The second of two copies counts as whole from here on: more comes all the time. */
#define WHOLE_PERCENT 95u

static void finish_bucket(struct cluster_view *view, struct view_bucket *bucket);
static void find_leader(struct cluster_view *view, struct view_bucket *bucket);
static void find_moves(struct cluster_view *view, const struct view_bucket *bucket);
static void find_node_problems(struct cluster_view *view);
static void find_fence(struct cluster_view *view);
static void find_link_problems(struct cluster_view *view);
static void find_stalls(struct cluster_view *view, const struct rec_report_node *node,
                        const char *name);
static void find_faults(struct cluster_view *view, const struct rec_report_node *node,
                        const char *name);
static void find_differences(struct cluster_view *view, enum view_reason reason);
static void find_bucket_problems(struct cluster_view *view, uint32_t index);
static void find_replica_problems(struct cluster_view *view, const struct rec_report_replica *r,
                                  bool lacks_voters);
static void add_awaited_repair(struct cluster_view *view, const struct rec_report_replica *r);
static void add_problem(struct cluster_view *view, enum view_state state, enum view_reason reason,
                        const char *format, ...) __attribute__((format(printf, 4, 5)));
static void pack_problem(struct cluster_view *view, const char *text);

static void begin(struct cluster_view *view, uint32_t node_count, uint32_t bucket_count,
                  uint32_t replicas_max)
{
    *view = (struct cluster_view){.node_count = node_count, .bucket_count = bucket_count};
    view->nodes = calloc(node_count, sizeof *view->nodes);
    view->buckets = calloc(bucket_count, sizeof *view->buckets);
    view->replicas = calloc((size_t)bucket_count * replicas_max, sizeof *view->replicas);
    view->stalls = calloc(node_count, sizeof *view->stalls);
    ASSERT(view->nodes != NULL && view->buckets != NULL && view->replicas != NULL &&
           view->stalls != NULL);
    for (uint32_t i = 0; i < node_count; i++)
        view->nodes[i].node = i;
}

void view_init(struct cluster_view *view, uint32_t node_count, uint32_t bucket_count,
               uint32_t factor)
{
    begin(view, node_count, bucket_count, factor);
    for (uint32_t i = 0; i < bucket_count; i++) {
        struct placement born;
        born.count = placement_replicas(i, node_count, factor, born.nodes);
        view_add_bucket(view, i, &born);
    }
}

void view_init_listed(struct cluster_view *view, const struct roster *roster, uint32_t bucket_count)
{
    begin(view, roster->count, bucket_count, (uint32_t)min_u64(roster->count, HOLDERS_MAX));
    view->roster = roster;
    for (uint32_t i = 0; i < roster->count; i++) {
        view->nodes[i].listed = roster->entries[i].listed;
        view->nodes[i].removed = roster->entries[i].removed;
        view->nodes[i].zone = span_str(roster->entries[i].zone);
        view->nodes[i].preferred = roster->entries[i].preferred;
    }
}

void view_add_bucket(struct cluster_view *view, uint32_t bucket, const struct placement *wanted)
{
    view->buckets[bucket] = (struct view_bucket){
        .first = view->replica_count, .wanted = wanted->count, .leader = VIEW_NONE};
    view->copies = wanted->count;
    for (uint32_t i = 0; i < wanted->count; i++)
        view_add_holder(view, bucket, wanted->nodes[i]);
}

void view_add_holder(struct cluster_view *view, uint32_t bucket, uint32_t node)
{
    struct view_bucket *to = &view->buckets[bucket];
    ASSERT(to->first + to->count == view->replica_count);
    if (node >= view->node_count || to->count == HOLDERS_MAX ||
        view_replica(view, bucket, node) != NULL)
        return;
    enum copy_change change = to->count++ < to->wanted ? COPY_STAYS : COPY_GOES;
    view->replicas[view->replica_count++] =
        (struct rec_report_replica){.bucket = bucket, .node = node, .change = change};
}

void view_release(struct cluster_view *view)
{
    free(view->nodes);
    free(view->buckets);
    free(view->replicas);
    free(view->stalls);
    buf_release(&view->links_down);
    buf_release(&view->problems);
    *view = (struct cluster_view){0};
}

struct rec_report_replica *view_replica(struct cluster_view *view, uint64_t bucket, uint64_t node)
{
    if (bucket >= view->bucket_count)
        return NULL;
    const struct view_bucket *b = &view->buckets[bucket];
    for (uint32_t i = b->first; i < b->first + b->count; i++) {
        if (view->replicas[i].node == node)
            return &view->replicas[i];
    }
    return NULL;
}

void view_hear(struct cluster_view *view, uint64_t node, const struct rec_gossip_bucket *heard)
{
    struct rec_report_replica *r = view_replica(view, heard->bucket, node);
    if (r == NULL && node < view->node_count && view->nodes[node].alive)
        view->nodes[node].holds_unknown = 1;
    if (r == NULL)
        return;
    r->known = true;
    r->erased_idx = heard->erased_idx;
    r->erasing_ms = heard->erasing_ms;
    r->divided_idx = heard->divided_idx;
    r->heritage_idx = heard->heritage_idx;
    r->state = heard->state;
    r->role = heard->role;
    r->term = heard->term;
    r->leader = heard->leader;
    r->commit_idx = heard->commit_idx;
    r->last_idx = heard->last_idx;
    r->ready = heard->ready;
    r->damaged = heard->damaged;
    r->full = heard->full;
    r->bytes = heard->bytes;
    r->rivalry = heard->rivalry;
    r->handicap = heard->handicap < HANDICAP_KINDS ? heard->handicap : HANDICAP_NONE;
    r->voters = min_u64(heard->voters, REPLICAS_MAX);
    r->stall = heard->stall < STALL_KINDS ? heard->stall : STALL_NONE;
    r->merge_lag = heard->merge_lag < MERGE_LAG_KINDS ? heard->merge_lag : MERGE_LAG_NONE;
    r->age_delay_s = heard->age_delay_s;
    r->voteless = view->roster != NULL && heard->voteless != 0;
}

void view_finish(struct cluster_view *view)
{
    for (uint32_t i = 0; i < view->node_count; i++)
        view->nodes_alive += view->nodes[i].alive;
    for (uint32_t i = 0; i < view->bucket_count; i++)
        finish_bucket(view, &view->buckets[i]);
    for (uint32_t i = 0; i < view->node_count; i++)
        view->nodes_shown += view_shows(view, i);
    find_fence(view);
    find_node_problems(view);
    find_link_problems(view);
    find_differences(view, REASON_USERS_DIFFER);
    find_differences(view, REASON_RULES_DIFFER);
    for (uint32_t i = 0; i < view->bucket_count; i++)
        find_bucket_problems(view, i);
    if (view->problem_count > PROBLEMS_MAX) {
        char text[64];
        snprintf(text, sizeof text, "and %u more problems", view->problem_count - PROBLEMS_MAX);
        pack_problem(view, text);
    }
}

bool view_shows(const struct cluster_view *view, uint32_t node)
{
    const struct rec_report_node *its = &view->nodes[node];
    if (view->roster != NULL && roster_find(view->roster, node) == NULL)
        return false;
    return its->removed == 0 || its->alive || its->replicas > 0;
}

bool view_is_stalled(const struct cluster_view *view)
{
    for (uint32_t i = 0; i < view->bucket_count; i++) {
        if (view->buckets[i].leader == VIEW_NONE)
            continue;
        const struct rec_report_replica *leader = &view->replicas[view->buckets[i].leader];
        if (leader->stall != STALL_SILENT && view->stalls[leader->node].counts[STALL_DISK] == 0)
            return false;
    }
    return true;
}

bool view_awaits_leader(const struct cluster_view *view)
{
    for (uint32_t i = 0; i < view->bucket_count; i++) {
        const struct rec_report_replica *first = &view->replicas[view->buckets[i].first];
        if (first->alive && !first->leads && first->voteless == 0)
            return true;
    }
    return false;
}

uint32_t view_find_new_log(const struct cluster_view *view)
{
    for (uint32_t i = 0; i < view->bucket_count; i++) {
        const struct view_bucket *bucket = &view->buckets[i];
        bool has_begun = false;
        for (uint32_t k = bucket->first; k < bucket->first + bucket->count; k++)
            has_begun |= view->replicas[k].commit_idx >= LOG_BEGUN_IDX;
        if (!has_begun)
            return i;
    }
    return VIEW_NONE;
}

static void finish_bucket(struct cluster_view *view, struct view_bucket *bucket)
{
    for (uint32_t i = bucket->first; i < bucket->first + bucket->count; i++) {
        struct rec_report_replica *r = &view->replicas[i];
        r->alive = r->known && r->state == BUCKET_UP && view->nodes[r->node].alive;
        view->nodes[r->node].replicas++;
        view->stalls[r->node].counts[r->stall] += r->alive;
        view->stalls[r->node].merge_lags[r->merge_lag] += r->alive;
    }
    find_leader(view, bucket);
    if (view->roster != NULL)
        find_moves(view, bucket);
    if (bucket->leader == VIEW_NONE)
        return;
    struct rec_report_replica *leader = &view->replicas[bucket->leader];
    leader->leads = true;
    view->buckets_led++;
    view->nodes[leader->node].leads++;
    for (uint32_t i = bucket->first; i < bucket->first + bucket->count; i++) {
        struct rec_report_replica *r = &view->replicas[i];
        if (r->known && r->commit_idx < leader->commit_idx)
            r->lag = leader->commit_idx - r->commit_idx;
    }
}

/* A node that was never heard may well hold what it should. One that was, has told. */
static void find_moves(struct cluster_view *view, const struct view_bucket *bucket)
{
    struct rec_report_replica *replicas = &view->replicas[bucket->first];
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < bucket->count; i++) {
        replicas[i].voteless |= !replicas[i].known && view->nodes[replicas[i].node].boot != 0;
        if (replicas[i].voteless == 0)
            bytes = max_u64(bytes, replicas[i].bytes);
    }
    for (uint32_t i = 0; i < bucket->wanted; i++) {
        struct rec_report_replica *r = &replicas[i];
        if (r->voteless == 0)
            continue;
        uint64_t done = min_u64(r->bytes, bytes);
        r->percent = min_u64(done * 100 / max_u64(bytes, 1), 99);
        bool whole = r->percent >= WHOLE_PERCENT || (r->alive && r->ready);
        r->change = bucket->wanted == 2 && whole ? COPY_SPARE : COPY_COMES;
        if (r->change == COPY_SPARE)
            continue;
        view->moving.copies++;
        view->moving.bytes += bytes;
        view->moving.bytes_done += done;
    }
}

/* The one of the highest term that anybody who lives knows of. It may be known by others before its
 * own gossip says so. */
static void find_leader(struct cluster_view *view, struct view_bucket *bucket)
{
    uint64_t leader = 0;
    for (uint32_t i = bucket->first; i < bucket->first + bucket->count; i++) {
        const struct rec_report_replica *r = &view->replicas[i];
        if (!r->alive)
            continue;
        uint64_t its = r->role == VIEW_LEADER ? r->node + 1 : r->leader;
        if (r->term > bucket->term || (r->term == bucket->term && leader == 0)) {
            bucket->term = r->term;
            leader = its;
        }
    }
    for (uint32_t i = bucket->first; leader != 0 && i < bucket->first + bucket->count; i++) {
        if (view->replicas[i].node + 1 == leader && view->replicas[i].alive)
            bucket->leader = i;
    }
}

void view_print_reasons(const struct cluster_view *view, struct buf *out)
{
    static const char *const names[VIEW_REASONS] = {
        [REASON_NODE_AWAY] = "node_away",
        [REASON_NO_LEADER] = "no_leader",
        [REASON_REPLICA_BEHIND] = "replica_behind",
        [REASON_PROCESS_DOWN] = "process_down",
        [REASON_LOG_DAMAGED] = "log_damaged",
        [REASON_DISK_FULL] = "disk_full",
        [REASON_USERS_DIFFER] = "users_differ",
        [REASON_RULES_DIFFER] = "rules_differ",
        [REASON_NODE_FAULT] = "node_fault",
        [REASON_LINK_DOWN] = "link_down",
        [REASON_STALLED] = "stalled",
    };
    for (unsigned i = 0; i < VIEW_REASONS; i++)
        buf_printf(out, "problem_%s %u\n", names[i], view->reasons[i]);
}

/* --- What is wrong --- */

/* " (host:port)"; nothing where it has no name. */
static void print_name(const struct rec_report_node *node, char to[static NAME_LEN])
{
    to[0] = '\0';
    if (node->name.len > 0)
        snprintf(to, NAME_LEN, " (%.*s)", (int)node->name.len, (const char *)node->name.ptr);
}

static void find_node_problems(struct cluster_view *view)
{
    uint32_t full[NODE_COUNT_MAX] = {0};
    for (uint32_t i = 0; i < view->replica_count; i++)
        full[view->replicas[i].node] += view->replicas[i].alive && view->replicas[i].full;
    for (uint32_t i = 0; i < view->node_count; i++) {
        const struct rec_report_node *node = &view->nodes[i];
        char name[NAME_LEN];
        if (!view_shows(view, i))
            continue;
        print_name(node, name);
        if (node->refusal.len > 0 && (!node->alive || view->roster != NULL))
            add_problem(view, VIEW_DEGRADED, REASON_NODE_AWAY, "%.*s", (int)node->refusal.len,
                        (const char *)node->refusal.ptr);
        else if (!node->alive && node->boot == 0 && node->listed == 0)
            add_problem(view, VIEW_DEGRADED, REASON_NODE_AWAY, "node %u%s was never seen", i, name);
        else if (!node->alive)
            add_problem(view, VIEW_DEGRADED, REASON_NODE_AWAY,
                        "node %u%s is unreachable for %s%lu.%lu s", i, name,
                        node->boot == 0 ? "at least " : "", node->since_ms / 1000,
                        node->since_ms % 1000 / 100);
        else if (node->health == NODE_STOPPING)
            add_problem(view, VIEW_DEGRADED, REASON_NODE_AWAY, "node %u%s is stopping", i, name);
        if (full[i] > 0)
            add_problem(view, VIEW_DEGRADED, REASON_DISK_FULL,
                        "node %u%s: the disk is full for %u of its %lu buckets", i, name, full[i],
                        node->replicas);
        find_stalls(view, node, name);
        find_faults(view, node, name);
    }
}

/* A fence usually stops all nodes, so one line tells of them. Only a fenced leader stops a bucket.
 */
static void find_fence(struct cluster_view *view)
{
    uint32_t count = 0, first = 0, leads = 0;
    for (uint32_t i = 0; i < view->node_count; i++) {
        if (!view->nodes[i].alive || !fault_is_in(FAULT_FENCED, view->nodes[i].faults))
            continue;
        first = count++ == 0 ? i : first;
        leads += (uint32_t)view->nodes[i].leads;
    }
    if (count == 0)
        return;
    char more[32] = "";
    if (count > 1)
        snprintf(more, sizeof more, " and %u more", count - 1);
    add_problem(view, leads > 0 ? VIEW_UNAVAILABLE : VIEW_DEGRADED, REASON_NODE_FAULT,
                "a split has stopped appends and reads on node %u%s, and is stuck: %s", first, more,
                view->buckets[SPLIT_BUCKET].leader == VIEW_NONE
                    ? "all buckets wait until bucket 0 has a leader again"
                    : "check the other problems, the disks, and `sierradb status` there");
}

static void find_link_problems(struct cluster_view *view)
{
    const struct view_link *links = BUF_ITEMS(struct view_link, &view->links_down);
    for (size_t i = 0; i < BUF_COUNT(struct view_link, &view->links_down); i++)
        add_problem(view, VIEW_DEGRADED, REASON_LINK_DOWN,
                    "the link between node %u and node %u %s: check the network and its MTU",
                    links[i].from, links[i].to,
                    links[i].is_detoured ? "is down, and a third node carries their traffic"
                                         : "keeps breaking");
}

/* A follower syncs on its only thread, so a disk that hangs may silence it. */
static void find_stalls(struct cluster_view *view, const struct rec_report_node *node,
                        const char *name)
{
    const uint32_t *counts = view->stalls[node->node].counts;
    if (counts[STALL_DISK] > 0)
        add_problem(view, VIEW_DEGRADED, REASON_STALLED,
                    "node %lu%s: the disk is stalled for %u of its %lu buckets", node->node, name,
                    counts[STALL_DISK], node->replicas);
    if (counts[STALL_SILENT] > 0)
        add_problem(view, VIEW_DEGRADED, REASON_STALLED,
                    "node %lu%s: %u of its %lu buckets don't answer: check its disk", node->node,
                    name, counts[STALL_SILENT], node->replicas);
}

/* Only the node itself knows the cause. */
static void find_faults(struct cluster_view *view, const struct rec_report_node *node,
                        const char *name)
{
    for (enum fault fault = 0; node->alive && fault < FAULT_KINDS; fault++) {
        if (!fault_is_in(fault, node->faults) || fault == FAULT_FENCED)
            continue;
        add_problem(view, VIEW_DEGRADED, REASON_NODE_FAULT, "node %lu%s: %s: %s", node->node, name,
                    fault_kind(fault)->text,
                    node->self && view->own_faults != NULL ? view->own_faults->whys[fault]
                                                           : "`sierradb status` there says why");
    }
}

/* Of a node's users or rules; 0: it isn't there, or doesn't tell. */
static uint64_t hash_of(const struct cluster_view *view, enum view_reason reason, uint32_t i)
{
    const struct rec_report_node *node = &view->nodes[i];
    return !node->alive ? 0 : reason == REASON_USERS_DIFFER ? node->users : node->rules;
}

/* Names those that have other users or rules than most: of a majority, one node is left when each
 * two that differ have cancelled each other. Rules change by restarts, one node after another, each
 * when the state is ok: so they leave it so. */
static void find_differences(struct cluster_view *view, enum view_reason reason)
{
    uint32_t usual = 0, left = 0;
    for (uint32_t i = 0; i < view->node_count; i++) {
        if (hash_of(view, reason, i) == 0)
            continue;
        if (left == 0)
            usual = i;
        left = hash_of(view, reason, i) == hash_of(view, reason, usual) ? left + 1 : left - 1;
    }
    for (uint32_t i = 0; i < view->node_count; i++) {
        char name[NAME_LEN];
        uint64_t hash = hash_of(view, reason, i);
        if (hash == 0 || hash == hash_of(view, reason, usual))
            continue;
        print_name(&view->nodes[i], name);
        if (reason == REASON_USERS_DIFFER)
            add_problem(view, VIEW_DEGRADED, reason,
                        "node %u%s has other users than node %u: deploy the same "
                        "network.users_file on all nodes",
                        i, name, usual);
        else
            add_problem(view, VIEW_OK, reason,
                        "node %u%s has other deletion.rules than node %u: each applies its own to "
                        "the buckets that it leads",
                        i, name, usual);
    }
}

static void find_bucket_problems(struct cluster_view *view, uint32_t index)
{
    const struct view_bucket *bucket = &view->buckets[index];
    struct buf why = {0};
    if (outlook_explain_election(view, bucket, &why))
        add_problem(view, VIEW_UNAVAILABLE, REASON_NO_LEADER, "bucket %u takes no appends%.*s",
                    index, (int)why.len, (char *)why.ptr);
    else if (bucket->wanted > 2 && view->nodes_alive == 1 &&
             view->replicas[bucket->leader].voters == 1)
        add_problem(view, VIEW_DEGRADED, REASON_REPLICA_BEHIND,
                    "bucket %u stores appends on one disk only, until other nodes are back", index);
    buf_release(&why);
    /* A single node's store goes from one voter to three at once, so two mean a loss. */
    const uint32_t voters = outlook_count_voters(view, bucket);
    const bool lacks_voters =
        voters < view->voters_min || (view->began_alone && voters == 2 && bucket->wanted > 2);
    for (uint32_t i = bucket->first; i < bucket->first + bucket->count; i++)
        find_replica_problems(view, &view->replicas[i], lacks_voters);
}

/* Of a node that is away nothing more is said. */
static void find_replica_problems(struct cluster_view *view, const struct rec_report_replica *r,
                                  bool lacks_voters)
{
    /* A copy that comes or goes may be starting, ending or behind, unless the bucket needs it. */
    bool in_motion = (r->voteless != 0 && !lacks_voters) || r->change == COPY_GOES;
    bool faulty = r->state == BUCKET_DOWN || r->damaged || r->rivalry != RIVAL_NONE;
    if (!view->nodes[r->node].alive || (in_motion && !faulty))
        return;
    if (!r->alive)
        add_problem(view, VIEW_DEGRADED, REASON_PROCESS_DOWN,
                    "bucket %lu: its process on node %lu is %s", r->bucket, r->node,
                    r->known ? view_process_name(r->state) : "not seen yet");
    else if (r->rivalry == RIVAL_ANEW)
        add_problem(view, VIEW_DEGRADED, REASON_LOG_DAMAGED,
                    "bucket %lu: node %lu has bootstrapped it again, but other nodes have the log "
                    "that it had before: stop node %lu, move buckets/%05lu out of its data "
                    "directory, and start it again",
                    r->bucket, r->node, r->node, r->bucket);
    else if (r->rivalry == RIVAL_EQUAL)
        add_problem(view, VIEW_DEGRADED, REASON_LOG_DAMAGED,
                    "bucket %lu was bootstrapped twice, and node %lu has one of the two logs (%lu "
                    "entries): stop the nodes with the wrong one, move buckets/%05lu out of their "
                    "data directories, and start them again",
                    r->bucket, r->node, r->commit_idx, r->bucket);
    else if (r->damaged && view->buckets[r->bucket].count == 1)
        add_problem(view, VIEW_DEGRADED, REASON_LOG_DAMAGED,
                    "bucket %lu: a part of its log is lost, reads of it fail", r->bucket);
    else if (r->damaged)
        add_awaited_repair(view, r);
    else if (!r->ready || r->lag > LAG_MAX)
        add_problem(view, VIEW_DEGRADED, REASON_REPLICA_BEHIND,
                    "bucket %lu: the replica on node %lu isn't in sync (%lu entries behind)",
                    r->bucket, r->node, r->lag);
}

static void add_awaited_repair(struct cluster_view *view, const struct rec_report_replica *r)
{
    struct buf text = {0};
    buf_printf(&text, "bucket %lu: the log on node %lu is corrupt and awaits repair", r->bucket,
               r->node);
    outlook_explain_repair(view, r, &text);
    add_problem(view, VIEW_DEGRADED, REASON_LOG_DAMAGED, "%.*s", (int)text.len, (char *)text.ptr);
    buf_release(&text);
}

static void add_problem(struct cluster_view *view, enum view_state state, enum view_reason reason,
                        const char *format, ...)
{
    view->reasons[reason]++;
    if (state > view->state)
        view->state = state;
    if (view->problem_count++ >= PROBLEMS_MAX)
        return;
    char text[PROBLEM_LEN];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    pack_problem(view, text);
}

static void pack_problem(struct cluster_view *view, const char *text)
{
    rec_pack_report_problem(&view->problems, &(struct rec_report_problem){.text = span_str(text)});
}
