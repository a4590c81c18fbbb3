/* Judges how far a staged replica is, and tells each change to netd.
 *
 * The stages are COPYING, NEAR (in sync, and moments behind the parent), READY (it would also
 * restart quickly, and its merges have caught up) and FAILED.
 *
 * Reads are slow until merges have covered the copied segments with sorted runs and lookup tables,
 * so READY waits for that, from when netd says with `is_near` that the copy is complete everywhere.
 * The wait always ends, because slow reads are better than a split without end:
 * - Segments that follow the copy count only if merges are far behind, and are catching up.
 * - Compaction pauses merges, and may drop their files again and again. So the wait ends when it
 *   has begun PASSES_MAX passes, between which merges have had their turn.
 *
 * After the switch, recovery reads the newest segment of each child while clients wait. So once
 * those merges are done, the replica begins a new segment whenever its own exceeds LEAVE_BYTES. */
#include "bucketd/core/split/split.h"

#define LEAVE_BYTES     (8U << 20)
#define READY_BYTES_MAX (2 * LEAVE_BYTES)
/* A divider is near its parent if it has had all committed entries so recently. */
#define NEAR_NS_MAX (2000 * NS_PER_MS)
#define LOOK_NS     (500 * NS_PER_MS)
#define PASSES_MAX  2U

static void await_merges(struct split *split, struct stage_merges merges);
static bool is_divider(const struct split *split);
static enum split_stage judge(struct split *split, uint64_t now_ns, struct stage_merges merges);
static uint64_t permille(const struct split *split);
static void tell(struct split *split, const struct msg_split_progress *progress);

uint64_t stage_turn(struct split *split, uint64_t now_ns, struct stage_merges merges)
{
    struct events *events = split->events;
    const struct lsn end = wal_durable(events->wal);
    if (!split->has_merged && (split->heard.is_near || split->awaited_end > 0))
        await_merges(split, merges);
    if (split->heard.is_near && split->has_merged && !split_is_fenced(split->heard.step) &&
        end.offset > LEAVE_BYTES && end.segment == wal_segment(events->wal))
        (void)wal_leave(events->wal);
    if (events->segments->sealing <= SEALING_MAX)
        wal_go_on_leaving(events->wal);
    const enum split_stage stage = judge(split, now_ns, merges);
    tell(split, &(struct msg_split_progress){
                    .plan = split->staged_plan,
                    .stage = stage,
                    .permille = permille(split),
                    .closed_step = stage != STAGE_FAILED ? divider_closed_step(split) : 0,
                    .failure = span_str(split->failure != NULL ? split->failure : "")});
    return now_ns + LOOK_NS;
}

/* The newest segment isn't sealed, so no merge covers it. */
static void await_merges(struct split *split, struct stage_merges merges)
{
    const struct events *events = split->events;
    const uint64_t end = wal_segment(events->wal) + 1;
    const uint64_t pass = events->deletions->waiting.pass;
    if (split->awaited_end == 0) {
        split->awaited_end = split->awaited_count = end;
        split->first_pass = pass;
    }
    if (pass - split->first_pass >= PASSES_MAX) {
        split->has_merged = true;
    } else if (events->segments->sealing == 0 && merges.covered >= split->awaited_end - 1) {
        const uint64_t added = end - min_u64(end, split->awaited_end);
        split->has_merged = !merges.are_behind || added >= split->awaited_count;
        split->awaited_end = end;
        split->awaited_count = added;
    }
}

static bool is_divider(const struct split *split)
{
    const struct wal_config *config = split->events->config;
    return config->replicas[0] == config->node;
}

/* A follower with a corrupt or lost log is repaired as usual. The divider's log can't be: it alone
 * may lead, and it can't be elected with fewer entries than another replica has. */
static enum split_stage judge(struct split *split, uint64_t now_ns, struct stage_merges merges)
{
    const struct events *events = split->events;
    const struct divider *divider = &split->divider;
    if (split->failure == NULL && is_divider(split) &&
        (raft_is_damaged(events->raft) || raft_is_outdated(events->raft, now_ns)))
        split->failure = "its log is corrupt or lost";
    if (split->failure != NULL)
        return STAGE_FAILED;
    const bool has_all_voters = wal_voters(events->wal)->count == events->config->replica_count;
    const bool has_caught_up =
        divider->caught_up_ns != 0 && now_ns - divider->caught_up_ns < NEAR_NS_MAX;
    if (!has_all_voters || !raft_is_in_sync(events->raft, now_ns) ||
        (is_divider(split) && !has_caught_up))
        return STAGE_COPYING;
    const bool restarts_quickly =
        wal_durable(events->wal).offset <= READY_BYTES_MAX && events->segments->sealing == 0;
    const bool reads_quickly = split->has_merged || merges.covered == UINT64_MAX;
    return restarts_quickly && reads_quickly ? STAGE_READY : STAGE_NEAR;
}

static uint64_t permille(const struct split *split)
{
    const struct divider *divider = &split->divider;
    if (!is_divider(split) || divider->caught_up_ns != 0)
        return 1000;
    if (divider->reply.commit_idx == 0)
        return 0;
    return min_u64(1000 * divider->copied_idx / divider->reply.commit_idx, 999);
}

static void tell(struct split *split, const struct msg_split_progress *progress)
{
    const struct msg_split_progress *told = &split->told;
    if (split->has_told && progress->stage == told->stage && progress->permille == told->permille &&
        progress->closed_step == told->closed_step)
        return;
    struct buf *out =
        split->netd_link != 0 ? env_reply_to(split->events->env, split->netd_link) : NULL;
    if (out == NULL)
        return;
    msg_pack_split_progress(out, progress);
    split->told = *progress;
    split->has_told = true;
}
