/* Removes a consumer group's consumers that rules_sweep finds idle. Once an hour, the leader goes
 * through all groups, whether or not anybody reads them: the limit on consumers is the bucket's, so
 * the dead ones of an abandoned group would lock new ones out of all the others. Each turn looks at
 * a bounded number of groups, and writes at most one entry. */
#include "bucketd/core/consumers/consumers.h"

#define SWEEP_EVERY_NS (3600000 * NS_PER_MS)
/* The pause when the log had no room, or this replica may not decide, as a leader before its first
 * commit. */
#define RETRY_NS        (1000 * NS_PER_MS)
#define GROUPS_PER_TURN 256U

static uint64_t sweep_some(struct consumers *consumers, uint64_t now_ns);

uint64_t idle_consumers_turn(struct consumers *consumers)
{
    struct env *env = consumers->events->env;
    if (consumers->ledger->newest.consumers == 0)
        return UINT64_MAX;
    const uint64_t now_ns = env->ops->now_ns(env);
    if (now_ns >= consumers->sweep_at_ns)
        consumers->sweep_at_ns = sweep_some(consumers, now_ns);
    return consumers->sweep_at_ns;
}

/* Returns when to go on. A group that has yielded changes is looked at again, since it may have
 * more idle consumers than one decision takes. */
static uint64_t sweep_some(struct consumers *consumers, uint64_t now_ns)
{
    struct groups *groups = &consumers->ledger->newest;
    struct decision *decision = &consumers->decision;
    if (!groups_may_decide(consumers))
        return now_ns + RETRY_NS;
    decision_begin(decision);
    decision->now_ns = now_ns;
    for (uint32_t i = 0; i < GROUPS_PER_TURN; i++, consumers->swept_groups++) {
        if (consumers->swept_groups >= groups_count(groups)) {
            consumers->swept_groups = 0;
            return now_ns + SWEEP_EVERY_NS;
        }
        struct group *group = groups_at(groups, consumers->swept_groups);
        decision->group = group;
        rules_sweep(decision, groups, group);
        if (!decision->needs_entry)
            continue;
        const struct span changes = buf_span(&decision->changes.bytes);
        if (group_batch_add(consumers, changes) != ERR_OK)
            return now_ns + RETRY_NS;
        ledger_on_decided(consumers->ledger, changes, now_ns);
        group_batch_write(consumers);
        break;
    }
    return now_ns;
}
