/* Counts a bucket's votes as an election would, from what its replicas have told.
 *
 * The advice must be safe to follow, so a doubt counts in favour of the cluster: a replica that is
 * unreachable or starting may have a vote, and then the advice is to start it or to wait. */
#include "netd/cluster/outlook.h"

#define RESCUE                                                                                     \
    "rescue the store: stop all nodes, run `sierradb backup --offline` on each that has data, "    \
    "and `sierradb restore` all these backups together (\"Disasters\" in the manual)"

struct tally {
    bool is_first; /* there never was a leader, as far as is known here */
    uint32_t voters, needed, can_vote;
    uint32_t unreachable, starting;
    uint32_t handicapped;
};

static struct tally count_votes(const struct cluster_view *view, const struct view_bucket *bucket);
static bool has_begun(const struct cluster_view *view, const struct view_bucket *bucket);
static uint32_t count_named_voters(const struct cluster_view *view,
                                   const struct view_bucket *bucket);
static bool is_empty(const struct rec_report_replica *r);
static void explain_faults(const struct cluster_view *view, const struct view_bucket *bucket,
                           bool is_first, struct buf *out);
static const char *name_fault(const struct cluster_view *view, const struct rec_report_replica *r,
                              bool is_first);
static void advise(const struct cluster_view *view, const struct view_bucket *bucket,
                   const struct tally *tally, struct buf *out);
static const struct rec_report_replica *find_lost_partner(const struct cluster_view *view,
                                                          const struct view_bucket *bucket);
static bool has_candidate(const struct cluster_view *view, const struct view_bucket *bucket,
                          uint32_t needed);
static void advise_emptying(const struct rec_report_replica *r, struct buf *out);

uint32_t outlook_count_voters(const struct cluster_view *view, const struct view_bucket *bucket)
{
    uint32_t count = 0;
    for (uint32_t i = bucket->first; i < bucket->first + bucket->count; i++)
        count += view->replicas[i].voteless == 0;
    return count;
}

bool outlook_explain_election(const struct cluster_view *view, const struct view_bucket *bucket,
                              struct buf *out)
{
    const struct tally tally = count_votes(view, bucket);
    const bool has_quorum = tally.can_vote >= tally.needed;
    if (has_quorum && bucket->leader != VIEW_NONE)
        return false;
    const struct rec_report_replica *first = &view->replicas[bucket->first];
    if (bucket->count == 1 && first->alive && first->damaged) {
        buf_printf(out, ": the end of its log is lost; restore a backup");
        return true;
    }
    const bool awaits_repair =
        has_quorum && tally.handicapped > 0 && !has_candidate(view, bucket, tally.needed);
    if (awaits_repair)
        buf_printf(out, ": it " PROBLEM_NO_ELECTION " until a corrupt replica is repaired");
    else if (has_quorum)
        buf_printf(out, ": its replicas are electing a leader");
    else if (tally.is_first)
        buf_printf(out, " yet: its first leader needs all %u replicas", tally.needed);
    else
        buf_printf(out, ": %u of its %u replicas can vote, %u are needed", tally.can_vote,
                   bucket->count, tally.needed);
    explain_faults(view, bucket, tally.is_first, out);
    if (!has_quorum)
        advise(view, bucket, &tally, out);
    else if (awaits_repair && tally.unreachable > 0)
        buf_printf(out, "; start the unreachable nodes");
    else if (awaits_repair && tally.starting == 0)
        buf_printf(out, "; if that makes no progress, " RESCUE);
    return true;
}

/* A corrupt replica leads only if no intact one can. If the others are intact but behind, its log
 * has committed entries that they never had. Only the operator knows whether those were
 * acknowledged, so the log isn't quarantined automatically. */
void outlook_explain_repair(const struct cluster_view *view,
                            const struct rec_report_replica *corrupt, struct buf *out)
{
    const struct view_bucket *bucket = &view->buckets[corrupt->bucket];
    uint32_t voters_behind = 0;
    if (!corrupt->leads)
        return;
    for (uint32_t i = bucket->first; i < bucket->first + bucket->count; i++) {
        const struct rec_report_replica *r = &view->replicas[i];
        if (!r->alive || (!r->damaged && r->ready))
            return;
        /* Just after an election, no follower is in sync, or has the new term's first entry. */
        const bool is_behind = r->term == corrupt->term && r->last_idx + 1 < corrupt->last_idx;
        voters_behind += is_behind && !r->damaged && r->voteless == 0 && !is_empty(r);
    }
    buf_printf(out, ", but " PROBLEM_NO_REPAIR "; if that lasts, " RESCUE);
    if (voters_behind <= outlook_count_voters(view, bucket) / 2)
        return;
    buf_printf(out, "; or, to give up the events that only this node has, ");
    advise_emptying(corrupt, out);
}

static struct tally count_votes(const struct cluster_view *view, const struct view_bucket *bucket)
{
    const bool is_led = bucket->leader != VIEW_NONE;
    const uint32_t known_voters = outlook_count_voters(view, bucket);
    struct tally tally = {.is_first = view->roster == NULL && !has_begun(view, bucket),
                          .voters = known_voters};
    if (!is_led && !tally.is_first)
        tally.voters = (uint32_t)max_u64(known_voters, count_named_voters(view, bucket));
    /* A replica that was never heard passes for a voter, but after a restore it is none. */
    if (is_led && view->replicas[bucket->leader].voters != 0)
        tally.voters = (uint32_t)min_u64(known_voters, view->replicas[bucket->leader].voters);
    for (uint32_t i = bucket->first; i < bucket->first + bucket->count; i++) {
        const struct rec_report_replica *r = &view->replicas[i];
        const bool is_reachable = view->nodes[r->node].alive;
        /* A learner may not have heard of its promotion, and then votes all the same. */
        const bool is_voter =
            r->voteless == 0 || (tally.voters > known_voters && r->last_idx >= LOG_BEGUN_IDX);
        /* A leader repairs a replica, or gives it its vote back. */
        const bool is_barred = !is_led && r->handicap >= HANDICAP_NEW_DISK;
        tally.can_vote += r->alive && is_voter && !is_barred && (tally.is_first || !is_empty(r));
        tally.unreachable += !is_reachable;
        tally.starting += is_reachable && !r->alive;
        tally.handicapped += r->alive && r->handicap != HANDICAP_NONE;
    }
    tally.needed = tally.is_first ? tally.voters : tally.voters / 2 + 1;
    /* Reports of voters that change may be of different times. */
    if (view->roster != NULL && is_led && known_voters != bucket->wanted)
        tally.needed = 0;
    return tally;
}

/* Returns false if a replica has told of an empty log, and none of more than that. */
static bool has_begun(const struct cluster_view *view, const struct view_bucket *bucket)
{
    bool has_empty = false;
    for (uint32_t i = bucket->first; i < bucket->first + bucket->count; i++) {
        const struct rec_report_replica *r = &view->replicas[i];
        if (r->last_idx >= LOG_BEGUN_IDX || r->handicap == HANDICAP_LOST_END)
            return true;
        has_empty |= is_empty(r);
    }
    return !has_empty;
}

/* A voter that has lost its disk takes itself for a learner, but still counts for the quorum. The
 * longest log has the latest configuration. If even that one is lost, the placement stands in. */
static uint32_t count_named_voters(const struct cluster_view *view,
                                   const struct view_bucket *bucket)
{
    const struct rec_report_replica *longest = &view->replicas[bucket->first];
    for (uint32_t i = bucket->first; i < bucket->first + bucket->count; i++) {
        if (view->replicas[i].last_idx > longest->last_idx)
            longest = &view->replicas[i];
    }
    const bool is_lost = longest->voters == 0 && longest->handicap == HANDICAP_LOST_END;
    return is_lost ? bucket->wanted : (uint32_t)longest->voters;
}

/* Tells whether the replica has told of its log, and there is nothing in it. */
static bool is_empty(const struct rec_report_replica *r)
{
    return r->last_idx != 0 && r->last_idx < LOG_BEGUN_IDX;
}

/* Appends, for example, " (node 1: unreachable, node 2: lost its log)". */
static void explain_faults(const struct cluster_view *view, const struct view_bucket *bucket,
                           bool is_first, struct buf *out)
{
    uint32_t count = 0;
    for (uint32_t i = bucket->first; i < bucket->first + bucket->count; i++) {
        const struct rec_report_replica *r = &view->replicas[i];
        const char *fault = name_fault(view, r, is_first);
        if (fault != NULL)
            buf_printf(out, "%snode %lu: %s", count++ == 0 ? " (" : ", ", r->node, fault);
    }
    if (count > 0)
        buf_printf(out, ")");
}

static const char *name_fault(const struct cluster_view *view, const struct rec_report_replica *r,
                              bool is_first)
{
    const struct rec_report_node *node = &view->nodes[r->node];
    if (!node->alive)
        return node->refusal.len > 0 ? "refused" : "unreachable";
    if (r->rivalry == RIVAL_ANEW)
        return "bootstrapped it again";
    if (r->handicap == HANDICAP_LOST_END)
        return "lost the end of its log";
    if (r->voteless != 0 || r->handicap == HANDICAP_NEW_DISK)
        return "no vote";
    if (!r->alive)
        return r->known ? view_process_name(r->state) : "not seen yet";
    if (!is_first && is_empty(r))
        return "lost its log";
    return r->damaged ? "corrupt log" : NULL;
}

/* Appends what gives the bucket the votes that it lacks. A process that is starting needs no help.
 */
static void advise(const struct cluster_view *view, const struct view_bucket *bucket,
                   const struct tally *tally, struct buf *out)
{
    if (tally->can_vote + tally->unreachable + tally->starting >= tally->needed) {
        if (tally->unreachable > 0)
            buf_printf(out, "; %sstart the unreachable nodes",
                       tally->handicapped > 0 ? "it " PROBLEM_NO_ELECTION ": " : "");
        return;
    }
    const struct rec_report_replica *partner =
        tally->voters == 2 ? find_lost_partner(view, bucket) : NULL;
    if (partner != NULL && partner->handicap != HANDICAP_LOST_END &&
        partner->last_idx < LOG_BEGUN_IDX) {
        buf_printf(out, "; if appends don't resume, it " PROBLEM_NO_ELECTION ": " RESCUE);
        return;
    }
    buf_printf(out, "; it " PROBLEM_NO_ELECTION ": ");
    if (partner != NULL) {
        advise_emptying(partner, out);
        buf_printf(out, "; if appends don't resume, " RESCUE);
    } else {
        buf_printf(out, "put back the data of a node that lost it, or " RESCUE);
    }
}

/* One intact voter of two goes on alone once the other is empty (bucketd/core/raft/pair.c).
 * Returns that other one, or NULL if the bucket isn't such a pair. */
static const struct rec_report_replica *find_lost_partner(const struct cluster_view *view,
                                                          const struct view_bucket *bucket)
{
    const struct rec_report_replica *pair = &view->replicas[bucket->first];
    for (uint32_t i = 0; i < 2 && bucket->count == 2 && bucket->wanted == 2; i++) {
        const struct rec_report_replica *r = &pair[i], *other = &pair[1 - i];
        if (r->alive && other->alive && r->voteless == 0 && !r->damaged && !is_empty(r))
            return other;
    }
    return NULL;
}

/* Tells whether a replica without a handicap has a log as long as those of a quorum. */
static bool has_candidate(const struct cluster_view *view, const struct view_bucket *bucket,
                          uint32_t needed)
{
    const struct rec_report_replica *replicas = &view->replicas[bucket->first];
    uint64_t last_idx = 0;
    uint32_t votes = 0;
    for (uint32_t i = 0; i < bucket->count; i++) {
        if (replicas[i].alive && replicas[i].handicap == HANDICAP_NONE)
            last_idx = max_u64(last_idx, replicas[i].last_idx);
    }
    for (uint32_t i = 0; i < bucket->count; i++) {
        const struct rec_report_replica *r = &replicas[i];
        votes +=
            r->alive && r->handicap < HANDICAP_NEW_DISK && !is_empty(r) && r->last_idx <= last_idx;
    }
    return last_idx > 0 && votes >= needed;
}

static void advise_emptying(const struct rec_report_replica *r, struct buf *out)
{
    buf_printf(out,
               "stop node %lu, move buckets/%05lu out of its data directory, and start it again",
               r->node, r->bucket);
}
