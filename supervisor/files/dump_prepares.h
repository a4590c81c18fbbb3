/* Prints a log's events and two-phase commits, for `sierradb dump`. */
#pragma once

#include "bucketd/core/log/log.h"
#include "supervisor/files/dump_line.h"

/* The layout with which every log entry's line begins. */
#define DUMP_ENTRY_LAYOUT                                                                          \
    "  @{offset} entry {idx}: {kind}, term {term}, bytes {bytes}, chain {chain}"

/* Each function ends `line`, which the caller has begun with the values of DUMP_ENTRY_LAYOUT. The
 * entry's events, and a prepare's keys, follow on lines of their own. */
void dump_transaction(struct dump *dump, struct dump_line *line, const struct wal_entry *entry);
void dump_prepare(const struct dump *dump, struct dump_line *line, struct span record);
void dump_settled(struct dump_line *line, struct span record);
/* Prints a segment's file `holds`, which lists the open prepares. Returns the exit status. */
int dump_holds_file(const struct dump *dump, struct span bytes);
