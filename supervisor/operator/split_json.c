/* Builds the JSON object of a split's plan. Scripts rely on its keys: none may be renamed or left
 * out. */
#include "supervisor/operator/split_json.h"

#include "common/assert.h"
#include "common/generation.h"
#include "proto/archive.h"
#include "proto/names.h"
#include "proto/split.h"
#include "supervisor/operator/lossy_json.h"

static json_t *nodes_json(const struct msg_split_plan *plan);

json_t *split_json(const struct msg_cluster_reply *cluster)
{
    struct span list = cluster->split;
    struct rec_report_split report;
    struct msg_split_plan plan;
    if (rec_next_report_split(&list, &report) != ERR_OK || !split_plan_read(report.plan, &plan))
        return NULL;
    const uint64_t percent = plan.phase == SPLIT_SWITCHED ? 100 : report.permille / 10;
    json_t *json = json_pack("{s:I, s:s, s:I, s:I, s:I, s:I, s:o, s:o, s:o}", "number",
                             (json_int_t)plan.number, "phase", split_phase_name(plan.phase), "from",
                             (json_int_t)plan.parents, "to", (json_int_t)plan.children, "percent",
                             (json_int_t)percent, "failed_rounds", (json_int_t)report.rounds,
                             "waits_for", lossy_json(report.waits_for), "reason",
                             lossy_json(plan.reason), "nodes", nodes_json(&plan));
    ASSERT(json != NULL);
    json_object_set_new(json, "spreading", json_boolean(report.is_spreading != 0));
    if (archive_is_on(cluster)) {
        json_object_set_new(json, "generation", json_string(generation_name(plan.generation).text));
        json_object_set_new(json, "next_generation",
                            json_string(generation_name(plan.next_generation).text));
    }
    return json;
}

static json_t *nodes_json(const struct msg_split_plan *plan)
{
    uint32_t counts[NODE_COUNT_MAX] = {0};
    for (uint32_t child = 0; plan->replicas > 0 && child < plan->children; child++) {
        const struct placement nodes = split_nodes(plan, child);
        for (uint32_t i = 0; i < nodes.count; i++)
            counts[nodes.nodes[i]]++;
    }
    json_t *nodes = json_array();
    for (uint32_t node = 0; node < NODE_COUNT_MAX; node++) {
        const uint64_t bytes = counts[node] * plan->child_bytes;
        if (counts[node] > 0)
            json_array_append_new(nodes,
                                  json_pack("{s:I, s:I, s:I}", "node", (json_int_t)node, "replicas",
                                            (json_int_t)counts[node], "bytes", (json_int_t)bytes));
    }
    return nodes;
}
