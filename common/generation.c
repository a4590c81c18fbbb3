/* Makes, prints and parses generations. */
#include "common/generation.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#define RANDOM_BITS 24U
#define RANDOM_MASK ((1U << RANDOM_BITS) - 1)
#define TIME_FORMAT "%Y%m%d-%H%M%S-"

uint64_t generation_new(uint64_t time_s, uint32_t random)
{
    return (time_s > 0 ? time_s : 1) << RANDOM_BITS | (random & RANDOM_MASK);
}

uint64_t generation_time_s(uint64_t generation)
{
    return generation >> RANDOM_BITS;
}

struct generation_name generation_name(uint64_t generation)
{
    struct generation_name name = {"initial"};
    const time_t time = (time_t)generation_time_s(generation);
    struct tm utc;
    if (generation == GENERATION_INITIAL || gmtime_r(&time, &utc) == NULL)
        return name;
    const size_t len = strftime(name.text, sizeof name.text, TIME_FORMAT, &utc);
    (void)snprintf(name.text + len, sizeof name.text - len, "%06x",
                   (unsigned)(generation & RANDOM_MASK));
    return name;
}

bool generation_parse(const char *text, uint64_t *ret_generation)
{
    struct tm utc = {0};
    uint64_t generation = GENERATION_INITIAL;
    const char *rest = strptime(text, TIME_FORMAT, &utc);
    if (rest != NULL)
        generation = generation_new((uint64_t)timegm(&utc), (uint32_t)strtoul(rest, NULL, 16));
    if (strcmp(generation_name(generation).text, text) != 0)
        return false;
    *ret_generation = generation;
    return true;
}
