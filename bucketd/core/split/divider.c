/* Copies a parent's log into a child. The divider asks netd for the parent's committed entries, one
 * request at a time, and appends its share of them in its own term.
 *
 * The log itself says how far the copy has come. Each run of copied entries stands between two
 * CHANGE_COPIED: the first opens it, and the second names the parent's last idx in it. A run is
 * appended in one turn, so it lies in one write batch, which recovery keeps or drops as a whole.
 * A new term thus finds a closed run, and goes on after it. Only corruption can leave a run open,
 * and then the copy fails, since the parent's entries can't be matched with it.
 *
 * All else that share_entry needs is derived from the log: its consumer groups and open prepares.
 *
 * At a fence in the parent's log, the divider compares the number of events, and appends a BOUND
 * entry at the parent's highest position, so that the child's next event comes above those of its
 * siblings. The step is *closed* once that is committed. */
#include "bucketd/core/split/split.h"

#include <stdlib.h>

#include "bucketd/core/split/share.h"
#include "common/partition_map.h"

/* CHANGE_COPIED has this value where a run opens. No log has so many entries. */
#define RUN_IS_OPEN     UINT64_MAX
#define RUN_MARKS_BOUND (2 * (WAL_GROUP_BOUND + 1 + VARINT_BYTES_MAX))
#define UNCOMMITTED_MAX 20000U
#define POLL_NS         (100 * NS_PER_MS)
#define POLL_FENCED_NS  (5 * NS_PER_MS)
#define RETRY_NS        (200 * NS_PER_MS)
#define REPLY_NS_MAX    (15000 * NS_PER_MS)
/* A parent that can't be read for about a minute isn't being repaired. */
#define FAILED_READS_MAX 300U

static void begin_term(struct split *split);
static void ask(struct split *split, uint64_t now_ns);
static enum err append_run(struct split *split);
static enum err append_entry(struct split *split, const struct wal_entry *entry, bool *is_open);
static void mark_run(struct events *events, uint64_t copied);
static enum err close_at_fence(struct split *split);
static bool keeps_to_budget(const struct split *split);
static uint64_t charge(struct split *split, uint64_t own_due_ns);
static uint64_t rest_ns(const struct split *split);
static struct wal_point last_of(void *ctx);
static enum err add_short(void *ctx, enum entry_kind kind, uint64_t term, struct span body);
static enum err add_transaction(void *ctx, struct span records, uint32_t emptied);

void divider_on_reply(struct split *split, const struct msg *msg)
{
    struct divider *divider = &split->divider;
    const struct msg_split_entries_reply *reply = &msg->u.split_entries_reply;
    const bool has_failed = msg->tag == TAG_fail_reply;
    if (divider->state != DIVIDER_ASKS ||
        divider->req_id != (has_failed ? msg->u.fail_reply.req_id : reply->req_id))
        return;
    if (has_failed || reply->after_idx != divider->copied_idx ||
        reply->last_idx < reply->after_idx) {
        struct env *env = split->events->env;
        divider->failed_reads += has_failed && msg->u.fail_reply.error == ERR_READ;
        if (divider->failed_reads >= FAILED_READS_MAX)
            split->failure = "its parent's log is corrupt; see sierradb verify";
        divider->state = DIVIDER_RESTS;
        divider->due_ns = env->ops->now_ns(env) + RETRY_NS;
        return;
    }
    divider->bytes.len = 0;
    buf_append_span(&divider->bytes, reply->entries);
    divider->reply = *reply;
    divider->reply.entries = buf_span(&divider->bytes);
    divider->failed_reads = 0;
    divider->state = DIVIDER_APPENDS;
}

uint64_t divider_turn(struct split *split, uint64_t now_ns)
{
    struct events *events = split->events;
    struct divider *divider = &split->divider;
    if (raft_is_alone(events->raft) && !raft_begin_alone(events->raft))
        return now_ns + RETRY_NS;
    /* Once the term's first entry is committed, the derived state covers the whole log. */
    if (split->failure != NULL || !raft_is_settled(events->raft))
        return UINT64_MAX;
    if (divider->term != wal_term(events->wal))
        begin_term(split);
    if (split->failure == NULL && divider->state == DIVIDER_APPENDS) {
        enum err err = append_run(split);
        if (err == ERR_OK)
            err = close_at_fence(split);
        if (err == ERR_MAXSIZE)
            split->failure = "an entry doesn't fit into a segment; raise segment.size_bytes";
        else if (err == ERR_CORRUPT || err == ERR_INVALID)
            split->failure = "an entry of its parent doesn't fit those before it";
        if (err != ERR_OK)
            return now_ns + RETRY_NS; /* A flush or a commit usually brings a turn sooner. */
        if (divider->reply.last_idx >= divider->reply.commit_idx)
            divider->caught_up_ns = now_ns;
        divider->state = DIVIDER_RESTS;
        divider->due_ns = charge(split, now_ns + rest_ns(split));
    }
    if (split->failure == NULL && now_ns >= divider->due_ns)
        ask(split, now_ns);
    return split->failure == NULL ? divider->due_ns : UINT64_MAX;
}

uint64_t divider_closed_step(const struct split *split)
{
    const struct divider *divider = &split->divider;
    return wal_commit_idx(split->events->wal) >= divider->closing_idx ? divider->closing_step : 0;
}

void divider_release(struct divider *divider)
{
    if (divider->share != NULL)
        share_release(divider->share);
    free(divider->share);
    buf_release(&divider->bytes);
}

static void begin_term(struct split *split)
{
    struct events *events = split->events;
    struct divider *divider = &split->divider;
    const struct groups *groups = &split->ledger->committed;
    struct share *share = calloc(1, sizeof *share);
    ASSERT(share != NULL);
    divider_release(divider);
    *divider = (struct divider){.term = wal_term(events->wal),
                                .share = share,
                                .req_id = divider->req_id,
                                .used_ns = env_cpu_ns(events->env),
                                .copied_idx = groups->records.copied};
    share->config = events->config;
    share->log = (struct share_log){events, last_of, add_short, add_transaction};
    for (size_t i = 0; i < groups_count(groups); i++)
        share->has_group[groups_at(groups, i)->number] = true;
    for (const struct hold *hold = NULL;
         (hold = holds_next(events->holds, HOLDS_NEWEST, hold)) != NULL;)
        buf_append(&share->open, &hold->prepare.transaction_id, sizeof(struct uuid));
    if (groups->records.copied == RUN_IS_OPEN || split->ledger->lost || events->holds->lost)
        split->failure = "its log is corrupt";
}

/* netd serves a replica only once that has told its plan (stage.c). */
static void ask(struct split *split, uint64_t now_ns)
{
    struct divider *divider = &split->divider;
    const struct wal_config *config = split->events->config;
    struct buf *out = split->has_told ? env_reply_to(split->events->env, split->netd_link) : NULL;
    divider->state = out != NULL ? DIVIDER_ASKS : DIVIDER_RESTS;
    divider->due_ns = now_ns + (out != NULL ? REPLY_NS_MAX : RETRY_NS);
    divider->asked_ns = now_ns;
    /* A staged replica hears of the node's appends only after its first step. */
    const struct budget *budget = &split->events->env->core.budget;
    const bool is_small =
        keeps_to_budget(split) &&
        (divider->chase.end_idx == 0 || chase_takes_small_steps(&divider->chase, budget));
    if (out != NULL)
        msg_pack_split_entries_req(out,
                                   &(struct msg_split_entries_req){.req_id = ++divider->req_id,
                                                                   .plan = split->staged_plan,
                                                                   .child = config->bucket,
                                                                   .children = config->bucket_count,
                                                                   .after_idx = divider->copied_idx,
                                                                   .is_small = is_small});
}

/* Appends as many of the reply's entries as the log takes now. ERR_OK: none is left. */
static enum err append_run(struct split *split)
{
    struct divider *divider = &split->divider;
    struct span *rest = &divider->reply.entries;
    bool is_open = false;
    enum err err = ERR_OK;
    while (err == ERR_OK && rest->len > 0) {
        struct entry_head head;
        if (wal_peek_entry(*rest, &head) != ERR_OK || head.idx <= divider->copied_idx ||
            head.idx > divider->reply.last_idx)
            return ERR_CORRUPT;
        const struct wal_entry entry = {
            .head = &head, .bytes = span_of(rest->ptr + sizeof head, head.len - sizeof head)};
        err = entry_traits(head.kind).of_raft ? ERR_OK : append_entry(split, &entry, &is_open);
        if (err == ERR_OK) {
            divider->copied_idx = head.idx;
            *rest = span_of(rest->ptr + head.len, rest->len - head.len);
        }
    }
    if (err == ERR_OK)
        divider->copied_idx = divider->reply.last_idx;
    /* A malformed or inconsistent entry leaves the run open, so that later terms fail the copy
     * too. */
    if (is_open && err != ERR_CORRUPT && err != ERR_INVALID)
        mark_run(split->events, divider->copied_idx);
    return err;
}

/* The room for each entry includes that for the run's marks, so the run can always be closed. */
static enum err append_entry(struct split *split, const struct wal_entry *entry, bool *is_open)
{
    struct events *events = split->events;
    struct wal *wal = events->wal;
    if (events->segments->sealing > SEALING_MAX ||
        wal_last_idx(wal) - wal_commit_idx(wal) > UNCOMMITTED_MAX)
        return ERR_AGAIN;
    const enum err err = wal_fits(wal, share_bound(entry) + RUN_MARKS_BOUND, ROOM_WAIT);
    if (err != ERR_OK)
        return err;
    if (!*is_open)
        mark_run(events, RUN_IS_OPEN);
    *is_open = true;
    return share_entry(split->divider.share, entry, wal_term(wal));
}

static void mark_run(struct events *events, uint64_t copied)
{
    struct changes changes = {0};
    changes_add(&changes, &(struct change){.kind = CHANGE_COPIED, .copied = copied});
    (void)add_short(events, ENTRY_GROUP, wal_term(events->wal), buf_span(&changes.bytes));
    buf_release(&changes.bytes);
}

/* The parent's own bound is enough: a reader passes a position only when every bucket has promised
 * to store nothing up to it. The bound of a round that fails stays in the log, where it is
 * harmless. */
static enum err close_at_fence(struct split *split)
{
    struct divider *divider = &split->divider;
    const struct msg_split_entries_reply *reply = &divider->reply;
    const struct wal_config *config = split->events->config;
    struct wal *wal = split->events->wal;
    if (!split_is_fenced(reply->step) || reply->step == divider->closing_step)
        return ERR_OK;
    uint64_t events = 0;
    const uint32_t slots =
        slot_count(config->bucket, config->bucket_count, config->partition_count);
    for (uint32_t slot = 0; slot < slots; slot++)
        events += wal_next_seq(wal, partition_at(config->bucket, slot, config->bucket_count));
    if (events != reply->events || reply->high > POSITION_MAX)
        return ERR_INVALID;
    if (reply->high > max_u64(wal_high(wal), POSITION_OLD_END - 1)) {
        const enum err err = wal_fits(wal, WAL_BOUND_BYTES_MAX, ROOM_WAIT);
        if (err != ERR_OK)
            return err;
        (void)wal_append_bound(wal, reply->high);
    }
    divider->closing_step = reply->step;
    divider->closing_idx = wal_last_idx(wal);
    return ERR_OK;
}

/* Clients wait during a fence, and an operator who lifts the rate limit wants full speed. */
static bool keeps_to_budget(const struct split *split)
{
    return !split_is_fenced(split->heard.step) && split->heard.bytes_per_s != 0;
}

/* A staged replica's thread does nothing but this copy, so all its time counts. */
static uint64_t charge(struct split *split, uint64_t own_due_ns)
{
    struct env *env = split->events->env;
    struct divider *divider = &split->divider;
    const struct msg_split_entries_reply *reply = &divider->reply;
    const uint64_t before_ns = divider->used_ns;
    chase_on_step(&divider->chase, reply->last_idx - reply->after_idx, reply->commit_idx);
    divider->used_ns = env_cpu_ns(env);
    if (!keeps_to_budget(split) || reply->last_idx >= reply->commit_idx)
        return own_due_ns;
    const struct budget_step step = {.kind = BACKGROUND_SPLIT,
                                     .began_ns = divider->asked_ns,
                                     .cpu_ns = divider->used_ns - before_ns + reply->cpu_ns,
                                     .own_due_ns = own_due_ns,
                                     .behind = divider->chase.behind};
    return budget_charge(&env->core.budget, step);
}

/* The rate limit covers what the divider sends to the other replicas, or else what it writes. */
static uint64_t rest_ns(const struct split *split)
{
    const struct divider *divider = &split->divider;
    const uint64_t copies = max_u64(split->events->config->replica_count - 1, 1);
    if (split_is_fenced(split->heard.step) && divider->closing_step != split->heard.step)
        return divider->reply.last_idx < divider->reply.commit_idx ? 0 : POLL_FENCED_NS;
    if (divider->reply.last_idx >= divider->reply.commit_idx)
        return POLL_NS;
    return split->heard.bytes_per_s == 0
               ? 0
               : divider->bytes.len * copies * 1000 * NS_PER_MS / split->heard.bytes_per_s;
}

/* --- the child's log, for share.c --- */

static struct wal_point last_of(void *ctx)
{
    const struct wal *wal = ((struct events *)ctx)->wal;
    return (struct wal_point){wal_last_idx(wal), wal_last_term(wal), wal_last_chain(wal)};
}

static enum err add_short(void *ctx, enum entry_kind kind, uint64_t term, struct span body)
{
    struct events *events = ctx;
    ASSERT(term == wal_term(events->wal));
    (void)wal_append_short(events->wal, kind, body);
    derived_on_written(events->derived);
    return ERR_OK;
}

/* Like a learner's, the segment's footer doesn't count the events that came emptied. */
static enum err add_transaction(void *ctx, struct span records, uint32_t emptied)
{
    struct events *events = ctx;
    (void)emptied;
    const enum err err = wal_append_records(events->wal, records);
    if (err == ERR_OK)
        derived_on_written(events->derived);
    return err;
}
