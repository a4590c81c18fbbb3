/* What users have stored, for a terminal: quotes around it, and only visible ASCII in it. */
#pragma once

#include "common/buf.h"

void escaped_print(struct buf *out, struct span bytes);
