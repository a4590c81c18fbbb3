/* When faults have ended: every outcome is learned; then each client appends once more; then each
 * replica's whole log is read, and some more from everywhere. */
#include "tests/sim/cluster/cl_client_internal.h"

#define FINAL_READS 12u

static bool all_have_appended(const struct cl_client *client);
static void begin_logs(struct cl_client *client);
static uint64_t count_committed(const struct cl_client *client);
static void read_next_log(struct cl_client *client);

void cl_client_finish(struct cl_client *client)
{
    client->finish = FINISH_OUTCOMES;
    netd_reach(client, CL_NO_NODE);
    client_plan_turn(client, MS);
}

void finish_turn(struct cl_client *client)
{
    if (client->request_count > 0 || !cross_is_idle(client))
        return;
    switch (client->finish) {
    case FINISH_OUTCOMES:
        client->finish = FINISH_APPEND;
        client_send(client, request_new_append(client, request_invent_tx(client), 0));
        return;
    case FINISH_APPEND:
        client->finish = FINISH_READS;
        return;
    case FINISH_READS:
        if (!all_have_appended(client) || oracle_holds_keys(client->cluster->oracle))
            return;
        if (client->finish_reads++ < FINAL_READS)
            client_send(client, client->model->has_tags && client->finish_reads % 2 == 0
                                    ? tags_invent_query(client)
                                    : request_invent_read(client));
        else
            begin_logs(client);
        return;
    case FINISH_LOGS:
        read_next_log(client);
        return;
    case FINISH_DONE:
        if (client->finish_events != count_committed(client)) /* a rule by age has deleted */
            begin_logs(client);
        return;
    case FINISH_NOT:
        return;
    }
}

static bool all_have_appended(const struct cl_client *client)
{
    const struct cluster *cluster = client->cluster;
    for (uint32_t i = 0; i < cluster->swarm.clients; i++) {
        if (cluster->clients[i]->finish < FINISH_READS)
            return false;
    }
    return true;
}

static void begin_logs(struct cl_client *client)
{
    client->finish = FINISH_LOGS;
    client->finish_replica = 0;
    client->finish_partition = client->cluster->swarm.config.bucket;
    client->finish_events = count_committed(client);
    client->worker.drained = 0;
    client->worker.drains = false;
}

static uint64_t count_committed(const struct cl_client *client)
{
    uint64_t count = 0;
    const bool may_grow = client->workload->delete_chance > 0 || client->workload->cross.chance > 0;
    for (uint32_t p = 0; p < client->model->partition_count && may_grow; p++)
        count += oracle_committed(client->cluster->oracle, p);
    return count;
}

/* The clients share the replicas. Each is read while its client reaches no other. */
static void read_next_log(struct cl_client *client)
{
    const struct cl_swarm *swarm = &client->cluster->swarm;
    const struct bucket_config *config = &swarm->config;
    const struct cl_nodes *replicas = &client->cluster->wanted;
    while (client->finish_replica < replicas->count &&
           (client->finish_replica % swarm->clients != client->index ||
            client->finish_partition >= config->partition_count)) {
        client->finish_replica++;
        client->finish_partition = config->bucket;
    }
    if (client->finish_replica == replicas->count) {
        netd_reach(client, CL_NO_NODE);
        client->finish = FINISH_DONE;
        return;
    }
    netd_reach(client, replicas->list[client->finish_replica]);
    client_send(client, request_new_log_scan(client, client->finish_partition));
    client->finish_partition += config->bucket_count;
}

bool cl_client_idle(const struct cl_client *client)
{
    return client->finish == FINISH_DONE && client->request_count == 0 &&
           client->finish_events == count_committed(client) &&
           subscriptions_find_behind(client) == NULL && worker_is_idle(client) &&
           (!client->cluster->swarm.faults[CL_ORDER] ||
            (positions_are_idle(client) && readers_are_idle(client)));
}

void cl_client_describe(const struct cl_client *client, struct buf *out)
{
    static const char *const stages[] = {"work",           "outcomes", "its last append",
                                         "the last reads", "logs",     "nothing"};
    const struct cl_source *behind = subscriptions_find_behind(client);
    buf_printf(out, "for %s", stages[client->finish]);
    if (client->request_count > 0)
        buf_printf(out, ", %u requests (%s, tx %u)", client->request_count,
                   msg_name(client->requests[0]->call.msg.tag), client->requests[0]->tx);
    for (uint32_t i = 0; i < CL_CROSS_CALLS; i++) {
        if (client->cross.calls[i].cross != NULL)
            buf_printf(out, ", transaction %u", client->cross.calls[i].cross->index);
    }
    if (!worker_is_idle(client))
        buf_printf(out, ", group %u", client->worker.drained);
    if (client->positions.are_on && !readers_are_idle(client))
        buf_printf(out, ", ordered readers (the one that follows is at %lu of %lu)",
                   client->readers.list[0].next, oracle_last_position(client->cluster->oracle));
    if (behind != NULL)
        buf_printf(out, ", event %lu of p%u in a subscription (stream %d)", behind->next,
                   behind->partition, (int)behind->stream);
}
