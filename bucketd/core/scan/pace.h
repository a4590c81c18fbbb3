/* Gives appends priority over filtered readers that examine much and find nothing. While appends
 * arrive, such a reader ends its chunk early, and *rests* before it replies. Budgets grow with the
 * rate of appends, so that a reader still catches up with the log. Pacing changes when a chunk
 * ends, never which events it has. */
#pragma once

#include "bucketd/core/scan/reader.h"

/* Sets the reader's cost_max and rests_at by the rate at which events arrive. */
void pace_begin(struct scans *scans, struct reader *reader, bool gentle);
/* Is called between two events. Returns true if the reader now rests: its chunk is complete, and it
 * will be resumed as after a read of the disk. */
bool pace_rests(struct scans *scans, struct reader *reader);
/* Resumes the readers whose rest is over. Returns the time at which it must run again. */
uint64_t pace_turn(struct scans *scans);
