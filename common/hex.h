/* Writes bytes as hexadecimal digits, two for each, in lower case. Pure. */
#pragma once

#include "common/buf.h"

/* `text` has room for the digits and a NUL. */
void hex_format(struct span bytes, char *text);
void hex_append(struct buf *out, struct span bytes);
