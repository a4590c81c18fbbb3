/* The replicas' logs: one leader for each term, one vote of each node in it; what is acknowledged
 * or voted is durable; what is committed never changes, is the same everywhere, and every leader
 * has it. */
#include "tests/sim/cluster/cl_oracle.h"

#include "bucketd/core/bucket_internal.h"

/* So long a leader may be without an entry of its term in its log, for want of room or of disk. */
#define BEGIN_TERM_NS (5 * SECOND)
/* Recovery is tried on a copy of the disk so often, for acknowledgements and ends of processes. */
#define ACK_IMAGE_CHANCE 3000u
#define END_IMAGE_CHANCE 100000u

static void check_restored(struct oracle *oracle, uint32_t node, const struct replica_state *now);
static bool has_settled_leader(const struct oracle *oracle, uint64_t term);
static void check_roles(struct oracle *oracle, uint32_t node, const struct replica_state *now);
static struct oracle_term *term_of(struct oracle *oracle, uint64_t term);
static void on_leader(struct oracle *oracle, uint32_t node, const struct replica_state *now);
static void check_log(struct oracle *oracle, uint32_t node, const struct replica_state *now);
static void on_commit(struct oracle *oracle, uint32_t node, const struct replica_state *now);
static void check_entry(struct oracle *oracle, uint32_t node, uint64_t idx);
static void check_marks(struct oracle *oracle, uint32_t node, uint64_t idx, bool damaged);
static void grow_partition(struct oracle *oracle, uint32_t partition, uint64_t count);
static void check_quorum(struct oracle *oracle, uint64_t idx);
static const struct durable_log *durable_of(struct oracle *oracle, uint32_t node);
static void check_term_said(struct oracle *oracle, uint32_t node, uint64_t term, const char *what);
static void on_vote(struct oracle *oracle, uint32_t node, uint64_t term, uint32_t candidate);
static void on_ack(struct oracle *oracle, uint32_t node, const struct msg_entries_ack *ack);

static bool may_say_durable(const struct oracle_node *self, uint64_t idx)
{
    return self->blind || (self->durable.valid && self->durable.last_idx >= idx);
}

static void forget(struct oracle *oracle, uint32_t node);
static void begin_disk(struct oracle *oracle, uint32_t node, const struct replica_state *now);

/* --- life --- */

void oracle_log_start(struct oracle *oracle, uint32_t node)
{
    struct oracle_node *self = &oracle->nodes[node];
    struct bucket *bucket = cluster_bucket(oracle->cluster, node);
    struct replica_state now;
    bucket_get_replica_state(bucket, &now);
    self->runs = true;
    self->boots++;
    if (self->state.leaving &&
        now.disk_id != self->disk_id) /* it ended while it removed its copy */
        oracle_on_release(oracle, node);
    if (self->disk_id != 0 && now.disk_id != self->disk_id)
        begin_disk(oracle, node, &now);
    memset(self->marks, 0, oracle->partition_count * sizeof *self->marks);
    self->lead_since_ns = 0;
    /* A repaired segment's name may have been less durable than the segment when the process ended.
     */
    if (self->was_damaged)
        durable_log_forget(&self->durable);
    const struct durable_log *durable = durable_of(oracle, node);
    self->blind =
        self->was_damaged && (now.damaged || durable == NULL ||
                              durable->last_idx < now.durable_idx || durable->term < now.term);
    /* A single replica whose end was lost only serves reads: further damage hides more. */
    if (self->floor_known && !(is_alone(oracle) && self->state.damaged && now.damaged)) {
        bool shorter = now.last_term < self->floor_term ||
                       (now.last_term == self->floor_term && now.last_idx < self->floor_idx);
        if (shorter)
            inside_fail(oracle, "durable",
                        "node %u starts with a log up to idx %lu term %lu, but "
                        "idx %lu term %lu was durable",
                        node, now.last_idx, now.last_term, self->floor_idx, self->floor_term);
        bool older = now.term < self->floor_vote_term ||
                     (now.term == self->floor_vote_term && self->floor_vote != 0 &&
                      now.voted_for != self->floor_vote);
        if (older)
            inside_fail(oracle, "durable",
                        "node %u starts in term %lu with vote %lu, durable was "
                        "term %lu with vote %lu",
                        node, now.term, now.voted_for, self->floor_vote_term, self->floor_vote);
    }
    /* What recovery took for committed is compared like any other, but nobody led it there. */
    self->state = (struct replica_state){.term = now.term,
                                         .voted_for = now.voted_for,
                                         .damaged = now.damaged,
                                         .role = ROLE_CANDIDATE};
    if (!may_say_durable(self, now.durable_idx))
        inside_fail(oracle, "durable", "node %u recovered idx %lu, on its disk are %lu", node,
                    now.durable_idx, self->durable.valid ? self->durable.last_idx : 0);
    oracle_log_step(oracle, node);
}

void oracle_log_end(struct oracle *oracle, uint32_t node)
{
    struct oracle_node *self = &oracle->nodes[node];
    self->runs = false;
    self->blind = self->was_damaged; /* until the next start has shown what it reads */
    self->acked_term = UINT64_MAX;
    self->term_said = 0;
    oracle_find_floor(oracle, node);
    if (!self->floor_known)
        return;
    if (prng_chance(&oracle->prng, END_IMAGE_CHANCE))
        oracle_check_image(oracle, node, false);
    /* What the process had cut may be gone, whether the cut is durable or only written. */
    const struct replica_state *state = &self->state;
    if (state->last_term < self->floor_term ||
        (state->last_term == self->floor_term && state->last_idx < self->floor_idx)) {
        self->floor_term = state->last_term;
        self->floor_idx = state->last_idx;
    }
}

void oracle_log_damage(struct oracle *oracle, uint32_t node, enum damage damage)
{
    struct oracle_node *self = &oracle->nodes[node];
    if (damage == DAMAGE_INDEX)
        return;
    self->was_damaged = true;
    self->blind |= !self->runs;
    if (damage == DAMAGE_ROT)
        return;
    durable_log_forget(&self->durable);
    const struct durable_log *left = durable_of(oracle, node);
    if (damage != DAMAGE_WIPED && self->floor_known && left != NULL &&
        left->last_idx >= self->floor_idx && left->term == self->floor_vote_term &&
        left->voted_for == self->floor_vote)
        return; /* nothing had come to what is lost */
    self->emptied |= damage == DAMAGE_WIPED;
    forget(oracle, node);
    if (damage == DAMAGE_UNSURE)
        self->wiped_at_idx = 0; /* it may vote, for whoever has all of it */
}

/* What the replica has voted and acknowledged isn't on its disk any more. */
static void forget(struct oracle *oracle, uint32_t node)
{
    struct oracle_node *self = &oracle->nodes[node];
    self->was_wiped = true;
    if (self->floor_known)
        self->lost_idx = max_u64(self->lost_idx, self->floor_idx);
    self->floor_known = false;
    self->unsure = true;
    self->acked_term = UINT64_MAX;
    self->wiped_at_idx = oracle_commit_idx(oracle);
}

/* The replica has given up its log, or a part of it, by itself: it votes as another one now. */
static void begin_disk(struct oracle *oracle, uint32_t node, const struct replica_state *now)
{
    struct oracle_node *self = &oracle->nodes[node];
    if (!self->was_damaged && !self->restored && !oracle->cluster->swarm.failing_disks)
        inside_fail(oracle, "given up", "node %u has given up a log without damage", node);
    self->was_damaged = true;
    self->restored = oracle->rewound && !is_alone(oracle);
    self->emptied |= now->last_idx < 2;
    self->disks++;
    self->disk_id = now->disk_id;
    self->state.voted_for = 0;
    forget(oracle, node);
}

void oracle_log_step(struct oracle *oracle, uint32_t node)
{
    struct oracle_node *self = &oracle->nodes[node];
    struct bucket *bucket = cluster_bucket(oracle->cluster, node);
    if (bucket == NULL || !self->runs)
        return; /* the first turn comes before oracle_on_start */
    struct replica_state now;
    bucket_get_replica_state(bucket, &now);
    if (self->disk_id == 0)
        self->disk_id = now.disk_id;
    if (now.disk_id != self->disk_id)
        begin_disk(oracle, node, &now);
    self->unsure = self->unsure && (now.damaged || !now.voter);
    self->emptied = self->emptied && (is_alone(oracle) || !now.voter || now.commit_idx < 2);
    if (self->restored)
        check_restored(oracle, node, &now);
    if (now.role == ROLE_LEADER && now.settled && !self->restored)
        self->settled_term = now.term;
    check_roles(oracle, node, &now);
    if (now.last_idx != self->state.last_idx || now.durable_idx != self->state.durable_idx ||
        now.last_chain != self->state.last_chain)
        check_log(oracle, node, &now);
    if (now.commit_idx != self->state.commit_idx && !self->restored)
        on_commit(oracle, node, &now);
    oracle_voters_step(oracle, node, &now);
    self->state = now;
    if (self->restored)
        self->state.commit_idx = 0;
}

/* Entries that an old copy calls committed may be gone by now. They count again when a settled
 * leader that is no old copy has proven the replica equal so far. Until then the replica must not
 * answer reads as if it were current. */
static void check_restored(struct oracle *oracle, uint32_t node, const struct replica_state *now)
{
    struct oracle_node *self = &oracle->nodes[node];
    /* A turn may begin with the proof of one leader, which may be this one, and end without it. */
    bool led = self->state.role == ROLE_LEADER;
    bool at_once = now->ready && (led || (!self->state.ready && now->term != self->state.term));
    bool proven = now->role == ROLE_LEADER ? now->settled
                                           : at_once || (has_settled_leader(oracle, now->term) &&
                                                         now->verified_idx >= now->commit_idx);
    if (proven)
        self->restored = false;
    else if (now->role != ROLE_LEADER && now->ready && !now->stale)
        inside_fail(oracle, "restored",
                    "node %u answers reads on an old copy that no leader has looked at", node);
}

/* The term's leader may have stepped down since. */
static bool has_settled_leader(const struct oracle *oracle, uint64_t term)
{
    for (uint32_t n = 0; n < CL_NODES_MAX; n++) {
        if (oracle->nodes[n].settled_term == term)
            return true;
    }
    return false;
}

/* --- terms and roles --- */

static void check_roles(struct oracle *oracle, uint32_t node, const struct replica_state *now)
{
    struct oracle_node *self = &oracle->nodes[node];
    const struct replica_state *before = &self->state;
    if (now->term < before->term)
        inside_fail(oracle, "terms", "node %u goes back from term %lu to %lu", node, before->term,
                    now->term);
    if (now->term == before->term && before->voted_for != 0 && now->voted_for != before->voted_for)
        inside_fail(oracle, "one vote", "node %u, term %lu: its vote for %lu becomes one for %lu",
                    node, now->term, before->voted_for, now->voted_for);
    if (now->last_idx >= self->wiped_at_idx)
        self->wiped_at_idx = 0; /* level, so its votes can do no harm */
    if (now->role != ROLE_LEADER) {
        self->lead_since_ns = 0;
        return;
    }
    if (before->role != ROLE_LEADER || before->term != now->term)
        on_leader(oracle, node, now);
    bool begun = now->last_term == now->term;
    uint64_t paused_ns = oracle->cluster->nodes[node].node.paused_until_ns;
    if (begun || is_alone(oracle) || paused_ns + BEGIN_TERM_NS > oracle_now(oracle) ||
        wal_disk_full(cluster_bucket(oracle->cluster, node)->wal))
        self->lead_since_ns = oracle_now(oracle);
    if (oracle_now(oracle) - self->lead_since_ns > BEGIN_TERM_NS)
        inside_fail(oracle, "noop",
                    "node %u leads in term %lu for %lu ms, its last entry is of "
                    "term %lu",
                    node, now->term, (oracle_now(oracle) - self->lead_since_ns) / MS,
                    now->last_term);
}

/* Valid until the next call. */
static struct oracle_term *term_of(struct oracle *oracle, uint64_t term)
{
    uint64_t at = oracle->term_count;
    while (at > 0 && oracle->terms[at - 1].term >= term)
        at--;
    if (at < oracle->term_count && oracle->terms[at].term == term)
        return &oracle->terms[at];
    oracle->terms =
        oracle_grow(oracle->terms, &oracle->term_cap, oracle->term_count, sizeof *oracle->terms);
    memmove(oracle->terms + at + 1, oracle->terms + at,
            (oracle->term_count++ - at) * sizeof *oracle->terms);
    oracle->terms[at] = (struct oracle_term){.term = term};
    return &oracle->terms[at];
}

/* A voter that lost its disk isn't one until it has a new one. Nor is a replica on an old copy
 * whose history the leader doesn't share, until that is set aside, nor one whose log has a hole
 * that can't be repaired: it asks the others to do without it. */
static bool may_be_removed(const struct oracle_node *node)
{
    return node->was_wiped || node->restored || node->state.holed;
}

/* Where nodes stay as they are, the settings tell: while a voter that lost its disk is replaced
 * there is one less. */
static bool is_quorum(const struct oracle *oracle, uint32_t node, uint32_t mask)
{
    const struct cl_swarm *swarm = &oracle->cluster->swarm;
    uint32_t wiped = 0, replicas = swarm->config.replica_count;
    if (swarm->faults[CL_GROW])
        return oracle_voters_suffice(oracle, node, mask);
    for (uint32_t n = 0; n < CL_NODES_MAX; n++)
        wiped += may_be_removed(&oracle->nodes[n]);
    /* One of two may give up its log. No third one comes, so the other goes on alone. */
    if (replicas == 2 && (wiped > 0 || swarm->failing_disks))
        return oracle_voters_suffice(oracle, node, mask);
    if ((uint32_t)__builtin_popcount(mask) > (replicas - min_u64(wiped, (replicas - 1) / 2)) / 2)
        return true;
    /* After read errors, one may have given up a log that has no hole. */
    return swarm->faults[CL_READ_ERROR] && oracle_voters_suffice(oracle, node, mask);
}

static void on_leader(struct oracle *oracle, uint32_t node, const struct replica_state *now)
{
    /* What was committed in older terms; one that wins late knows nothing of newer ones. */
    uint64_t committed = oracle_commit_idx(oracle);
    while (committed > 0 && oracle->log[committed].commit_term >= now->term)
        committed--;
    oracle->nodes[node].lead_since_ns = oracle_now(oracle);
    oracle->totals.elections++;
    oracle->cross.election_ns = oracle_now(oracle);
    struct oracle_term *term = term_of(oracle, now->term);
    if (term->leader != 0 && term->leader != node + 1)
        inside_fail(oracle, "one leader", "term %lu is led by node %u and by node %u", now->term,
                    term->leader - 1, node);
    term->leader = node + 1;
    if (oracle->cluster->crippled)
        return;
    if (now->last_idx < committed ||
        (committed > 0 && now->last_term < oracle->log[committed].term))
        inside_fail(oracle, "completeness",
                    "node %u leads in term %lu with a log up to idx %lu "
                    "term %lu, idx %lu term %lu is committed",
                    node, now->term, now->last_idx, now->last_term, committed,
                    oracle->log[committed].term);
    uint32_t votes = 1u << node; /* a sole voter asks nobody */
    for (uint32_t n = 0; n < CL_NODES_MAX; n++)
        votes |= (uint32_t)(term->votes[n] % VOTES_PER_DISK == node + 1) << n;
    if (!is_quorum(oracle, node, votes))
        inside_fail(oracle, "one leader", "node %u leads in term %lu with the votes of nodes %#x",
                    node, now->term, votes);
}

/* --- the log --- */

static void check_log(struct oracle *oracle, uint32_t node, const struct replica_state *now)
{
    struct oracle_node *self = &oracle->nodes[node];
    if (now->last_idx < now->commit_idx || now->durable_idx > now->last_idx)
        inside_fail(oracle, "log", "node %u: last idx %lu, durable %lu, committed %lu", node,
                    now->last_idx, now->durable_idx, now->commit_idx);
    if (self->acked_term == now->term && now->last_idx < self->acked_idx)
        inside_fail(oracle, "cut",
                    "node %u, term %lu: its log ends at idx %lu now, it has "
                    "acknowledged %lu in this term",
                    node, now->term, now->last_idx, self->acked_idx);
    if (now->durable_idx > self->state.durable_idx) {
        durable_of(oracle, node);
        oracle->totals.durable_checks++;
        if (!may_say_durable(self, now->durable_idx))
            inside_fail(oracle, "durable",
                        "node %u says that idx %lu is durable, on its disk are "
                        "%lu",
                        node, now->durable_idx, self->durable.last_idx);
    }
}

static void on_commit(struct oracle *oracle, uint32_t node, const struct replica_state *now)
{
    const struct replica_state *before = &oracle->nodes[node].state;
    uint64_t idx = now->commit_idx, known = oracle_commit_idx(oracle);
    if (idx < before->commit_idx) {
        inside_fail(oracle, "committed", "node %u: its commit idx goes back from %lu to %lu", node,
                    before->commit_idx, idx);
        return;
    }
    bool alone = raft_is_alone(cluster_bucket(oracle->cluster, node)->raft);
    bool same_term = before->term == now->term && !alone;
    if (same_term && before->role == ROLE_FOLLOWER && now->role == ROLE_FOLLOWER &&
        idx > now->verified_idx)
        inside_fail(oracle, "verified",
                    "node %u, term %lu commits idx %lu, only %lu is proven "
                    "equal to its leader's",
                    node, now->term, idx, now->verified_idx);
    oracle->log = oracle_grow(oracle->log, &oracle->log_cap, idx, sizeof *oracle->log);
    if (idx >= oracle->log_len)
        oracle->log_len = idx + 1;
    oracle->nodes[node].commit_term = now->term;
    for (uint64_t i = before->commit_idx + 1; i <= idx && !oracle_failed(oracle); i++)
        check_entry(oracle, node, i);
    if (same_term && before->role == ROLE_LEADER && now->role == ROLE_LEADER &&
        oracle->log[idx].term != 0 && oracle->log[idx].term != now->term)
        inside_fail(oracle, "old term",
                    "node %u leads in term %lu and commits up to idx %lu of "
                    "term %lu",
                    node, now->term, idx, oracle->log[idx].term);
    check_marks(oracle, node, idx, now->damaged);
    if (idx > before->commit_idx)
        oracle_groups_step(oracle, node, idx);
    if (idx > before->commit_idx && has_transactions(oracle) && !now->damaged)
        oracle_holds_step(oracle, node, idx);
    if (idx > known)
        check_quorum(oracle, idx);
}

static void check_entry(struct oracle *oracle, uint32_t node, uint64_t idx)
{
    uint64_t term, chain;
    if (!bucket_chain_at(cluster_bucket(oracle->cluster, node), idx, &term, &chain))
        return;
    struct oracle_entry *entry = &oracle->log[idx];
    if (entry->term == 0 && entry->chain == 0) {
        entry->term = term;
        entry->chain = chain;
        entry->node = node;
        entry->commit_term = oracle->nodes[node].commit_term;
    } else if (entry->term != term || entry->chain != chain) {
        inside_fail(oracle, "committed",
                    "idx %lu is term %lu chain %lx at node %u, and term %lu "
                    "chain %lx at node %u",
                    idx, term, chain, node, entry->term, entry->chain, entry->node);
    }
}

/* Watermarks are a function of the committed idx. */
static void check_marks(struct oracle *oracle, uint32_t node, uint64_t idx, bool damaged)
{
    struct oracle_node *self = &oracle->nodes[node];
    const struct bucket *bucket = cluster_bucket(oracle->cluster, node);
    uint64_t hash = 0x9e3779b97f4a7c15ull;
    for (uint32_t i = 0; i < bucket->events.partitions.count; i++) {
        uint32_t p = bucket->config.bucket + i * bucket->config.bucket_count;
        uint64_t mark = bucket->events.partitions.list[i].watermark;
        if (mark < self->marks[p])
            inside_fail(oracle, "watermark",
                        "node %u: the watermark of p%u goes back from %lu to "
                        "%lu",
                        node, p, self->marks[p], mark);
        self->marks[p] = mark;
        hash = (hash ^ mark) * 0x9fb21c651e98df25ull;
        hash ^= hash >> 29;
        if (mark > oracle->partitions[p].committed)
            grow_partition(oracle, p, mark);
    }
    struct oracle_entry *entry = &oracle->log[idx];
    if (damaged)
        return; /* it can't tell what the hole holds */
    if (entry->marks == 0)
        entry->marks = hash;
    if (entry->marks != hash)
        inside_fail(oracle, "watermark",
                    "node %u, committed idx %lu: its watermarks are others "
                    "than those that node %u or a later one had there",
                    node, idx, entry->node);
}

static void grow_partition(struct oracle *oracle, uint32_t partition, uint64_t count)
{
    struct oracle_partition *p = &oracle->partitions[partition];
    p->committed = count;
    p->marks = oracle_grow(p->marks, &p->mark_cap, p->mark_count, sizeof *p->marks);
    p->marks[p->mark_count++] =
        (struct oracle_mark){oracle_now(oracle), count, oracle_commit_idx(oracle)};
}

/* An entry that is committed for the first time is on the disks of a quorum. */
static void check_quorum(struct oracle *oracle, uint64_t idx)
{
    const struct bucket_config *config = &oracle->cluster->swarm.config;
    const struct oracle_entry *entry = &oracle->log[idx];
    uint32_t holders = 0;
    if (entry->term == 0)
        return;
    for (uint32_t i = 0; i < config->replica_count; i++) {
        struct oracle_node *other = &oracle->nodes[config->replicas[i]];
        (void)durable_of(oracle, config->replicas[i]);
        if (other->blind || other->lost_idx >= idx ||
            durable_log_holds(&other->durable, idx, entry->chain))
            holders |= 1u << config->replicas[i];
    }
    if (!is_quorum(oracle, entry->node, holders))
        inside_fail(oracle, "quorum",
                    "idx %lu term %lu is committed (node %u), and durable on the nodes %#x", idx,
                    entry->term, entry->node, holders);
}

uint64_t oracle_committed_high(struct oracle *oracle, uint64_t idx)
{
    if (idx == 0 || idx >= oracle->log_len || oracle->log[idx].term == 0)
        return UINT64_MAX;
    const struct bucket_config *config = &oracle->cluster->swarm.config;
    for (uint32_t i = 0; i < config->replica_count; i++) {
        const struct durable_log *durable = durable_of(oracle, config->replicas[i]);
        const struct durable_point *point =
            durable != NULL ? durable_log_find(durable, idx, oracle->log[idx].chain) : NULL;
        if (point != NULL)
            return point->high;
    }
    return UINT64_MAX;
}

/* --- messages --- */

void oracle_log_message(struct oracle *oracle, uint32_t from, uint32_t to, const struct msg *msg)
{
    switch ((int)msg->tag) {
    case TAG_tick:
        check_term_said(oracle, from, msg->u.tick.term, "a tick");
        oracle_voters_tick(oracle, to, &msg->u.tick);
        break;
    case TAG_vote_req:
        if (!msg->u.vote_req.pre)
            on_vote(oracle, from, msg->u.vote_req.term, from);
        break;
    case TAG_vote_reply:
        if (msg->u.vote_reply.granted && !msg->u.vote_reply.pre)
            on_vote(oracle, from, msg->u.vote_reply.term, to);
        check_term_said(oracle, from, msg->u.vote_reply.own_term, "a vote's answer");
        break;
    case TAG_entries:
        check_term_said(oracle, from, msg->u.entries.term, "entries");
        oracle_voters_entries(oracle, from, to, &msg->u.entries);
        break;
    case TAG_entries_ack:
        check_term_said(oracle, from, msg->u.entries_ack.term, "an acknowledgement");
        if (msg->u.entries_ack.ok)
            on_ack(oracle, from, &msg->u.entries_ack);
        break;
    default:
        break;
    }
}

/* The node's durable log as it is now; NULL where there is none. */
static const struct durable_log *durable_of(struct oracle *oracle, uint32_t node)
{
    struct oracle_node *self = &oracle->nodes[node];
    struct node *process = &oracle->cluster->nodes[node].node;
    bool there = durable_log_read(&self->durable, process->disk, &process->config);
    if (self->blind && there && self->runs && !self->state.damaged &&
        self->durable.last_idx >= self->state.durable_idx && self->durable.term >= self->state.term)
        self->blind = false;
    return there ? &self->durable : NULL;
}

/* Nothing is said in a term that a crash could take back. */
static void check_term_said(struct oracle *oracle, uint32_t node, uint64_t term, const char *what)
{
    struct oracle_node *self = &oracle->nodes[node];
    if (term <= self->term_said)
        return;
    const struct durable_log *durable = durable_of(oracle, node);
    if (!self->blind && (durable == NULL || durable->term < term))
        inside_fail(oracle, "durable", "node %u sends %s in term %lu, on its disk is term %lu",
                    node, what, term, durable == NULL ? 0 : durable->term);
    self->term_said = term;
}

/* A vote leaves: its only one in this term. With a new disk the node is another voter. */
static void on_vote(struct oracle *oracle, uint32_t node, uint64_t term, uint32_t candidate)
{
    struct oracle_node *self = &oracle->nodes[node];
    uint32_t *vote = &term_of(oracle, term)->votes[node];
    uint32_t now = self->disks * VOTES_PER_DISK + candidate + 1;
    if (*vote / VOTES_PER_DISK == self->disks && *vote != 0 && *vote != now)
        inside_fail(oracle, "one vote", "node %u votes in term %lu for node %u and for node %u",
                    node, term, *vote % VOTES_PER_DISK - 1, candidate);
    *vote = now;
    const struct durable_log *durable = durable_of(oracle, node);
    oracle->totals.durable_checks++;
    bool is_there = durable != NULL &&
                    (durable->term > term ||
                     (durable->term == term && durable->voted_for == (uint64_t)candidate + 1));
    if (!self->blind && !is_there)
        inside_fail(oracle, "durable",
                    "node %u votes in term %lu for node %u; on its disk is term "
                    "%lu with vote %lu",
                    node, term, candidate, durable == NULL ? 0 : durable->term,
                    durable == NULL ? 0 : durable->voted_for);
    if (self->wiped_at_idx != 0 && self->state.last_idx < self->wiped_at_idx)
        inside_fail(oracle, "empty disk",
                    "node %u votes in term %lu with a log up to idx %lu, %lu "
                    "was committed when it lost its disk",
                    node, term, self->state.last_idx, self->wiped_at_idx);
}

static void on_ack(struct oracle *oracle, uint32_t node, const struct msg_entries_ack *ack)
{
    struct oracle_node *self = &oracle->nodes[node];
    const struct durable_log *durable = durable_of(oracle, node);
    oracle->totals.durable_checks++;
    bool is_there = durable != NULL && durable->last_idx >= ack->match_idx;
    if (!self->blind && !is_there)
        inside_fail(oracle, "durable",
                    "node %u acknowledges idx %lu in term %lu, on its disk are "
                    "%lu",
                    node, ack->match_idx, ack->term, durable == NULL ? 0 : durable->last_idx);
    if (self->acked_term != ack->term)
        self->acked_idx = 0;
    self->acked_term = ack->term;
    if (ack->match_idx > self->acked_idx)
        self->acked_idx = ack->match_idx;
    if (prng_chance(&oracle->prng, ACK_IMAGE_CHANCE))
        oracle_check_image(oracle, node, true);
}

/* --- at rest --- */

void oracle_log_at_rest(struct oracle *oracle)
{
    const struct cl_nodes *replicas = &oracle->cluster->wanted;
    uint32_t leaders = 0, first = replicas->list[0];
    const struct replica_state *a = &oracle->nodes[first].state;
    for (uint32_t i = 0; i < replicas->count; i++) {
        uint32_t node = replicas->list[i];
        const struct replica_state *b = &oracle->nodes[node].state;
        leaders += b->role == ROLE_LEADER;
        if (b->commit_idx != b->last_idx || b->commit_idx != a->commit_idx ||
            b->last_chain != a->last_chain || b->last_term != a->last_term)
            oracle_fail(oracle, "equal logs",
                        "at the end node %u has idx %lu chain %lx, committed "
                        "%lu; node %u idx %lu chain %lx, committed %lu",
                        first, a->last_idx, a->last_chain, a->commit_idx, node, b->last_idx,
                        b->last_chain, b->commit_idx);
        if (b->damaged || !b->voter)
            oracle_fail(oracle, "equal logs", "at the end node %u is %s", node,
                        b->damaged ? "damaged" : "no voter");
    }
    if (leaders != 1)
        oracle_fail(oracle, "one leader", "at the end %u replicas lead", leaders);
}
