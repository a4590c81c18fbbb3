/* Takes a bucket's tasks from their arrival to their answer.
 *
 * A new task waits for the next turn, so that the requests of one turn share a log entry. `step`
 * then alternates between deciding (decide.c) and reading the events that the decision has wished
 * for, until the task is answered or must wait. Each task has at most one read under way.
 *
 * Memory is bounded: there are at most TASKS_MAX tasks, and while too many bytes are held or
 * unsent, only the tasks that already hold large events go on reading.
 *
 * A task is `over` when it has failed or lost its link, `reads` while it waits for the disk, and
 * `waits` for its next step otherwise. `arrived` says that some task is ready for a step, and
 * `crowded` that one waits for memory. */
#include "bucketd/core/consumers/task.h"

#include "bucketd/core/events/evicted.h"

#define TASKS_MAX 8192u
/* The limit for large events in tasks, plus answers that wait for their commit or to be sent. */
#define UNSENT_BYTES_MAX (8U << 20)

static enum err find_setting(struct events *events, const struct key *key,
                             struct stored_retention *ret_setting);
static bool is_valid(const struct consumers *consumers, const struct msg_group_req *req);
static void end_repeated(const struct group_task *repetition);
static void step(struct group_task *task);
static void task_free(struct group_task *task);
static bool has_pages(struct group_task *task);
static void on_paged(void *ctx);
static bool must_give_way(const struct group_task *task);
static void read_wish(struct group_task *task);
static void on_read(void *ctx, const struct msg_events_reply *reply);

void groups_on_request(struct consumers *consumers, uint32_t link, const struct msg_group_req *req)
{
    struct events *events = consumers->events;
    if (!is_valid(consumers, req)) {
        request_fail(events->env, link, req->req_id, ERR_INVALID,
                     "bucket %u can't read this request about a consumer group",
                     events->config->bucket);
        return;
    }
    if (consumers->tasks.count >= TASKS_MAX) {
        request_fail(events->env, link, req->req_id, ERR_BUSY,
                     "bucket %u: too many consumer group requests are queued",
                     events->config->bucket);
        return;
    }
    struct group_task *task =
        request_queue_add(&consumers->tasks, sizeof *task, link,
                          &(struct msg){.tag = TAG_group_req, .u.group_req = *req});
    task->consumers = consumers;
    task->wait = (struct pager_wait){.resume = on_paged, .ctx = task, .link = link};
    task->req = &task->request.msg.u.group_req;
    task->key = key_parse(task->req->key, events->config->partition_count);
    if (consumers->crowded)
        end_repeated(task);
    consumers->arrived = task->waits = true;
}

void groups_answer_count(struct consumers *consumers, uint32_t link,
                         const struct msg_group_req *req)
{
    if (consumers->ledger->lost) {
        request_fail(consumers->events->env, link, req->req_id, ERR_READ,
                     "can't read the stream's groups and retention: stored data is corrupt");
        return;
    }
    size_t first;
    struct msg_group_reply reply = {
        .req_id = req->req_id,
        .count = groups_of_key(&consumers->ledger->committed, req->key, &first)};
    const struct key key = key_parse(req->key, consumers->events->config->partition_count);
    struct stored_retention setting = {0};
    if (key.kind == KEY_STREAM && find_setting(consumers->events, &key, &setting) != ERR_OK) {
        request_fail(consumers->events->env, link, req->req_id, ERR_READ,
                     "can't read the stream's retention: stored data is corrupt");
        return;
    }
    const struct rec_stream_retention values = stored_retention_values(&setting);
    struct buf found = {0};
    if (retention_is_set(&values))
        rec_pack_stream_retention(&found, &values);
    reply.found = buf_span(&found);
    struct buf *out = env_reply_to(consumers->events->env, link);
    if (out != NULL)
        msg_pack_group_reply(out, &reply);
    buf_release(&found);
}

void groups_retry_waiting(struct consumers *consumers)
{
    consumers->arrived = consumers->crowded = false;
    REQUEST_QUEUE_EACH (group_task, task, &consumers->tasks) {
        if (task->waits)
            step(task);
    }
    group_batch_write(consumers);
}

uint64_t groups_turn(struct consumers *consumers)
{
    const uint64_t next_ns =
        min_u64(deleted_pending_turn(consumers), idle_consumers_turn(consumers));
    return consumers->arrived ? consumers->events->env->ops->now_ns(consumers->events->env)
                              : next_ns;
}

/* A netd that was woken for a group has passed: it won't read, so another one may be woken. */
void groups_on_pass(struct consumers *consumers, const struct msg_group_pass *pass)
{
    const struct group *group = groups_find(&consumers->ledger->newest, pass->key, pass->group);
    if (group != NULL)
        wakeups_on_pass(group);
}

/* Ends the link's tasks, because netd sends their requests again. If both copies delivered events,
 * those of one copy would reach nobody. */
void groups_link_lost(struct consumers *consumers, uint32_t link)
{
    REQUEST_QUEUE_EACH (group_task, task, &consumers->tasks)
        task->over |= task->request.link == link;
    wakeups_on_link_lost(&consumers->wakeups, link);
}

void groups_release(struct consumers *consumers)
{
    REQUEST_QUEUE_EACH (group_task, task, &consumers->tasks) {
        task_free(task);
    }
    wakeups_release(&consumers->wakeups);
    decision_release(&consumers->decision);
    buf_release(&consumers->batch.bytes);
}

/* The setting of an empty stream may be evicted from memory, and is then found in the log. Only a
 * bucket that has evicted settings reads here, and those reads block. */
static enum err find_setting(struct events *events, const struct key *key,
                             struct stored_retention *ret_setting)
{
    struct stream_ref stream = {key->partition, &key->partition_key, key->name, {0, 0}};
    const enum err err =
        events_timers(events)->settings.evicted_from != 0
            ? versions_ends(events, stream.partition, stream.key, stream.name, &stream.ends)
            : ERR_OK;
    return err == ERR_OK ? evicted_find_setting(events, &stream, ret_setting) : err;
}

/* Checks every field that the rules rely on, so that a faulty netd can't corrupt a group. */
static bool is_valid(const struct consumers *consumers, const struct msg_group_req *req)
{
    struct key key = key_parse(req->key, consumers->events->config->partition_count);
    struct span places = req->places;
    struct group_place place;
    uint32_t first, count = 0;
    while (place_next(&places, &place))
        count++;
    bool names_key =
        groups_partitions(&consumers->ledger->committed, &key, &first) > 0 &&
        key.name.len <= (key_is_category(&key) ? CATEGORY_LEN_MAX : STREAM_ID_LEN_MAX) &&
        (key.kind != KEY_STREAM || key.name.len > 0);
    bool gives = req->op == GROUP_READ || req->op == GROUP_CLAIM;
    struct rec_group_config config;
    const bool is_ordered = key.kind != KEY_STREAM;
    if (!group_config_read(req->config, &config) ||
        (config.filter.len > 0 && (!is_ordered || (key.name.len > 0 && !key_is_category(&key)))) ||
        (config.by_stream && !is_ordered) ||
        ((req->flags & GROUP_DELAY) != 0 && req->idle_ms > GROUP_WAIT_MS_MAX))
        return false;
    return req->op < GROUP_OPS && (names_key || (req->op == GROUP_INFO && req->key.len == 0)) &&
           req->group.len <= GROUP_NAME_LEN_MAX && req->consumer.len <= GROUP_NAME_LEN_MAX &&
           req->token != 0 && req->token <= UINT32_MAX && places.len == 0 &&
           count <= GROUP_EVENTS_MAX && req->reason.len <= GROUP_REASON_LEN_MAX &&
           (!gives || (req->count > 0 && req->count <= GROUP_EVENTS_MAX && req->bytes > 0));
}

/* Fails the earlier copies of a request. netd repeats a request that takes long, and ignores the
 * first answer. Reading for both copies would make the next request take longer still. */
static void end_repeated(const struct group_task *repetition)
{
    const struct msg_group_req *req = repetition->req;
    REQUEST_QUEUE_EACH (group_task, task, &repetition->consumers->tasks) {
        if (task == repetition || task->over || task->request.link != repetition->request.link ||
            task->req->token != req->token || task->req->op != req->op ||
            !span_equal(task->req->key, req->key) || !span_equal(task->req->group, req->group))
            continue;
        task->over = true;
        request_fail(task->consumers->events->env, task->request.link, task->req->req_id, ERR_BUSY,
                     "the request was repeated");
    }
}

/* Reads and decides until the task is answered, or must wait. Frees a task that has ended. */
static void step(struct group_task *task)
{
    enum err err = ERR_AGAIN;
    task->stepping = true;
    task->waits = false;
    while (err == ERR_AGAIN && !task->reads && !task->waits) {
        if (task->over)
            err = ERR_OK;
        else if (task->wished < BUF_COUNT(struct wish, &task->wishes) && task_may_read(task))
            read_wish(task);
        else if (has_pages(task))
            err = task_decide(task);
    }
    task->stepping = false;
    if (err != ERR_AGAIN)
        task_free(task);
}

static void task_free(struct group_task *task)
{
    task->consumers->held_bytes -= task->held_bytes;
    task->consumers->arrived |= task->held_bytes > 0 && task->consumers->crowded;
    buf_release(&task->wishes);
    buf_release(&task->filter);
    buf_release(&task->start.found);
    known_release(&task->known);
    buf_release(&task->lag.ends);
    pager_wait_release(&task->wait);
    request_queue_drop(&task->consumers->tasks, &task->request);
}

/* --- events --- */

/* Brings in the index pages that a decision will need, because a decision can't wait halfway.
 * Returns false if the task now waits for them. */
static bool has_pages(struct group_task *task)
{
    struct events *events = task->consumers->events;
    const struct key *key = &task->key;
    const uint64_t op = task->req->op;
    const bool is_stream = key->kind == KEY_STREAM && key->name.len > 0;
    const bool searches = (task->req->flags & GROUP_AFTER_POSITION) != 0 && op <= GROUP_MOVE;
    struct stream_ends ends;
    if ((!is_stream && !searches) || !raft_leads(events->raft) ||
        (op != GROUP_CREATE && op != GROUP_MOVE && op != GROUP_INFO))
        return true;
    pager_enter(events->scans.pager, &task->wait);
    task->reads =
        (is_stream && versions_ends(events, key->partition, &key->partition_key, key->name,
                                    &ends) == ERR_AGAIN) ||
        (searches && !group_start_find(task->consumers, key, task->req->number, &task->start));
    pager_leave(events->scans.pager, task->reads);
    return !task->reads;
}

static void on_paged(void *ctx)
{
    struct group_task *task = ctx;
    task->reads = false;
    task->consumers->arrived = task->waits = true;
}

static bool must_give_way(const struct group_task *task)
{
    const struct consumers *consumers = task->consumers;
    struct events *events = consumers->events;
    const struct buf *out = env_reply_to(events->env, task->request.link);
    const uint64_t unsent = consumers->held_bytes + answers_waiting_bytes(&events->answers) +
                            (out != NULL ? out->len : 0);
    return task->held_bytes == 0 && unsent > UNSENT_BYTES_MAX;
}

/* Charges the task with at least this many bytes, until it ends. */
static void hold(struct group_task *task, uint64_t bytes)
{
    const uint64_t more = bytes - min_u64(bytes, task->held_bytes);
    task->held_bytes += more;
    task->consumers->held_bytes += more;
}

static void read_wish(struct group_task *task)
{
    if (must_give_way(task)) {
        task->consumers->crowded = task->waits = true;
        return;
    }
    hold(task, task->consumers->expected_bytes);
    const struct wish *wish = BUF_ITEMS(struct wish, &task->wishes) + task->wished;
    const struct span filter = wish->is_new ? buf_span(&task->filter) : (struct span){0};
    uint64_t count = min_u64(wish->count, LOOKED_MAX);
    /* The scan for pending events ends with them. It passes over deleted ones, and the events after
     * those may belong to another key. */
    uint64_t to = wish->is_new ? UINT64_MAX : wish->from.number + count - 1;
    uint64_t bytes = filter.len > 0 ? SCAN_CHUNK_BYTES : task->req->bytes - task->known.records.len;
    const bool of_stream = task->key.kind == KEY_STREAM;
    const struct scan scan = {.partition = wish->from.partition,
                              .partition_key = of_stream ? &task->key.partition_key : NULL,
                              .stream = task->key.name,
                              .from = wish->from.number,
                              .to = to,
                              .count = count,
                              .bytes = bytes,
                              .omit = of_stream ? PART_STREAM : 0,
                              .filter = filter,
                              .gentle = (task->req->flags & GROUP_GENTLE) != 0};
    task->reads = true;
    query_scan(task->consumers->events, task->request.link, task->req->req_id, &scan, on_read,
               task);
}

/* Adds a scan's answer to what the task knows. `reply` is NULL if the query has failed. */
static void take_events(struct group_task *task, const struct msg_events_reply *reply)
{
    const struct wish *wish = BUF_ITEMS(struct wish, &task->wishes) + task->wished++;
    if (reply != NULL && reply->next <= wish->from.number && !wish->is_new) {
        request_fail(task->consumers->events->env, task->request.link, task->req->req_id, ERR_READ,
                     "a pending event isn't in the log; sierradb verify shows why");
        reply = NULL;
    }
    task->over |= reply == NULL;
    if (reply != NULL) {
        known_add(&task->known, &task->key, wish->from, reply);
        if (reply->events.len > QUERY_USUAL_BYTES_MAX)
            hold(task, task->known.records.len);
        task->spent |= reply->more && reply->count < wish->count;
        if (!reply->more && wish->is_new && task->key.kind == KEY_STREAM)
            *BUF_ITEMS(uint64_t, &task->known.ends) = reply->next;
    }
}

/* A large event that comes while too much is held is read again when there is room for it. */
static void on_read(void *ctx, const struct msg_events_reply *reply)
{
    struct group_task *task = ctx;
    struct consumers *consumers = task->consumers;
    const bool is_large = reply != NULL && reply->events.len > QUERY_USUAL_BYTES_MAX;
    task->reads = false;
    if (is_large || !consumers->crowded)
        consumers->expected_bytes = is_large ? reply->events.len : 0;
    if (!is_large || !must_give_way(task))
        take_events(task, reply);
    if (task->stepping)
        return;
    step(task);
    group_batch_write(consumers);
}
