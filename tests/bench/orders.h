/* The payloads of the benchmarks' event-sourced service: JSON that differs from event to event, as
 * much as a shop's orders do. It has no spaces. */
#pragma once

#include <stdint.h>

#define ORDER_BYTES 203U

/* Writes a terminated string, which is the same for the same stream and version. */
void order_write(char text[static ORDER_BYTES + 1], uint64_t stream, uint64_t version);
