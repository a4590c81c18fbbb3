/* Serves a parent's committed entries to the dividers of its children. A job reads them from the
 * files, one read at a time for each child.
 *
 * The read checks every CRC and the log's hash chain, and then leaves out the transactions of the
 * child's siblings, so each event crosses the network once. A reply that reaches the commit index
 * also describes the log there: its `step`, its highest position, and the child's number of events.
 * That is how the divider learns of a fence, and checks that it lacks nothing. Only a replica that
 * is in sync answers, so that a cut-off one holds up no attempt to switch. */
#include "bucketd/core/split/split.h"

#include <stdlib.h>

#include "bucketd/core/events/requests.h"
#include "common/partition_map.h"

/* A read goes through about so many bytes of the log. */
#define READ_BYTES (2U << 20)

static struct source_read *source_of(struct split *split, const struct msg_split_entries_req *req);
static struct msg_split_entries_reply describe(const struct events *events,
                                               const struct msg_split_entries_req *req);
static void read_work(struct job *job, struct disk *disk);
static void drop_siblings(struct source_read *source);
static void read_done(struct job *job);
static void answer(struct env *env, uint32_t link, struct msg_split_entries_reply reply);

_Static_assert(offsetof(struct source_read, read) == 0 && offsetof(struct history_read, job) == 0,
               "a job is its source_read");

void source_on_request(struct split *split, uint32_t link, const struct msg_split_entries_req *req)
{
    struct events *events = split->events;
    struct env *env = events->env;
    struct source_read *source = source_of(split, req);
    if (source == NULL) {
        request_fail(env, link, req->req_id, ERR_INVALID, "that isn't a child of bucket %u",
                     events->config->bucket);
        return;
    }
    /* The split's plan must have reached this node. Otherwise it could report an erasure as gone
     * while the child still has the content. */
    if (req->plan == 0 || req->plan != split->heard.plan) {
        request_fail(env, link, req->req_id, ERR_NOT_READY, "this node hasn't stored that plan");
        return;
    }
    if (raft_is_damaged(events->raft) || !raft_is_in_sync(events->raft, env->ops->now_ns(env))) {
        request_fail(env, link, req->req_id, raft_is_alone(events->raft) ? ERR_READ : ERR_NOT_READY,
                     "this replica is corrupt, or isn't in sync");
        return;
    }
    const struct msg_split_entries_reply reply = describe(events, req);
    const uint64_t to_idx = min_u64(reply.commit_idx, wal_durable_idx(events->wal));
    if (to_idx <= req->after_idx) {
        answer(env, link, reply);
    } else if (source->is_running) {
        request_fail(env, link, req->req_id, ERR_BUSY, "a read for that child is running");
    } else {
        /* The bulk of a copy gives way to clients. A child that has caught up mustn't wait. */
        const bool is_bulk =
            source->reply.last_idx < source->reply.commit_idx && !split_is_fenced(reply.step);
        source->read.job.kind = is_bulk ? JOB_MERGE : JOB_READ;
        source->is_running = true;
        source->link = link;
        source->child = (uint32_t)req->child;
        source->children = (uint32_t)req->children;
        source->reply = reply;
        source->read.job.work = read_work;
        source->read.job.done = read_done;
        source->read.config = events->config;
        source->read.durable = wal_durable(events->wal);
        source->read.from_idx = req->after_idx + 1;
        source->read.to_idx = to_idx;
        source->read.bytes = req->is_small ? BUDGET_STEP_BYTES : READ_BYTES;
        env_start_job(env, &source->read.job);
    }
}

void source_release(struct split *split)
{
    for (uint32_t i = 0; i < SPLIT_FACTOR_MAX; i++) {
        if (split->sources[i] != NULL)
            history_release(&split->sources[i]->read);
        free(split->sources[i]);
    }
}

/* Returns NULL if the request names no child of this bucket. */
static struct source_read *source_of(struct split *split, const struct msg_split_entries_req *req)
{
    const struct wal_config *config = split->events->config;
    if (req->children > (uint64_t)config->bucket_count * SPLIT_FACTOR_MAX ||
        req->child >= req->children || (req->children & (req->children - 1)) != 0 ||
        req->children <= config->bucket_count ||
        bucket_of((uint32_t)req->child, config->bucket_count) != config->bucket)
        return NULL;
    struct source_read **source = &split->sources[req->child / config->bucket_count];
    if (*source == NULL) {
        *source = calloc(1, sizeof **source);
        ASSERT(*source != NULL);
        (*source)->split = split;
        history_init(&(*source)->read, &split->events->scans.salt);
    }
    return *source;
}

/* Returns the reply without entries, with the log's state at its commit index. */
static struct msg_split_entries_reply describe(const struct events *events,
                                               const struct msg_split_entries_req *req)
{
    const struct wal_stamps stamps = wal_commit_stamps(events->wal);
    struct msg_split_entries_reply reply = {.req_id = req->req_id,
                                            .after_idx = req->after_idx,
                                            .last_idx = req->after_idx,
                                            .commit_idx = wal_commit_idx(events->wal),
                                            .step = stamps.step,
                                            .high = stamps.high};
    for (uint64_t p = req->child; p < events->config->partition_count; p += req->children)
        reply.events += commit_partition(&events->partitions, p)->watermark;
    return reply;
}

/* A compaction may have replaced the file in which the last read ended. So a read that fails is
 * repeated once without that place. */
static void read_work(struct job *job, struct disk *disk)
{
    struct source_read *source = (struct source_read *)job;
    history_work(job, disk);
    if (source->read.err != ERR_OK) {
        source->read.map.known = false;
        source->read.next_idx = 0;
        history_work(job, disk);
    }
    if (source->read.err == ERR_OK)
        drop_siblings(source);
}

static void drop_siblings(struct source_read *source)
{
    struct buf *entries = &source->read.entries;
    struct entry_head head;
    size_t kept = 0;
    for (size_t at = 0; at < entries->len; at += head.len) {
        memcpy(&head, entries->ptr + at, sizeof head);
        if (head.kind == ENTRY_TX && bucket_of(head.partition, source->children) != source->child)
            continue;
        memmove(entries->ptr + kept, entries->ptr + at, head.len);
        kept += head.len;
    }
    entries->len = kept;
}

static void read_done(struct job *job)
{
    struct source_read *source = (struct source_read *)job;
    struct split *split = source->split;
    struct history_read *read = &source->read;
    source->is_running = false;
    if (read->err == ERR_OK) {
        source->reply.last_idx = read->last_idx;
        source->reply.cpu_ns = job->cpu_ns;
        source->reply.entries = buf_span(&read->entries);
        answer(split->events->env, source->link, source->reply);
    } else {
        if (read->err == ERR_CORRUPT)
            split->on_damage(split->ctx, read->damaged_segment);
        request_fail(split->events->env, source->link, source->reply.req_id, ERR_READ,
                     "its log can't be read: %s", err_text(read->err));
    }
    buf_release(&read->entries);
}

static void answer(struct env *env, uint32_t link, struct msg_split_entries_reply reply)
{
    if (reply.last_idx != reply.commit_idx)
        reply.step = reply.high = reply.events = 0;
    struct buf *out = env_reply_to(env, link);
    if (out != NULL)
        msg_pack_split_entries_reply(out, &reply);
}
