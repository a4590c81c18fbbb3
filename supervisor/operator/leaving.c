/* A removed node that is alive is empty once it has told what it holds, and no replica is listed on
 * it. An unreachable one is empty only if none has been listed for LEAVING_AWAY_MS, all replicas
 * that stay are known, and none is moving. */
#include "supervisor/operator/leaving.h"

void leaving_look(struct leaving *leaving, const struct msg_cluster_reply *reply, uint64_t now_ms)
{
    struct leaving now = {.node = leaving->node};
    bool has_told = false, is_in_split = false;
    struct rec_report_node its;
    for (struct span list = reply->nodes; rec_next_report_node(&list, &its) == ERR_OK;) {
        if (its.node != now.node)
            continue;
        now.alive = its.alive;
        now.taken_back = its.removed == 0;
        has_told = its.holds_unknown == 0;
        is_in_split = its.has_split_copies != 0;
    }
    uint64_t unheard = 0;
    struct rec_report_replica copy;
    for (struct span list = reply->replicas; rec_next_report_replica(&list, &copy) == ERR_OK;) {
        now.moves += copy.node == now.node && copy.change == COPY_GOES;
        now.stays += copy.node == now.node && copy.change != COPY_GOES;
        if (!copy.known && copy.change == COPY_STAYS)
            unheard = copy.node + 1;
    }
    bool none_known = now.moves + now.stays == 0;
    now.empty = now.alive && has_told && none_known;
    now.awaits_split = now.alive && none_known && is_in_split;

    /* An unreachable node can't say what it holds. Its replicas don't matter once all that should
     * stay are known to vote. */
    now.missed = !now.alive && none_known;
    now.missed_ms = leaving->missed ? leaving->missed_ms : now_ms;
    if (now.missed && now_ms - now.missed_ms >= LEAVING_AWAY_MS) {
        now.unheard = unheard;
        now.empty = unheard == 0 && reply->moving.len == 0;
    }
    *leaving = now;
}
