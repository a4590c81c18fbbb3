/* Acknowledges a consumer group's events in the same transaction as appends (XACK in MULTI), on the
 * bucket's leader. With APPEND_PREPARES, the request is the first phase of a two-phase commit: it
 * is only checked, and acks_settle makes the changes later.
 *
 * That the events are pending is a condition of the transaction. Their acknowledgement is stored in
 * the transaction's own entry, or in the ENTRY_SETTLED of its prepare. The appends and the
 * acknowledgement therefore commit together or not at all. Of several consumers that have worked on
 * one event, only the first can commit, so the event takes effect once. */
#include "bucketd/core/consumers/consumers.h"

static struct groups *begin(struct consumers *consumers);
static enum err check_group(struct consumers *consumers, const struct msg_append_req *req,
                            const struct rec_group_acks *acks, struct groups *groups,
                            uint64_t *label);
static void refuse(struct events *events, uint32_t link, struct msg_fail_reply reply, enum err err,
                   const struct rec_group_acks *acks);

bool acks_check(struct consumers *consumers, uint32_t link, const struct msg_append_req *req)
{
    struct events *events = consumers->events;
    struct decision *decision = &consumers->decision;
    struct span list = req->acks;
    struct rec_group_acks acks = {0};
    struct msg_fail_reply refusal = {.req_id = req->req_id};
    struct groups *groups = begin(consumers);
    enum err err = groups != NULL ? ERR_OK : ERR_READ;
    while (err == ERR_OK && list.len > 0)
        err = rec_next_group_acks(&list, &acks) == ERR_OK
                  ? check_group(consumers, req, &acks, groups, &refusal.label)
                  : ERR_INVALID;
    if (err != ERR_OK)
        refuse(events, link, refusal, err, &acks);
    if ((req->flags & APPEND_PREPARES) == 0)
        events->append.events[0].acks = buf_span(&decision->changes.bytes);
    return err == ERR_OK;
}

enum err acks_settle(struct consumers *consumers, struct span list, struct span *ret_changes)
{
    struct decision *decision = &consumers->decision;
    struct rec_group_acks acks;
    decision->groups = begin(consumers);
    if (decision->groups == NULL)
        return ERR_READ;
    while (rec_next_group_acks(&list, &acks) == ERR_OK) {
        struct group *group = groups_find(decision->groups, acks.key, acks.group);
        if (group == NULL)
            continue;
        decision->group = group;
        rules_settle(decision, acks.places);
        decision_renew_leases(decision, group);
    }
    *ret_changes = buf_span(&decision->changes.bytes);
    return ERR_OK;
}

/* Begins a decision. Returns the leader's groups, with its uncommitted changes, or NULL if
 * corruption has lost them. */
static struct groups *begin(struct consumers *consumers)
{
    struct events *events = consumers->events;
    struct decision *decision = &consumers->decision;
    decision_begin(decision);
    decision->now_ns = events->env->ops->now_ns(events->env);
    return ledger_newest(consumers->ledger, decision->now_ns);
}

/* Returns ERR_CHANGED if a ticket is stale, an event isn't pending, or an earlier one with its
 * ordering key would stay pending. *label tells the client which ticket has failed. */
static enum err check_group(struct consumers *consumers, const struct msg_append_req *req,
                            const struct rec_group_acks *acks, struct groups *groups,
                            uint64_t *label)
{
    struct decision *decision = &consumers->decision;
    struct group *group = groups_find(groups, acks->key, acks->group);
    if (group == NULL)
        return ERR_NOGROUP;
    decision->groups = groups;
    decision->group = group;
    if (!tickets_hold(decision, acks->tickets, label))
        return ERR_CHANGED;
    enum err err = (req->flags & APPEND_PREPARES) != 0
                       ? rules_prepare(decision, acks->places)
                       : rules_commit(decision, acks->places, &req->partition_key);
    if (err == ERR_OK)
        decision_renew_leases(decision, group);
    return err;
}

/* A newer leader might accept the request, so the refusal waits for a proof that this replica still
 * leads. */
static void refuse(struct events *events, uint32_t link, struct msg_fail_reply reply, enum err err,
                   const struct rec_group_acks *acks)
{
    struct buf text = {0};
    if (err == ERR_NOGROUP)
        buf_printf(&text, "No such key '%.*s' or consumer group '%.*s'", (int)acks->key.len,
                   (const char *)acks->key.ptr, (int)acks->group.len,
                   (const char *)acks->group.ptr);
    else
        buf_printf(&text, "%s", err_text(err));
    events->counts.conflicts += err == ERR_CHANGED;
    reply.error = err;
    reply.text = buf_span(&text);
    answers_refuse(&events->answers, link, &reply, true);
    buf_release(&text);
}
