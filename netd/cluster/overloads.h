/* Whether this node is overloaded, by how long work waits in its queues. Pure. */
#pragma once

#include "proto/messages.h"

/* Zeroed at first. */
struct overloads {
    uint64_t bits; /* of enum overload */
    uint64_t until_ms[OVERLOAD_KINDS];
};

/* Each tick. waits_ms: of the oldest work in each queue. */
void overloads_update(struct overloads *overloads, const uint64_t waits_ms[static OVERLOAD_KINDS],
                      uint64_t now_ms);
/* Lines for stats_reply: "overloaded_NAME 0" or 1. */
void overloads_print(const struct overloads *overloads, struct buf *out);
/* What waits, for people. */
const char *overload_text(enum overload overload);
