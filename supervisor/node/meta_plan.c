/* Converts the plan of a split between its message and the object "split" in meta.json. `nodes`
 * lists each child's replicas. A plan from the file passes the same checks as one from another
 * process, or gives ERR_CORRUPT. */
#include "supervisor/node/meta_plan.h"

#include <ctype.h>
#include <string.h>

#include "common/assert.h"
#include "common/generation.h"
#include "proto/names.h"

#define PLAN_JSON "{s:I, s:s, s:s, s:s, s:I, s:I, s:o, s:I, s:s}"

static bool take_plan(struct meta *meta, json_t *json);
static bool take_children(const json_t *children, struct msg_split_plan *plan, struct buf *nodes);
static bool take_generation(const json_t *json, uint64_t *ret_generation);

enum err meta_plan_read(struct meta *meta, const char *path, struct buf *error)
{
    const json_t *json = json_object_get(meta->json, "split");
    const json_t *next = json_object_get(json, "next");
    const json_t *parent = json_object_get(json, "parent_generation");
    struct split_state *state = &meta->split;
    *state = (struct split_state){.next_generation = GENERATION_NONE,
                                  .parent_generation = GENERATION_NONE,
                                  .has_previous = json_is_true(json_object_get(json, "previous")),
                                  .is_swapping = json_is_true(json_object_get(json, "swapping"))};
    if (json == NULL)
        return ERR_OK;
    const bool has_valid_next =
        next == NULL ||
        (take_generation(json_object_get(next, "generation"), &state->next_generation) &&
         json_is_array(json_object_get(next, "logs")));
    const bool has_valid_parent =
        parent == NULL || take_generation(parent, &state->parent_generation);
    if (!has_valid_next || !has_valid_parent || !take_plan(meta, json_object_get(json, "plan"))) {
        buf_printf(error, "%s: split: expected the plan that `sierradb cluster buckets` stored\n",
                   path);
        return ERR_CORRUPT;
    }
    if (split_generation_after(&state->plan) != meta->generation)
        meta_drop_split(meta);
    buf_append_span(&meta->saved_plan, buf_span(&meta->packed_plan));
    return ERR_OK;
}

json_t *meta_plan_json(const struct msg_split_plan *plan)
{
    json_t *children = json_array();
    for (uint32_t child = 0; plan->replicas > 0 && child < plan->children; child++) {
        const struct placement nodes = split_nodes(plan, child);
        json_t *list = json_array();
        for (uint32_t i = 0; i < nodes.count; i++)
            json_array_append_new(list, json_integer(nodes.nodes[i]));
        json_array_append_new(children, list);
    }
    char reason[SPLIT_REASON_LEN_MAX + 1] = "";
    /* Only ASCII is kept, because another node may have cut the text within a character. */
    for (size_t i = 0; i < plan->reason.len; i++)
        reason[i] = isprint(plan->reason.ptr[i]) ? (char)plan->reason.ptr[i] : '?';
    json_t *json = json_pack(
        PLAN_JSON, "number", (json_int_t)plan->number, "phase", split_phase_name(plan->phase),
        "generation", generation_name(plan->generation).text, "next_generation",
        generation_name(plan->next_generation).text, "parents", (json_int_t)plan->parents,
        "children", (json_int_t)plan->children, "nodes", children, "child_bytes",
        (json_int_t)plan->child_bytes, "reason", reason);
    ASSERT(json != NULL);
    return json;
}

void meta_plan_keep(struct meta *meta, const struct msg_split_plan *plan)
{
    meta->packed_plan.len = 0;
    msg_pack_split_plan(&meta->packed_plan, plan);
    ASSERT(split_plan_read(buf_span(&meta->packed_plan), &meta->split.plan));
}

void meta_drop_split(struct meta *meta)
{
    json_object_del(meta->json, "split");
    meta->split = (struct split_state){.next_generation = GENERATION_NONE,
                                       .parent_generation = GENERATION_NONE};
    meta->packed_plan.len = 0;
}

static bool take_plan(struct meta *meta, json_t *json)
{
    json_int_t number = 0;
    json_int_t parents = 0;
    json_int_t children = 0;
    json_int_t child_bytes = 0;
    const char *phase = NULL;
    const char *generation = NULL;
    const char *next_generation = NULL;
    const char *reason = NULL;
    json_t *nodes_json = NULL;
    if (json_unpack(json, PLAN_JSON, "number", &number, "phase", &phase, "generation", &generation,
                    "next_generation", &next_generation, "parents", &parents, "children", &children,
                    "nodes", &nodes_json, "child_bytes", &child_bytes, "reason", &reason) != 0)
        return false;
    struct msg_split_plan plan = {.number = (uint64_t)number,
                                  .parents = (uint64_t)parents,
                                  .children = (uint64_t)children,
                                  .child_bytes = (uint64_t)child_bytes,
                                  .reason = span_str(reason)};
    while (plan.phase <= SPLIT_SWITCHED && strcmp(phase, split_phase_name(plan.phase)) != 0)
        plan.phase++;
    struct buf nodes = {0};
    const bool is_valid = generation_parse(generation, &plan.generation) &&
                          generation_parse(next_generation, &plan.next_generation) &&
                          take_children(nodes_json, &plan, &nodes) && split_plan_is_valid(&plan);
    if (is_valid)
        meta_plan_keep(meta, &plan);
    buf_release(&nodes);
    return is_valid;
}

/* plan->nodes becomes a view of `nodes`. */
static bool take_children(const json_t *children, struct msg_split_plan *plan, struct buf *nodes)
{
    plan->replicas = json_array_size(json_array_get(children, 0));
    for (size_t child = 0; child < json_array_size(children); child++) {
        const json_t *list = json_array_get(children, child);
        struct placement placement = {0};
        if (json_array_size(list) != plan->replicas || plan->replicas > REPLICAS_MAX)
            return false;
        for (; placement.count < plan->replicas; placement.count++) {
            const json_t *node = json_array_get(list, placement.count);
            if (!json_is_integer(node) || (uint64_t)json_integer_value(node) >= NODE_COUNT_MAX)
                return false;
            placement.nodes[placement.count] = (uint32_t)json_integer_value(node);
        }
        split_add_nodes(nodes, &placement);
    }
    plan->nodes = buf_span(nodes);
    return true;
}

static bool take_generation(const json_t *json, uint64_t *ret_generation)
{
    return json_is_string(json) && generation_parse(json_string_value(json), ret_generation);
}
