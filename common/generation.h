/* A *generation* tells apart stores with a common origin. Two restores of one backup have the same
 * cluster id, terms and indexes, and then diverge. So each restore begins a generation, which has
 * its own folder in the archive, and so does each split. The number is a Unix time in seconds
 * followed by 24 random bits, so generations sort by time. Pure. */
#pragma once

#include <stdint.h>

#define GENERATION_INITIAL UINT64_C(0) /* the store was never restored or split */
#define GENERATION_NONE    UINT64_MAX

/* "initial", or the time (UTC) and a random number: "20261230-043239-a1b2c3". */
struct generation_name {
    char text[32];
};

uint64_t generation_new(uint64_t time_s, uint32_t random);
uint64_t generation_time_s(uint64_t generation);
struct generation_name generation_name(uint64_t generation);
/* Accepts only a name exactly as generation_name writes it. */
bool generation_parse(const char *text, uint64_t *ret_generation);
