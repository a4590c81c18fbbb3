/* Prints the changes of consumer groups as text, for `sierradb dump`. They come from a log entry or
 * from a segment's snapshot. */
#pragma once

#include "common/bytes.h"

/* Prints a line for each change. Stops and returns false at one that can't be parsed. */
bool dump_changes(struct span changes);
/* Prints a segment's snapshot file `groups`. Returns the exit status. */
int dump_groups_file(struct span bytes);
