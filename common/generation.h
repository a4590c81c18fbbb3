/* Two restores of one backup have the same cluster id, terms and indexes, and then go separate
 * ways. So each restore begins a generation, which has its own folder in the archive. Pure. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#define GENERATION_INITIAL UINT64_C(0) /* of a store that was never restored */
#define GENERATION_NONE    UINT64_MAX

/* "initial", or the time (UTC) and a random number: "20261230-043239-a1b2c3". */
struct generation_name {
    char text[32];
};

uint64_t generation_new(uint64_t time_s, uint32_t random);
uint64_t generation_time_s(uint64_t generation);
struct generation_name generation_name(uint64_t generation);
bool generation_parse(const char *text, uint64_t *ret_generation);
