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
 * Only meta.c and meta_split.c use these functions. */
#pragma once

#include "supervisor/node/meta.h"

/* Sets meta->split and the packed plans from meta->json. A plan of another generation is dropped.
 */
enum err meta_plan_read(struct meta *meta, const char *path, struct buf *error);
/* Returns a new JSON object for the key "plan". */
json_t *meta_plan_json(const struct msg_split_plan *plan);
/* Copies the plan to meta->split and meta->packed_plan, of which it must not be a view. */
void meta_plan_keep(struct meta *meta, const struct msg_split_plan *plan);
