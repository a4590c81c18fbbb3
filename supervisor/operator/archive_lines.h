/* The lines of `status` and `cluster status` about the archive (archive_json.h). */
#pragma once

#include <jansson.h>

#include "common/buf.h"

/* Appends the lines, wrapped to `columns`, or nothing if the status has no field "archive". */
void archive_lines_print(const json_t *status, unsigned columns, struct buf *out);
