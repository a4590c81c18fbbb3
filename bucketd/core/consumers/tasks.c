/* Requests about consumer groups: reads the events that they need, asks the rules
 * (bucketd/core/groups), writes what was decided into the log, and answers.
 *
 * A request is a task until it is answered. It may wait for the disk, or for room in the log, and
 * others pass it meanwhile. So it keeps no decision, only events: it is decided anew each time. */
#include "bucketd/core/consumers/consumers.h"

#include "bucketd/core/events/skips.h"
#include "common/partition_map.h"

#define TASKS_MAX 8192u
/* A request reads no more, so that it holds up no append. Its answer says to ask again. */
#define LOOKED_MAX 10000u
#define ROUNDS_MAX 8u
/* Of large events in tasks, and of answers that wait for their commit or to leave. Beyond it, only
 * tasks that have or expect a large event go on reading. */
#define UNSENT_BYTES_MAX (8U << 20)

struct group_task {
    struct queued_request request;
    struct consumers *consumers;
    const struct msg_group_req *req; /* that of `request` */
    struct key key;
    struct known known;
    uint64_t watermark;  /* of a stream's partition, when `known` was begun */
    uint64_t seen_idx;   /* the commit index then */
    uint64_t held_bytes; /* its part of the groups' */

    struct buf wishes;      /* struct wish, of the last decision */
    size_t wished;          /* so many of them were read */
    uint32_t rounds;        /* decisions that had wishes */
    bool spent;             /* a filter has taken its time */
    struct lag_count lag;   /* GROUP_INFO */
    struct pager_wait wait; /* for the index pages of its stream */

    bool waits;    /* for the log, or for its first step */
    bool reads;    /* a query runs, or the pager reads for it */
    bool stepping; /* step() is at work, and goes on by itself when the query has ended */
    bool over;     /* it has failed, or its link is gone */
};

static bool is_valid(const struct consumers *consumers, const struct msg_group_req *req);
static void end_repeated(const struct group_task *repetition);
static void step(struct group_task *task);
static void task_free(struct group_task *task);
static bool has_stream_pages(struct group_task *task);
static void on_paged(void *ctx);
static bool may_read(const struct group_task *task);
static bool must_give_way(const struct group_task *task);
static void read_wish(struct group_task *task);
static void on_read(void *ctx, const struct msg_events_reply *reply);
static enum err decide(struct group_task *task);
static enum err check_leader(struct group_task *task);
static enum err ask_rules(struct group_task *task, struct groups *groups, struct group *group);
static enum err find_no_group(struct group_task *task, const struct groups *groups);
static enum err create(struct group_task *task, const struct groups *groups);
static enum err describe(struct group_task *task, const struct groups *groups);
static enum err find_ends(struct group_task *task, const struct groups *groups);
static enum err carry_out(struct group_task *task, struct groups *groups, struct group *group);
static void answer(struct group_task *task, bool wrote);

static uint64_t now_of(const struct events *events)
{
    return events->env->ops->now_ns(events->env);
}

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
    size_t first;
    struct msg_group_reply reply = {
        .req_id = req->req_id,
        .count = groups_of_key(&consumers->ledger->committed, req->key, &first)};
    struct buf *out = env_reply_to(consumers->events->env, link);
    if (out != NULL)
        msg_pack_group_reply(out, &reply);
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
    const uint64_t next_ns = parked_turn(consumers);
    return consumers->arrived ? now_of(consumers->events) : next_ns;
}

void groups_on_pass(struct consumers *consumers, const struct msg_group_pass *pass)
{
    const struct group *group = groups_find(&consumers->ledger->newest, pass->key, pass->group);
    if (group != NULL)
        wakeups_on_pass(group);
}

/* Its request is sent again. If both gave events, those of one would reach nobody. */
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
    buf_release(&consumers->seen);
}

/* What comes from netd is trusted no more than it must be. */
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
    return req->op < GROUP_OPS && (names_key || (req->op == GROUP_INFO && req->key.len == 0)) &&
           req->group.len <= GROUP_NAME_LEN_MAX && req->consumer.len <= GROUP_NAME_LEN_MAX &&
           req->token != 0 && req->token <= UINT32_MAX && places.len == 0 &&
           count <= GROUP_EVENTS_MAX &&
           (!gives || (req->count > 0 && req->count <= GROUP_EVENTS_MAX && req->bytes > 0));
}

/* netd repeats what takes long, and ignores the first answer. Reading for both would make the next
 * request take longer still. */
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

/* Goes on as far as it can. */
static void step(struct group_task *task)
{
    enum err err = ERR_AGAIN;
    task->stepping = true;
    task->waits = false;
    while (err == ERR_AGAIN && !task->reads && !task->waits) {
        if (task->over)
            err = ERR_OK;
        else if (task->wished < BUF_COUNT(struct wish, &task->wishes) && may_read(task))
            read_wish(task);
        else if (has_stream_pages(task))
            err = decide(task);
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
    known_release(&task->known);
    buf_release(&task->lag.ends);
    pager_wait_release(&task->wait);
    request_queue_drop(&task->consumers->tasks, &task->request);
}

/* --- events --- */

/* A decision can't wait halfway, so one that needs its stream's length has it looked up before. */
static bool has_stream_pages(struct group_task *task)
{
    const struct key *key = &task->key;
    const uint64_t op = task->req->op;
    struct pager *pager = task->consumers->events->scans.pager;
    struct stream_ends ends;
    if (key->kind != KEY_STREAM || key->name.len == 0 ||
        !raft_leads(task->consumers->events->raft) ||
        (op != GROUP_CREATE && op != GROUP_MOVE && op != GROUP_INFO))
        return true;
    pager_enter(pager, &task->wait);
    task->reads = versions_ends(task->consumers->events, key->partition, &key->partition_key,
                                key->name, &ends) == ERR_AGAIN;
    pager_leave(pager, task->reads);
    return !task->reads;
}

static void on_paged(void *ctx)
{
    struct group_task *task = ctx;
    task->reads = false;
    task->consumers->arrived = task->waits = true;
}

static bool may_read(const struct group_task *task)
{
    return !task->spent && BUF_COUNT(struct known_event, &task->known.events) < LOOKED_MAX &&
           task->known.records.len < task->req->bytes;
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

/* At least so many bytes count as the task's, until it ends. */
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
    struct buf filter = {0};
    if (wish->is_new)
        key_pack_filter(&task->key, &filter);
    uint64_t count = min_u64(wish->count, LOOKED_MAX);
    /* Deleted events are passed over; those behind the pending ones may not be of the key. */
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
                              .filter = of_stream ? (struct span){0} : buf_span(&filter),
                              .gentle = (task->req->flags & GROUP_GENTLE) != 0};
    task->reads = true;
    query_scan(task->consumers->events, task->request.link, task->req->req_id, &scan, on_read,
               task);
    buf_release(&filter);
}

/* reply NULL: the query has failed. */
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

/* --- decisions --- */

/* ERR_AGAIN: the task has wishes, or waits. Otherwise it is answered. */
static enum err decide(struct group_task *task)
{
    struct consumers *consumers = task->consumers;
    struct events *events = consumers->events;
    struct decision *decision = &consumers->decision;
    enum err err = check_leader(task);
    if (err != ERR_OK)
        return err;
    struct groups *groups = ledger_newest(consumers->ledger, now_of(events));
    if (task->req->op == GROUP_INFO && (task->req->flags & GROUP_ALL) != 0 &&
        !lag_count(consumers, groups, task->req->key, &task->lag)) {
        task->waits = true;
        return ERR_AGAIN;
    }
    struct group *group = groups_find(groups, task->req->key, task->req->group);
    decision_begin(decision);
    decision->groups = groups;
    decision->group = group;
    decision->req = task->req;
    decision->known = &task->known;
    decision->now_ns = now_of(events);
    err = ask_rules(task, groups, group);
    if (err != ERR_OK) {
        request_fail(events->env, task->request.link, task->req->req_id, ERR_READ,
                     "can't read the stream's length: stored data is corrupt");
        return err;
    }
    if (decision->wishes.len == 0 || !may_read(task) || task->rounds++ >= ROUNDS_MAX)
        return carry_out(task, groups, group);
    task->wishes.len = task->wished = 0;
    buf_append_span(&task->wishes, buf_span(&decision->wishes));
    return ERR_AGAIN;
}

static enum err check_leader(struct group_task *task)
{
    struct consumers *consumers = task->consumers;
    struct events *events = consumers->events;
    bool alone = raft_is_alone(events->raft);
    if (!raft_leads(events->raft)) {
        gate_fail_not_leader(&events->gate, task->request.link, task->req->req_id);
        return ERR_NOT_LEADER;
    }
    if (ledger_newest(consumers->ledger, now_of(events)) == NULL) {
        request_fail(events->env, task->request.link, task->req->req_id,
                     alone ? ERR_READ : ERR_LOADING,
                     "bucket %u can't load its consumer groups: a part of its log is corrupt; see "
                     "sierradb verify",
                     events->config->bucket);
        if (!alone)
            raft_transfer(events->raft, UINT32_MAX);
        return ERR_READ;
    }
    task->waits = !groups_may_decide(consumers);
    return task->waits ? ERR_AGAIN : ERR_OK;
}

static enum err ask_rules(struct group_task *task, struct groups *groups, struct group *group)
{
    static void (*const rules[GROUP_OPS])(struct decision *) = {
        [GROUP_MOVE] = rules_move,
        [GROUP_DESTROY] = rules_destroy,
        [GROUP_ADD_CONSUMER] = rules_add_consumer,
        [GROUP_DROP_CONSUMER] = rules_drop_consumer,
        [GROUP_READ] = rules_read,
        [GROUP_RETURN] = rules_return,
        [GROUP_ACK] = rules_acknowledge,
        [GROUP_NACK] = rules_give_back,
        [GROUP_CLAIM] = rules_claim,
        [GROUP_LIST] = rules_list,
    };
    const struct msg_group_req *req = task->req;
    struct decision *decision = &task->consumers->decision;
    if (req->op == GROUP_CREATE)
        return create(task, groups);
    if (rules[req->op] == NULL)
        return describe(task, groups);
    if (group == NULL)
        return find_no_group(task, groups);
    decision->consumer = group_find_consumer(group, req->consumer);
    bool reads = req->op == GROUP_READ || (req->op == GROUP_CLAIM && (req->flags & GROUP_OWN) != 0);
    bool joins = reads || req->op == GROUP_CLAIM || req->op == GROUP_ADD_CONSUMER;
    if (joins && decision->consumer == NULL && groups->consumers >= GROUP_CONSUMERS_MAX) {
        decision->reply.outcome = GROUP_TOO_MANY;
        return ERR_OK;
    }
    if (reads || (joins && decision->consumer != NULL))
        decision->consumer = groups_note_asker(groups, group, req->consumer, decision->now_ns);
    if (reads)
        rules_sweep(decision, groups, group);
    bool needs_ends = req->op == GROUP_MOVE || req->op == GROUP_READ || req->op == GROUP_CLAIM;
    enum err err = needs_ends ? find_ends(task, groups) : ERR_OK;
    if (err == ERR_OK)
        rules[req->op](decision);
    return err;
}

/* Where there is no group, Redis tells whether there is a stream. */
static enum err find_no_group(struct group_task *task, const struct groups *groups)
{
    size_t first;
    struct stream_ends ends = {.next = 1};
    enum err err = ERR_OK;
    if (task->key.kind == KEY_STREAM && groups_of_key(groups, task->req->key, &first) == 0)
        err = versions_ends(task->consumers->events, task->key.partition, &task->key.partition_key,
                            task->key.name, &ends);
    task->consumers->decision.reply.outcome =
        ends.first < ends.next ? GROUP_NO_GROUP : GROUP_NO_KEY;
    return err;
}

static enum err create(struct group_task *task, const struct groups *groups)
{
    struct decision *decision = &task->consumers->decision;
    enum err err = find_no_group(task, groups);
    if (decision->reply.outcome == GROUP_NO_KEY && (task->req->flags & GROUP_MAKE_STREAM) == 0)
        return err;
    decision->reply.outcome = GROUP_DONE;
    if (err == ERR_OK)
        err = find_ends(task, groups);
    if (err == ERR_OK)
        rules_create(decision, &task->key);
    return err;
}

static enum err describe(struct group_task *task, const struct groups *groups)
{
    const struct msg_group_req *req = task->req;
    struct decision *decision = &task->consumers->decision;
    size_t first = 0, count = groups_count(groups);
    if (req->key.len > 0)
        count = groups_of_key(groups, req->key, &first);
    for (size_t i = first; i < first + count; i++) {
        const struct group *group = groups_at(groups, i);
        if ((req->flags & GROUP_ALL) != 0 || group == decision->group)
            group_metrics_describe(task->consumers, group, &task->lag, &decision->found);
    }
    return decision->found.len > 0 || req->key.len == 0 ? ERR_OK : find_no_group(task, groups);
}

/* Who gets events gets only committed ones, and keeps the ends that it has met first; that of a
 * stream is found by reading. A group that begins at the end begins behind all that the log has. */
static enum err find_ends(struct group_task *task, const struct groups *groups)
{
    struct consumers *consumers = task->consumers;
    struct events *events = consumers->events;
    const struct key *key = &task->key;
    struct buf *ends = &task->known.ends;
    bool gives = task->req->op == GROUP_READ || task->req->op == GROUP_CLAIM;
    if (gives && ends->len > 0)
        return ERR_OK;
    uint32_t partition, count = groups_partitions(groups, key, &partition);
    ends->len = 0;
    task->seen_idx = wal_commit_idx(events->wal);
    for (uint32_t i = 0; i < count;
         i++, partition = partition_after(partition, groups->bucket_count)) {
        task->watermark = commit_partition(&events->partitions, partition)->watermark;
        BUF_PUSH(uint64_t, ends, gives ? task->watermark : wal_next_seq(events->wal, partition));
    }
    if (key->kind != KEY_STREAM)
        return ERR_OK;
    struct stream_ends stream = {.next = UINT64_MAX};
    const enum err err =
        gives ? ERR_OK
              : versions_ends(events, key->partition, &key->partition_key, key->name, &stream);
    *BUF_ITEMS(uint64_t, ends) = stream.next;
    return err;
}

static enum err carry_out(struct group_task *task, struct groups *groups, struct group *group)
{
    struct consumers *consumers = task->consumers;
    struct events *events = consumers->events;
    struct decision *decision = &consumers->decision;
    struct span changes = buf_span(&decision->changes.bytes);
    enum err err = decision->needs_entry ? group_batch_add(consumers, changes) : ERR_OK;
    task->waits = err == ERR_AGAIN;
    if (err != ERR_OK && err != ERR_AGAIN)
        request_fail(events->env, task->request.link, task->req->req_id, err,
                     "%s, the consumer group is as it was%s", err_text(err),
                     err == ERR_FULL ? ": free space and try again" : "");
    if (err != ERR_OK)
        return err;
    if (group != NULL) {
        decision_renew_leases(decision, group);
        decision_note_read(decision, group);
        group->turn += task->req->op == GROUP_READ;
        if (task->req->op == GROUP_MOVE) {
            lag_forget(group);
            wakeups_on_move(group);
        }
        if (decision->is_limited)
            group_metrics_warn(events, groups, group);
    }
    if (decision->needs_entry) {
        ledger_on_decided(consumers->ledger, changes, decision->now_ns);
    } else if (task->req->op == GROUP_DROP_CONSUMER && group != NULL &&
               decision->consumer != NULL) {
        groups_drop_asker(groups, group, group_find_consumer(group, task->req->consumer));
    } else {
        groups_look_on(groups, changes);
    }
    if (task->req->op == GROUP_CREATE ||
        (task->req->op == GROUP_READ && group != NULL && decision->found.len == 0))
        skips_open_for_group(&events->partitions, &task->key);
    if (task->req->op == GROUP_READ && group != NULL && decision->reply.outcome != GROUP_TOO_MANY) {
        wakeups_on_read(&consumers->wakeups, group, task->request.link, decision, task->seen_idx,
                        wal_commit_idx(events->wal));
        decision->reply.will_wake = (task->req->flags & GROUP_WAKE) != 0;
    }
    answer(task, decision->needs_entry);
    return ERR_OK;
}

/* An answer without an entry of its own is right only if this replica still leads. `seen` is for
 * netds of version 0.3.0, which follow the partitions. */
static void answer(struct group_task *task, bool wrote)
{
    struct consumers *consumers = task->consumers;
    struct events *events = consumers->events;
    const struct groups *groups = consumers->decision.groups;
    struct msg_group_reply *reply = &consumers->decision.reply;
    struct buf *seen = &consumers->seen;
    uint32_t partition;
    (void)groups_partitions(groups, &task->key, &partition);
    seen->len = 0;
    for (size_t i = 0; task->req->op == GROUP_READ && i < BUF_COUNT(uint64_t, &task->known.ends);
         i++, partition = partition_after(partition, groups->bucket_count)) {
        uint64_t end = BUF_ITEMS(uint64_t, &task->known.ends)[i];
        place_pack(seen, (struct group_place){
                             partition, task->key.kind == KEY_STREAM ? task->watermark : end});
    }
    reply->req_id = task->req->req_id;
    reply->found = buf_span(&consumers->decision.found);
    reply->seen = buf_span(seen);
    struct buf *out =
        wrote && PLANTED(events->config, PLANT_GROUP_ANSWERS_EARLY)
            ? env_reply_to(events->env, task->request.link)
            : answers_begin(&events->answers, task->request.link, reply->req_id, !wrote);
    if (out == NULL)
        return;
    msg_pack_group_reply(out, reply);
    answers_end(&events->answers);
}
