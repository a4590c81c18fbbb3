/* Decides a task (task.h) on the bucket's leader, in these steps:
 * 1. Checks that this replica leads, and has its groups.
 * 2. Asks the rules (bucketd/core/groups), with the events that the task has read so far.
 * 3. If the rules wish for further events and the task may still read, drops the decision. The task
 *    reads them, and comes back.
 * 4. Otherwise secures room in the log, applies the changes to the leader's groups, and answers.
 *
 * No logged state changes before the log has room, so a decision that waits or fails leaves the
 * group as it was. The answer leaves only when its entry is committed. An answer without an entry
 * waits for proof that this replica still leads. */
#include "bucketd/core/consumers/task.h"

#include "bucketd/core/events/skips.h"
#include "bucketd/core/groups/reasons.h"
#include "common/partition_map.h"
#include "proto/lineage.h"

static bool has_met(const struct group_task *task, const struct group *group);
static void meet_group(struct group_task *task, const struct group *group);
static enum err check_leader(struct group_task *task);
static enum err ask_rules(struct group_task *task, struct groups *groups, struct group *group);
static enum err find_no_group(struct group_task *task, const struct groups *groups);
static enum err create(struct group_task *task, const struct groups *groups);
static enum err tell_lineage(const struct events *events, struct decision *decision);
static enum err describe(struct group_task *task, const struct groups *groups);
static enum err find_ends(struct group_task *task, const struct groups *groups);
static enum err carry_out(struct group_task *task, struct groups *groups, struct group *group);
static void keep_reasons(struct groups *groups, const struct decision *decision);
static void answer(struct group_task *task, bool wrote);

static uint64_t now_of(const struct events *events)
{
    return events->env->ops->now_ns(events->env);
}

enum err task_decide(struct group_task *task)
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
    if (group != NULL && !has_met(task, group))
        meet_group(task, group);
    decision_begin(decision);
    decision->groups = groups;
    decision->group = group;
    decision->req = task->req;
    decision->known = &task->known;
    decision->now_ns = now_of(events);
    decision->clock_ms = env_time_ms(events->env);
    err = ask_rules(task, groups, group);
    if (err != ERR_OK) {
        request_fail(events->env, task->request.link, task->req->req_id, ERR_READ,
                     "can't read where the key's events end: stored data is corrupt");
        return err;
    }
    if (decision->wishes.len == 0 || !task_may_read(task) || task->fetches++ >= FETCHES_MAX)
        return carry_out(task, groups, group);
    task->wishes.len = task->wished = 0;
    buf_append_span(&task->wishes, buf_span(&decision->wishes));
    return ERR_AGAIN;
}

/* Returns false if the task has read for an earlier group of the same name, which may have had
 * another ordering key, or with another filter. A group's token is that of its creation. */
static bool has_met(const struct group_task *task, const struct group *group)
{
    return group->token == task->token &&
           (task->req->op != GROUP_READ || group_has_filter(group, buf_span(&task->filter)));
}

static void meet_group(struct group_task *task, const struct group *group)
{
    known_release(&task->known);
    task->known.by_stream = group->config.by_stream;
    task->token = group->token;
    task->filter.len = 0;
    if (task->req->op == GROUP_READ)
        group_pack_filter(group, &task->filter);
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
        [GROUP_CONFIGURE] = rules_configure,
    };
    const struct msg_group_req *req = task->req;
    struct decision *decision = &task->consumers->decision;
    if (req->op == GROUP_CREATE)
        return create(task, groups);
    if (req->op == GROUP_LINEAGE)
        return tell_lineage(task->consumers->events, decision);
    if (req->op == GROUP_SCHEDULES) {
        timer_table_list_schedules(&task->consumers->ledger->timers, req->count, &decision->found);
        return ERR_OK;
    }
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
    /* A consumer that only asks is remembered in the leader's memory, without a log entry. */
    if (reads || (joins && decision->consumer != NULL))
        decision->consumer = groups_note_asker(groups, group, req->consumer, decision->now_ns);
    bool needs_ends = req->op == GROUP_MOVE || req->op == GROUP_READ || req->op == GROUP_CLAIM;
    enum err err = needs_ends ? find_ends(task, groups) : ERR_OK;
    /* A ticket names one delivery of an event. Events with stale tickets leave the request. */
    if (req->tickets.len > 0)
        tickets_narrow(decision);
    if (err == ERR_OK)
        rules[req->op](decision);
    return err;
}

/* Sets the outcome for a missing group. Redis's error says whether the stream exists. A stream that
 * has other groups, and a virtual key, always count as existing. */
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

/* Answers with the bucket's lineage (proto/lineage.h), by which a client can notice a restore. Logs
 * the first history if there is none. */
static enum err tell_lineage(const struct events *events, struct decision *decision)
{
    const struct msg_group_req *req = decision->req;
    buf_append_span(&decision->found, buf_span(&decision->groups->records.lineage));
    if (decision->found.len > 0)
        return ERR_OK;
    /* `birth` is the log's bootstrap id, which the first history's id fingerprints. A sole replica
     * begins its log only with its first write, which a backup may precede. */
    const uint64_t birth = raft_is_alone(events->raft) ? 0 : raft_birth(events->raft);
    uint64_t id = lineage_first_id(&events->config->cluster_id, birth, (uint32_t)req->number);
    if (id == 0 || (req->flags & GROUP_NEVER_RESTORED) == 0)
        id = req->number;
    rec_pack_history(&decision->found, &(struct rec_history){.id = id});
    changes_add(&decision->changes,
                &(struct change){.kind = CHANGE_LINEAGE, .histories = buf_span(&decision->found)});
    decision->needs_entry = true;
    return ERR_OK;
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
    struct timer_table *timers = &task->consumers->ledger->timers;
    if (req->key.len == 0)
        timer_table_catch_up(timers, UINT64_MAX);
    decision->reply.schedules = timers->schedules.by_stream.count;
    if (decision->reply.schedules > 0)
        decision->reply.next_due_ms = timer_table_next_schedule(timers)->due_ms;
    return decision->found.len > 0 || req->key.len == 0 ? ERR_OK : find_no_group(task, groups);
}

/* Sets known.ends. A read or a claim gets only committed events, and keeps the ends that it found
 * first; a stream's end is found by reading. A group that is created at the end, or moved there,
 * begins after all events of the log, committed or not. */
static enum err find_ends(struct group_task *task, const struct groups *groups)
{
    struct consumers *consumers = task->consumers;
    struct events *events = consumers->events;
    const struct key *key = &task->key;
    struct buf *ends = &task->known.ends;
    bool gives = task->req->op == GROUP_READ || task->req->op == GROUP_CLAIM;
    if (gives && ends->len > 0)
        return ERR_OK;
    if ((task->req->flags & GROUP_AFTER_POSITION) != 0 && !gives) {
        ends->len = 0;
        buf_append_span(ends, buf_span(&task->start.found));
        return task->start.err;
    }
    uint32_t partition, count = groups_partitions(groups, key, &partition);
    ends->len = 0;
    task->seen_idx = wal_commit_idx(events->wal);
    for (uint32_t i = 0; i < count;
         i++, partition = partition_after(partition, groups->bucket_count)) {
        const uint64_t watermark = commit_partition(&events->partitions, partition)->watermark;
        BUF_PUSH(uint64_t, ends, gives ? watermark : wal_next_seq(events->wal, partition));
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

/* Step 4. Returns ERR_AGAIN if the task must wait for room in the log. */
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
        if (task->req->op == GROUP_MOVE ||
            (task->req->op == GROUP_CONFIGURE && (task->req->number & SETTING_FILTER) != 0)) {
            lag_forget(consumers, group);
            wakeups_on_move(group);
        }
        if (task->req->op == GROUP_NACK && task->req->number != NACK_SILENT)
            keep_reasons(groups, decision);
        if (decision->is_limited)
            group_metrics_warn(events, groups, group);
    }
    if (decision->needs_entry) {
        ledger_on_decided(consumers->ledger, changes, decision->now_ns);
    } else if (task->req->op == GROUP_DROP_CONSUMER && group != NULL &&
               decision->consumer != NULL) {
        groups_drop_asker(groups, group, group_find_consumer(group, task->req->consumer));
    } else {
        /* The changes need no log entry: they only move cursors past events that the group doesn't
         * deliver. */
        groups_look_on(groups, changes);
    }
    if (task->req->op == GROUP_READ && group != NULL &&
        (decision->needs_entry || decision->is_limited) &&
        rules_is_full(&consumers->settings, groups, group))
        deleted_pending_on_full(consumers, group, decision->now_ns);
    const struct group *created = task->req->op == GROUP_CREATE && group == NULL
                                      ? groups_find(groups, task->req->key, task->req->group)
                                      : NULL;
    if (created != NULL)
        group_pack_filter(created, &task->filter);
    /* Scans with this filter remember from now on which new events it rejects. */
    if (created != NULL ||
        (task->req->op == GROUP_READ && group != NULL && decision->found.len == 0))
        skips_open_for_group(&events->partitions, buf_span(&task->filter));
    /* GROUP_WAKE means that consumers block in the requesting netd, which is told when to read
     * again. */
    if (task->req->op == GROUP_READ && group != NULL && decision->reply.outcome != GROUP_TOO_MANY) {
        wakeups_on_read(&consumers->wakeups, group, task->request.link, decision, task->seen_idx,
                        wal_commit_idx(events->wal));
        decision->reply.will_wake = (task->req->flags & GROUP_WAKE) != 0;
    }
    answer(task, decision->needs_entry);
    return ERR_OK;
}

/* A NACK without a reason removes the event's earlier reason. */
static void keep_reasons(struct groups *groups, const struct decision *decision)
{
    struct span places = decision->req->places;
    for (struct group_place place; place_next(&places, &place);) {
        if (group_find_pending(decision->group, place) != NULL)
            reasons_set(&groups->reasons, decision->group->number, place, decision->req->reason);
    }
}

static void answer(struct group_task *task, bool wrote)
{
    struct consumers *consumers = task->consumers;
    struct events *events = consumers->events;
    struct msg_group_reply *reply = &consumers->decision.reply;
    reply->req_id = task->req->req_id;
    reply->found = buf_span(&consumers->decision.found);
    reply->idle = buf_span(&consumers->decision.idle);
    struct buf *out = answers_begin(&events->answers, task->request.link, reply->req_id, !wrote);
    if (out == NULL)
        return;
    msg_pack_group_reply(out, reply);
    answers_end(&events->answers);
}
