/* Prints a user's bytes safely for a terminal: in quotes, and with only visible ASCII. */
#pragma once

#include "common/buf.h"

void escaped_print(struct buf *out, struct span bytes);
