/* What `sierradb dump --json` prints: one object in a line, whose "type" says what it is.
 * docs/reference/command-line.md has the types. */
#pragma once

#include "supervisor/files/dump_line.h"

extern const struct dump_printer dump_json_printer;
