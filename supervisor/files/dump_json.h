/* The printer of `sierradb dump --json`. It writes one object on each line, in ASCII. The values of
 * an object's "type" are listed in docs/reference/command-line.md. */
#pragma once

#include "supervisor/files/dump_line.h"

extern const struct dump_printer dump_json_printer;
