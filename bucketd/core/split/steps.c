/* Writes the plans and the steps of a split into the log of an old bucket (a parent).
 *
 * Only the leader of SPLIT_BUCKET decides, at the request of netd's coordinator. It checks each
 * change against the end of its log, uncommitted entries included. So a cancel lies at an even
 * step, a fence after an open plan, and a switch directly after the fence for which the coordinator
 * has heard that all new buckets are complete. Nobody else learns of a change before it is
 * committed. The leaders of the other buckets then copy the step from netd into their logs.
 *
 * A plan belongs to the parents' generation (common/generation.h), and the children's generation is
 * its identity. The plan is one of the bucket's own records (groups/records.h). A request is
 * answered when its entry is committed. */
#include "bucketd/core/split/split.h"

#include <inttypes.h>

#include "bucketd/core/events/requests.h"
#include "common/generation.h"
#include "proto/lineage.h"

static enum err decide(struct split *split, const struct msg_split_req *req, const char **ret_why);
static enum err begin_plan(struct split *split, struct span lineage, struct msg_split_plan plan,
                           uint32_t random);
static enum err write_plan(struct split *split, const struct msg_split_plan *plan,
                           struct span histories);
static enum err write_step(struct split *split, uint32_t step);

void steps_on_request(struct split *split, uint32_t link, const struct msg_split_req *req)
{
    struct events *events = split->events;
    if (!raft_leads(events->raft)) {
        gate_fail_not_leader(&events->gate, link, req->req_id);
        return;
    }
    const char *why = "its log has no room now";
    const enum err err = decide(split, req, &why);
    if (err != ERR_OK) {
        request_fail(events->env, link, req->req_id, err == ERR_AGAIN ? ERR_BUSY : err,
                     "bucket %u: %s", events->config->bucket, why);
        return;
    }
    struct buf *out = answers_begin(&events->answers, link, req->req_id, false);
    if (out == NULL)
        return;
    msg_pack_number_reply(out, &(struct msg_number_reply){.req_id = req->req_id});
    answers_end(&events->answers);
}

/* A request may be repeated. If the log already has its change, or has gone past it, nothing is
 * written. ERR_AGAIN means that the request may succeed later. */
static enum err decide(struct split *split, const struct msg_split_req *req, const char **ret_why)
{
    struct events *events = split->events;
    const uint32_t step = wal_step(events->wal);
    const struct groups *groups =
        ledger_newest(split->ledger, events->env->ops->now_ns(events->env));
    struct msg_split_plan wanted, last;
    if (events->config->bucket != SPLIT_BUCKET || !split_plan_read(req->plan, &wanted) ||
        wanted.parents != events->config->bucket_count || req->change > SPLIT_SWITCH) {
        *ret_why = "the plan is malformed";
        return ERR_INVALID;
    }
    /* Writes must resume even where the plan is lost with the consumer groups. */
    if (req->change == SPLIT_RESUME)
        return req->step == step && split_is_fenced(step) && step != SPLIT_STEP_SWITCHED
                   ? write_step(split, step + 1)
                   : ERR_OK;
    if (groups == NULL) {
        *ret_why = "a part of its log is corrupt; see sierradb verify";
        return ERR_READ;
    }
    const bool has_plan = split_plan_read(buf_span(&groups->records.plan), &last) &&
                          last.generation == wanted.generation;
    const bool is_same = has_plan && last.next_generation == wanted.next_generation;
    const bool is_open = has_plan && last.phase == SPLIT_OPEN;
    if (req->change == SPLIT_PLAN && !is_same && is_open) {
        *ret_why = "another plan is unfinished; see sierradb cluster status";
        return ERR_INVALID;
    }
    /* netd numbers a plan after the newest one that it knows. A late copy of a request must not
     * reopen a cancelled plan once its successor has been cancelled, too. */
    if (req->change == SPLIT_PLAN && !is_same && has_plan && wanted.number < last.number) {
        *ret_why = "a later plan has replaced this one; repeat the command";
        return ERR_INVALID;
    }
    if (req->change == SPLIT_PLAN && !is_same) {
        wanted.number = max_u64(wanted.number, has_plan ? last.number + 1 : 1);
        return begin_plan(split, buf_span(&groups->records.lineage), wanted, (uint32_t)req->random);
    }
    if (req->change == SPLIT_PLAN || !is_same || !is_open)
        return ERR_OK;
    if (req->change == SPLIT_CANCEL && step == SPLIT_STEP_SWITCHED) {
        *ret_why = "the switch has happened, and can't be undone";
        return ERR_INVALID;
    }
    if (req->change == SPLIT_CANCEL) {
        last.phase = SPLIT_CANCELLED;
        last.reason = wanted.reason;
        return write_plan(split, &last, (struct span){0});
    }
    /* A fence needs an even step and a switch an odd one, and both the step that netd has seen. */
    if (req->step != step || step == SPLIT_STEP_SWITCHED ||
        split_is_fenced(step) == (req->change == SPLIT_FENCE))
        return ERR_OK;
    return write_step(split, req->change == SPLIT_SWITCH ? SPLIT_STEP_SWITCHED : step + 1);
}

/* A restore trusts readers' checkpoints only if its backup's generation is among the store's
 * histories (proto/lineage.c). So the children's generation gets a history that shares every
 * position. A store that has never recorded one first gets its initial history, whose id comes from
 * the cluster's id or from its log's bootstrap id (`birth`). A split is no restore, so `restored`
 * is carried over. */
static enum err begin_plan(struct split *split, struct span lineage, struct msg_split_plan plan,
                           uint32_t random)
{
    const struct events *events = split->events;
    const uint64_t birth = raft_is_alone(events->raft) ? 0 : raft_birth(events->raft);
    const uint64_t first_id = lineage_first_id(&events->config->cluster_id, birth, random);
    struct buf histories = {0};
    if (lineage.len == 0 && first_id != 0 && plan.generation == GENERATION_INITIAL)
        rec_pack_history(&histories, &(struct rec_history){.id = first_id});
    rec_pack_history(&histories, &(struct rec_history){.id = plan.next_generation,
                                                       .shared = POSITION_MAX,
                                                       .restored = lineage_restored(lineage)});
    plan.phase = SPLIT_OPEN;
    const enum err err = write_plan(split, &plan, buf_span(&histories));
    buf_release(&histories);
    return err;
}

/* A fenced log takes no plan, because events_may_write is false then. */
static enum err write_plan(struct split *split, const struct msg_split_plan *plan,
                           struct span histories)
{
    struct events *events = split->events;
    struct buf packed = {0};
    struct changes changes = {0};
    msg_pack_split_plan(&packed, plan);
    changes_add(&changes, &(struct change){.kind = CHANGE_PLAN, .plan = buf_span(&packed)});
    if (histories.len > 0)
        changes_add(&changes, &(struct change){.kind = CHANGE_LINEAGE, .histories = histories});
    const struct span bytes = buf_span(&changes.bytes);
    const enum err err = events_may_write(events)
                             ? events_find_room(events, WAL_GROUP_BOUND + bytes.len)
                             : ERR_AGAIN;
    if (err == ERR_OK) {
        ledger_on_decided(split->ledger, bytes, events->env->ops->now_ns(events->env));
        (void)wal_append_group(events->wal, bytes);
        derived_on_written(events->derived);
    }
    buf_release(&changes.bytes);
    buf_release(&packed);
    return err;
}

/* A missed even step needs no entry, since it changes nothing. */
void steps_follow(struct split *split)
{
    const struct events *events = split->events;
    const uint32_t step = wal_step(events->wal);
    const uint64_t wanted = split->heard.step;
    if (events->config->bucket != SPLIT_BUCKET && wanted > step && wanted <= SPLIT_STEP_SWITCHED &&
        (split_is_fenced(wanted) || split_is_fenced(step)))
        (void)write_step(split, (uint32_t)wanted); /* Whatever makes room brings a turn. */
}

static enum err write_step(struct split *split, uint32_t step)
{
    struct events *events = split->events;
    if (!raft_leads(events->raft) || !raft_may_append(events->raft) ||
        (raft_is_alone(events->raft) && !raft_begin_alone(events->raft)))
        return ERR_AGAIN;
    const enum err err = wal_fits(events->wal, WAL_GROUP_BOUND + sizeof step, ROOM_MUST);
    if (err != ERR_OK)
        return err;
    (void)wal_append_short(events->wal, ENTRY_STEP, span_of(&step, sizeof step));
    log_debug(events->env->log, "split.step", "step=%" PRIu32, step);
    if (!split_is_fenced(step))
        split->on_unfenced(split->ctx);
    return ERR_OK;
}

/* A learner passes through the plans and steps of earlier generations. The step therefore names its
 * plan's generation, and netd ignores any but its own. */
void steps_tell(struct split *split)
{
    const struct events *events = split->events;
    struct bucket_records *committed = &split->ledger->committed.records;
    const uint32_t step = wal_commit_stamps(events->wal).step;
    if (step == split->told_step && !committed->plan_is_new)
        return;
    struct buf *out = split->netd_link != 0 ? env_reply_to(events->env, split->netd_link) : NULL;
    struct msg_split_plan plan;
    if (out == NULL || split->ledger->lost || raft_is_damaged(events->raft) ||
        !split_plan_read(buf_span(&committed->plan), &plan))
        return;
    if (step == SPLIT_STEP_SWITCHED)
        plan.phase = SPLIT_SWITCHED;
    msg_pack_split_plan(out, &plan);
    msg_pack_split_step(out, &(struct msg_split_step){.generation = plan.generation, .step = step});
    split->told_step = step;
    committed->plan_is_new = false;
}
