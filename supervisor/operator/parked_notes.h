/* The notes of `status` and `cluster status` on consumer groups with parked events (dead
 * letters). The module is pure.
 *
 * Both setters write status["parked_groups"], a list of {"key","name","parked"}. Key and name are
 * percent-encoded, as in INFO. */
#pragma once

#include <jansson.h>

#include "proto/messages.h"

/* Takes the counts from the statistics of the buckets that this node leads. */
void parked_notes_set_own(json_t *status, const struct msg_status_reply *reply);
/* Takes the counts from INFO's section `groups`, which covers the whole cluster. */
void parked_notes_set_all(json_t *status, struct span section);
/* Appends a note with the commands to run for each of the first few groups, and counts the rest. */
void parked_notes_print(const json_t *status, unsigned columns, struct buf *out);
