/* Points in time as other programs write them. Pure, but for the time zone and messages. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "common/bytes.h"

/* Milliseconds since 1970 of a date with a time and its zone: 2024-01-02T03:04:05.678+01:00, as RFC
 * 3339 has it, or 2024-01-02 03:04:05.678901+01, as PostgreSQL writes it. What is shorter than a
 * millisecond is left out. False: the text is something else, has no zone, or is before 1970. */
bool time_text_parse(struct span text, uint64_t *ret_ms);
/* "2026-12-24 18:30:05" in this machine's zone. */
#define TIME_TEXT_LEN 48u
const char *time_text_print(uint64_t ms, char text[static TIME_TEXT_LEN]);
/* "2026-12-24T18:30:05.678+01:00": the same with the zone, as every option reads it. */
const char *time_text_print_zoned(uint64_t ms, char text[static TIME_TEXT_LEN]);
/* A moment as people type it: the same, or so long before now (90s, 10m, 2h, 7d, 1w), or a day,
 * with or without a time, in this machine's zone (2024-01-02 03:04). */
bool time_text_parse_moment(const char *text, uint64_t now_ms, uint64_t *ret_ms);
/* The same for the value of an option. It says on stderr how it has read a time without a zone,
 * unless that is UTC here. False: a message went to stderr. */
bool time_text_parse_option(const char *option, const char *text, uint64_t now_ms,
                            uint64_t *ret_ms);
/* A position, or its id as XRANGE shows it: <ms>-<n>. */
bool time_text_parse_position(const char *text, uint64_t *ret_position);
