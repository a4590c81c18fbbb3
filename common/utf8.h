/* Whether bytes are text. Pure. */
#pragma once

#include "common/bytes.h"

bool text_is_utf8(struct span text);
