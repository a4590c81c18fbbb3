/* The entry points through which a bucket gets messages, each of which is passed to the module that
 * handles it.
 *
 * Reads first go to the gate (events/gate.h), which then calls dispatch_read.
 *
 * Messages of other replicas are dropped if this replica is being removed, or if Raft doesn't admit
 * their sender. Repair and the eviction of retention settings read Raft's heartbeats too. */
#include "bucketd/core/bucket_internal.h"

static void follow(struct bucket *bucket, uint32_t link, const struct msg_follow_req *req);
static void unfollow(struct bucket *bucket, uint32_t link, uint64_t partition);

void bucket_on_message(struct bucket *bucket, uint32_t link, const struct msg *msg)
{
    /* A stopping bucket doesn't answer: its clients send these requests again after its next start.
     */
    if (bucket->stopping)
        return;
    switch ((int)msg->tag) {
    case TAG_append_req:
        budget_note_appends(&bucket->env->core.budget);
        append_on_request(&bucket->appends, link, msg);
        break;
    case TAG_close_req:
        append_on_close(&bucket->appends, link, msg);
        break;
    case TAG_settle_req:
    case TAG_outcome_req:
        transactions_on_request(&bucket->appends, link, msg);
        break;
    case TAG_holds_req:
        overdue_list(&bucket->events, link, &msg->u.holds_req);
        break;
    case TAG_get_req:
    case TAG_scan_partition_req:
    case TAG_scan_stream_req:
    case TAG_scan_order_req:
    case TAG_version_req:
    case TAG_sequence_req:
    case TAG_follow_req:
    case TAG_streams_req:
    case TAG_find_req:
        gate_on_request(&bucket->events.gate, link, msg);
        break;
    case TAG_group_req:
        if (msg->u.group_req.op == GROUP_COUNT)
            gate_on_request(&bucket->events.gate, link, msg);
        else
            groups_on_request(&bucket->consumers, link, &msg->u.group_req);
        break;
    case TAG_group_pass:
        groups_on_pass(&bucket->consumers, &msg->u.group_pass);
        break;
    case TAG_cluster_time:
        bucket->env->core.cluster_time = (struct cluster_time){
            msg->u.cluster_time.time_ms, bucket->env->ops->now_ns(bucket->env)};
        break;
    case TAG_shown:
        bucket->events.counts.reads += msg->u.shown.count;
        break;
    case TAG_info_req:
        bucket_answer_info(bucket, link, &msg->u.info_req);
        break;
    case TAG_split_step:
    case TAG_split_req:
    case TAG_split_entries_req:
    case TAG_split_entries_reply:
    case TAG_fail_reply:
        splitting_on_message(bucket, link, msg);
        break;
    case TAG_peer_down:
        raft_on_peer_down(bucket->raft, &msg->u.peer_down);
        break;
    case TAG_wanted:
        raft_on_wanted(bucket->raft, &msg->u.wanted);
        break;
    case TAG_unfollow_req:
        unfollow(bucket, link, msg->u.unfollow_req.partition);
        break;
    default:
        log_warn(bucket->env->log, "message.unexpected", "name=%s", msg_name(msg->tag));
    }
}

void dispatch_read(void *ctx, uint32_t link, const struct msg *msg)
{
    struct bucket *bucket = ctx;
    if (msg->tag == TAG_follow_req)
        follow(bucket, link, &msg->u.follow_req);
    else if (msg->tag == TAG_group_req)
        groups_answer_count(&bucket->consumers, link, &msg->u.group_req);
    else if (msg->tag == TAG_streams_req)
        streams_on_request(&bucket->events, link, &msg->u.streams_req);
    else if (msg->tag == TAG_find_req)
        search_on_request(&bucket->searches, link, &msg->u.find_req);
    else
        query_on_message(&bucket->events, link, msg);
}

/* The reply has the watermark, after which live events follow. query_whole_partition fails the
 * request itself. */
static void follow(struct bucket *bucket, uint32_t link, const struct msg_follow_req *req)
{
    struct events *events = &bucket->events;
    if (req->partition != FOLLOW_BUCKET &&
        query_whole_partition(events, link, req->req_id, req->partition) == NULL)
        return;
    const uint64_t watermark = commit_follow(&events->partitions, req->partition, link);
    struct buf *out = env_reply_to(bucket->env, link);
    if (out != NULL)
        msg_pack_follow_reply(out, &(struct msg_follow_reply){.req_id = req->req_id,
                                                              .partition = req->partition,
                                                              .watermark = watermark});
}

static void unfollow(struct bucket *bucket, uint32_t link, uint64_t partition)
{
    gate_unfollow(&bucket->events.gate, link, partition);
    commit_unfollow(&bucket->events.partitions, partition, link);
}

void bucket_on_peer_message(struct bucket *bucket, uint32_t node, const struct msg *msg)
{
    if (bucket->copy != COPY_KEPT || !raft_admit(bucket->raft, node, msg))
        return;
    /* A repair fetches entries from another replica, which answers with chunks. */
    bool repairs = msg->tag == TAG_fetch || msg->tag == TAG_chunk;
    if (!repairs)
        raft_on_message(bucket->raft, node, msg);
    if (repairs || msg->tag == TAG_tick)
        repair_on_message(bucket, node, msg);
}

void bucket_on_cpu(struct bucket *bucket, bool is_short)
{
    raft_on_cpu(bucket->raft, is_short);
}

/* A new netd first learns the last committed position. Overdue two-phase commits are reported to it
 * from now on. */
void bucket_on_link_up(struct bucket *bucket, uint32_t link)
{
    env_tell_reached(bucket->env, link);
    bucket->transactions.netd_link = link;
    splitting_on_link_up(bucket, link);
}

void bucket_on_link_lost(struct bucket *bucket, uint32_t link)
{
    gate_link_lost(&bucket->events.gate, link);
    commit_link_lost(&bucket->events.partitions, link);
    groups_link_lost(&bucket->consumers, link);
    transactions_link_lost(&bucket->appends, link);
}
