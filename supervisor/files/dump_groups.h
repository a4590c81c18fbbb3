/* What `sierradb dump` prints of consumer groups. */
#pragma once

#include "common/bytes.h"

/* A line for each change. False: the rest can't be read. */
bool dump_changes(struct span changes);
/* A segment's file `groups`. Returns the exit status. */
int dump_groups_file(struct span bytes);
