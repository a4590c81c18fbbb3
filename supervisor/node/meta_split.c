/* The part of meta.json about splits (split_rules.h), which a store without a plan lacks:
 *
 *   "split": {
 *     "plan": {"number": 1, "phase": "open", "generation": "initial", "next_generation": "2027...",
 *              "parents": 4, "children": 16, "nodes": [[0, 1, 2], ...], "child_bytes": 1000,
 *              "reason": ""},
 *     "next": {"generation": "2027...", "logs": [0, 3]},
 *     "parent_generation": "initial", "previous": true, "swapping": true
 *   }
 *
 * Each function changes the JSON and meta->split alike. */
#include <string.h>

#include "common/assert.h"
#include "common/data_format.h"
#include "common/generation.h"
#include "proto/names.h"
#include "supervisor/node/meta.h"

#define PLAN_JSON "{s:I, s:s, s:s, s:s, s:I, s:I, s:o, s:I, s:s}"

static json_t *changed_json(struct meta *meta);
static json_t *staged_logs(const struct meta *meta);
static json_t *logs_after(const struct meta *meta, const struct msg_split_plan *plan);
static json_t *plan_json(const struct msg_split_plan *plan);
static bool take_plan(struct meta *meta, json_t *json);
static bool take_children(const json_t *children, struct msg_split_plan *plan, struct buf *nodes);
static bool take_generation(const json_t *json, uint64_t *ret_generation);
static void keep_plan(struct meta *meta, const struct msg_split_plan *plan);

enum err meta_take_split(struct meta *meta, const char *path, struct buf *error)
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
         json_is_array(staged_logs(meta)));
    const bool has_valid_parent =
        parent == NULL ? !state->is_swapping : take_generation(parent, &state->parent_generation);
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

void meta_set_plan(struct meta *meta, const struct msg_split_plan *plan)
{
    json_t *json = changed_json(meta);
    json_object_set_new(json, "plan", plan_json(plan));
    meta_set_generation(meta, split_generation_after(plan));
    meta_raise_format(meta, DATA_FORMAT_SPLIT);
    if (plan->phase == SPLIT_SWITCHED) {
        json_object_set_new(json, "parent_generation",
                            json_string(generation_name(plan->generation).text));
        meta->split.parent_generation = plan->generation;
        meta_allow_lower_count(meta);
    }
    keep_plan(meta, plan);
}

/* The write is made from a copy, so a failure leaves `meta` as the running processes need it. */
enum err meta_switch(struct meta *meta, const struct msg_split_plan *plan, struct buf *error)
{
    struct meta after = *meta;
    struct msg_split_plan switched = *plan;
    if (plan->number == 0 && plan->next_generation == meta->split.plan.next_generation) {
        switched = meta->split.plan; /* the stored plan has all that a hello leaves out */
        switched.phase = SPLIT_SWITCHED;
    }
    after.json = json_deep_copy(meta->json);
    after.packed_plan = after.saved_plan = (struct buf){0};
    ASSERT(after.json != NULL);
    meta_set_plan(&after, &switched);
    json_object_set_new(after.json, "bucket", json_pack("{s:i}", "count", (int)plan->children));
    json_object_set_new(after.json, "logs", logs_after(meta, plan));
    json_object_set_new(changed_json(&after), "previous", json_true());
    json_object_set_new(changed_json(&after), "swapping", json_true());
    after.roster.is_even = true;
    meta_on_roster(&after);
    const enum err err = meta_save(&after, error);
    meta->is_superseded = err == ERR_OK;
    json_decref(after.json);
    buf_release(&after.packed_plan);
    buf_release(&after.saved_plan);
    return err;
}

void meta_end_swap(struct meta *meta)
{
    json_object_del(changed_json(meta), "swapping");
    meta->split.is_swapping = false;
}

void meta_record_next(struct meta *meta)
{
    meta->split.next_generation = meta->split.plan.next_generation;
    json_object_set_new(changed_json(meta), "next",
                        json_pack("{s:s, s:[]}", "generation",
                                  generation_name(meta->split.next_generation).text, "logs"));
}

void meta_forget_next(struct meta *meta)
{
    json_object_del(changed_json(meta), "next");
    meta->split.next_generation = GENERATION_NONE;
}

void meta_forget_previous(struct meta *meta)
{
    json_object_del(changed_json(meta), "previous");
    meta->split.has_previous = false;
}

bool meta_had_staged_log(const struct meta *meta, uint32_t child)
{
    return meta_list_has(staged_logs(meta), child);
}

void meta_add_staged_log(struct meta *meta, uint32_t child)
{
    if (!meta_had_staged_log(meta, child))
        meta->unsaved |= json_array_append_new(staged_logs(meta), json_integer(child)) == 0;
}

void meta_drop_split(struct meta *meta)
{
    json_object_del(meta->json, "split");
    meta->split = (struct split_state){.next_generation = GENERATION_NONE,
                                       .parent_generation = GENERATION_NONE};
    meta->packed_plan.len = 0;
}

/* Returns the object for a change. */
static json_t *changed_json(struct meta *meta)
{
    if (json_object_get(meta->json, "split") == NULL)
        json_object_set_new(meta->json, "split", json_object());
    meta->unsaved = true;
    return json_object_get(meta->json, "split");
}

static json_t *staged_logs(const struct meta *meta)
{
    return json_object_get(json_object_get(json_object_get(meta->json, "split"), "next"), "logs");
}

/* A single node has divided every child itself. If one of them is missing, that is a loss, and it
 * must not begin an empty log while the parents are deleted. */
static json_t *logs_after(const struct meta *meta, const struct msg_split_plan *plan)
{
    const bool is_single = meta->node_count == 1 && !meta->listed;
    const bool has_children = meta->split.next_generation == plan->next_generation;
    json_t *logs = json_array();
    for (uint32_t child = 0; child < plan->children; child++) {
        if (is_single || (has_children && meta_had_staged_log(meta, child)))
            json_array_append_new(logs, json_integer(child));
    }
    return logs;
}

static json_t *plan_json(const struct msg_split_plan *plan)
{
    json_t *children = json_array();
    for (uint32_t child = 0; plan->replicas > 0 && child < plan->children; child++) {
        const struct placement nodes = split_nodes(plan, child);
        json_t *list = json_array();
        for (uint32_t i = 0; i < nodes.count; i++)
            json_array_append_new(list, json_integer(nodes.nodes[i]));
        json_array_append_new(children, list);
    }
    json_t *json = json_pack(
        PLAN_JSON, "number", (json_int_t)plan->number, "phase", split_phase_name(plan->phase),
        "generation", generation_name(plan->generation).text, "next_generation",
        generation_name(plan->next_generation).text, "parents", (json_int_t)plan->parents,
        "children", (json_int_t)plan->children, "nodes", children, "child_bytes",
        (json_int_t)plan->child_bytes, "reason", "");
    ASSERT(json != NULL);
    /* The reason stays empty if it isn't UTF-8. */
    json_object_set_new(json, "reason",
                        json_stringn((const char *)plan->reason.ptr, plan->reason.len));
    return json;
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
        keep_plan(meta, &plan);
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

/* The plan must not be a view of meta->packed_plan. */
static void keep_plan(struct meta *meta, const struct msg_split_plan *plan)
{
    meta->packed_plan.len = 0;
    msg_pack_split_plan(&meta->packed_plan, plan);
    ASSERT(split_plan_read(buf_span(&meta->packed_plan), &meta->split.plan));
}
