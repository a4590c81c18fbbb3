/* The table of `sierradb status`, from the node's answer. */
#pragma once

#include <jansson.h>

#include "common/buf.h"

/* columns: of the terminal; 0: no bound. */
void status_print(const json_t *status, unsigned columns, struct buf *out);
/* Its notes about one of `processes`: consumer groups at a limit, and timers that wait for long. */
void status_print_groups(const json_t *process, unsigned columns, struct buf *out);
