/* The changes that a split makes to meta.json, whose object "split" has:
 *
 *   plan               the newest plan for replacing the buckets (parents) by more (children)
 *   next               DIR/next holds children of this generation, and these have begun their logs
 *   previous           DIR/previous holds replaced parents, or is about to
 *   swapping           the store has switched, but the directories may not be renamed yet
 *   parent_generation  the store's generation before its last switch
 *
 * Most functions change the JSON and meta->split alike, and leave the saving to the caller. Only
 * meta_switch writes the file, and the node then reloads. A plan with the number 0 is a switch that
 * the node has missed, and has learned of from a peer's hello. */
#include "common/assert.h"
#include "common/generation.h"
#include "supervisor/node/meta_plan.h"

static json_t *changed_json(struct meta *meta);
static json_t *staged_logs(const struct meta *meta);
static json_t *logs_after(const struct meta *meta, const struct msg_split_plan *plan);

/* An empty node obeys any switch that a hello tells of, as if it began in the node's own
 * generation. If the node passed that on, a store that really has this generation would delete its
 * buckets. So a plan from a hello records no parent_generation. */
void meta_set_plan(struct meta *meta, const struct msg_split_plan *plan)
{
    json_t *json = changed_json(meta);
    json_object_set_new(json, "plan", meta_plan_json(plan));
    meta_set_generation(meta, split_generation_after(plan));
    if (plan->phase == SPLIT_SWITCHED) {
        meta->split.parent_generation = plan->number > 0 ? plan->generation : GENERATION_NONE;
        json_object_del(json, "parent_generation");
        if (plan->number > 0)
            json_object_set_new(json, "parent_generation",
                                json_string(generation_name(plan->generation).text));
        meta_allow_lower_count(meta);
    }
    meta_plan_keep(meta, plan);
}

/* The write is made from a copy, so a failure leaves `meta` as the running processes need it. */
enum err meta_switch(struct meta *meta, const struct msg_split_plan *plan, struct buf *error)
{
    struct meta after = *meta;
    struct msg_split_plan switched = *plan;
    if (plan->generation == GENERATION_NONE) /* the file has no name for that */
        switched.generation = meta->generation;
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

/* Returns the object "split", and marks the file as unsaved. */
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

/* Returns the children that must have a log here after the switch. A single node has built every
 * child itself. If one of them is missing, that is a loss, and the node must not begin an empty log
 * while the parents are deleted. */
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
