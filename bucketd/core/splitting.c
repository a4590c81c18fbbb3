/* Connects a bucket with split/.
 *
 * A staged replica (config.staged_plan) belongs to a new bucket: it copies the old one's entries if
 * it leads, and reports its progress. Any other replica follows the split's step. A replica of
 * SPLIT_BUCKET, whose log decides the step, reports it to netd instead. */
#include "bucketd/core/bucket_internal.h"

static struct stage_merges merges_of(const struct bucket *bucket);
static void on_unfenced(void *ctx);

void splitting_init(struct bucket *bucket)
{
    bucket->split = (struct split){.events = &bucket->events,
                                   .ledger = &bucket->ledger,
                                   .ctx = bucket,
                                   .on_damage = repair_on_damage,
                                   .on_unfenced = on_unfenced,
                                   .staged_plan = bucket->config.staged_plan};
}

void splitting_release(struct bucket *bucket)
{
    source_release(&bucket->split);
    divider_release(&bucket->split.divider);
}

/* A new netd knows nothing of what the last one was told or asked. */
void splitting_on_link_up(struct bucket *bucket, uint32_t link)
{
    struct split *split = &bucket->split;
    split->netd_link = link;
    split->has_told = false;
    split->divider.due_ns = 0;
    bucket->ledger.committed.records.plan_is_new = true;
}

void splitting_on_message(struct bucket *bucket, uint32_t link, const struct msg *msg)
{
    struct split *split = &bucket->split;
    if (msg->tag == TAG_split_step) {
        /* Clients wait during a fence, so a new step ends the pause between two requests. */
        if (msg->u.split_step.step != split->heard.step && split->divider.state == DIVIDER_RESTS)
            split->divider.due_ns = 0;
        split->heard = msg->u.split_step;
    } else if (msg->tag == TAG_split_req) {
        steps_on_request(split, link, &msg->u.split_req);
    } else if (msg->tag == TAG_split_entries_req) {
        source_on_request(split, link, &msg->u.split_entries_req);
    } else {
        divider_on_reply(split, msg);
    }
}

uint64_t splitting_write(struct bucket *bucket, uint64_t now)
{
    if (bucket->config.staged_plan != 0)
        return divider_turn(&bucket->split, now);
    steps_follow(&bucket->split);
    return UINT64_MAX;
}

uint64_t splitting_report(struct bucket *bucket, uint64_t now)
{
    if (bucket->config.staged_plan != 0)
        return stage_turn(&bucket->split, now, merges_of(bucket));
    if (bucket->config.bucket == SPLIT_BUCKET)
        steps_tell(&bucket->split);
    return UINT64_MAX;
}

static struct stage_merges merges_of(const struct bucket *bucket)
{
    uint64_t covered = UINT64_MAX;
    if (run_jobs_are_merging(&bucket->run_jobs))
        covered = runs_end(&bucket->runs);
    if (table_jobs_are_merging(&bucket->id_jobs))
        covered = min_u64(covered, bucket->ids.covered);
    if (bucket->has_tags && table_jobs_are_merging(&bucket->term_jobs))
        covered = min_u64(covered, bucket->terms.covered);
    return (struct stage_merges){covered, bucket_merge_lag(bucket) != MERGE_LAG_NONE};
}

static void on_unfenced(void *ctx)
{
    struct bucket *bucket = ctx;
    append_retry_waiting(&bucket->appends);
}
