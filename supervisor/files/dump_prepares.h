/* What `sierradb dump` prints of transactions over several keys. */
#pragma once

#include "common/bytes.h"

/* Both end the line of this entry. A prepare's keys and events follow on lines of their own. */
void dump_prepare(struct span record, bool payload);
void dump_settled(struct span record);
/* A segment's file `holds`. Returns the exit status. */
int dump_holds_file(struct span bytes);
