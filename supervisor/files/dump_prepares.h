/* What `sierradb dump` prints of events, and of transactions over several keys, which prepare them.
 */
#pragma once

#include "bucketd/core/log/log.h"
#include "supervisor/files/dump_line.h"

/* Every entry's line begins so. */
#define DUMP_ENTRY_LAYOUT                                                                          \
    "  @{offset} entry {idx}: {kind}, term {term}, bytes {bytes}, chain {chain}"

/* These end the entry's line. Its events, and a prepare's keys, follow on lines of their own. */
void dump_transaction(struct dump *dump, struct dump_line *line, const struct wal_entry *entry);
void dump_prepare(const struct dump *dump, struct dump_line *line, struct span record);
void dump_settled(struct dump_line *line, struct span record);
/* A segment's file `holds`. Returns the exit status. */
int dump_holds_file(const struct dump *dump, struct span bytes);
