/* The notes of `status` and `cluster status` on consumer groups with parked events. Pure.
 *
 * Both setters write status["parked_groups"], a list of {"key","name","parked"}. Key and name are
 * percent-encoded, as in INFO. */
#pragma once

#include <jansson.h>

#include "proto/messages.h"

/* From the statistics of the buckets that this node leads. */
void parked_notes_set_own(json_t *status, const struct msg_status_reply *reply);
/* From INFO's section `groups`, which covers the whole cluster. */
void parked_notes_set_all(json_t *status, struct span section);
void parked_notes_print(const json_t *status, unsigned columns, struct buf *out);
