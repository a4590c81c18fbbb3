/* Writes the payload of a benchmark's event: a shop's order as JSON of exactly ORDER_BYTES, without
 * spaces. It has fixed keys, random numbers and ids, and a note of common words as padding, so that
 * it compresses like real data. The same stream and version always give the same bytes, so all
 * compared stores get the same data. */
#include "tests/bench/orders.h"

#include <stdio.h>

#include "tests/sim/prng.h"

static const char *const TIERS[] = {"basic", "silver", "gold"};
static const char *const WORDS[] = {
    "please", "leave",  "at",      "the",     "door",  "call",    "before", "delivery",
    "gift",   "wrap",   "fragile", "second",  "floor", "ring",    "twice",  "neighbour",
    "after",  "monday", "invoice", "company", "blue",  "instead", "if",     "unavailable"};

void order_write(char text[static ORDER_BYTES + 1], uint64_t stream, uint64_t version)
{
    struct prng of_stream = {.state = stream};
    const uint64_t customer = prng_below(&of_stream, 1000000);
    struct prng prng = {.state = prng_next(&of_stream) + version};
    const uint64_t item = prng_next(&prng);
    const uint64_t cents = prng_below(&prng, 50000);
    int len = snprintf(text, ORDER_BYTES + 1,
                       "{\"order\":\"ord-%lu\",\"customer\":{\"id\":%lu,\"tier\":\"%s\"},"
                       "\"item\":\"%016lx\",\"quantity\":%lu,\"total\":%lu.%02lu,\"note\":\"",
                       stream, customer, TIERS[customer % 3], item, 1 + (item % 9), cents / 100,
                       cents % 100);
    const int end = (int)ORDER_BYTES - 2;
    while (len < end) {
        const char *word = WORDS[prng_below(&prng, sizeof WORDS / sizeof *WORDS)];
        for (const char *letter = word; *letter != '\0' && len < end; letter++)
            text[len++] = *letter;
        text[len++] = '-';
    }
    memcpy(text + end, "\"}", 3);
}
