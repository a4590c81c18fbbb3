/* Whether this node is overloaded, by how long work waits in its queues. Pure. */
#pragma once

#include "proto/messages.h"

/* The struct starts zeroed. */
struct overloads {
    uint64_t bits; /* one bit for each enum overload */
    uint64_t until_ms[OVERLOAD_KINDS];
};

/* Call it at each tick, with how long the oldest work in each queue has waited. */
void overloads_update(struct overloads *overloads, const uint64_t waits_ms[static OVERLOAD_KINDS],
                      uint64_t now_ms);
/* Appends a line "overloaded_NAME 0" or "overloaded_NAME 1" of stats_reply for each kind. */
void overloads_print(const struct overloads *overloads, struct buf *out);
/* Returns a description of the overload for the operator. */
const char *overload_text(enum overload overload);
