/* Parses and prints times for the command line. In memory, they are milliseconds since 1970. */
#pragma once

#include <stdint.h>

#include "common/bytes.h"

/* Parses a date with a time and a zone: 2024-01-02T03:04:05.678+01:00 as in RFC 3339, or 2024-01-02
 * 03:04:05.678901+01 as PostgreSQL writes it. Fractions of a millisecond are dropped. Returns false
 * if the text is malformed, has no zone, or is before 1970. */
bool time_text_parse(struct span text, uint64_t *ret_ms);
/* time_text_print writes the local time, such as "2026-12-24 18:30:05", and returns `text`. */
#define TIME_TEXT_LEN 48u
const char *time_text_print(uint64_t ms, char text[static TIME_TEXT_LEN]);
/* Writes the local time in a form that time_text_parse accepts: "2026-12-24T18:30:05.678+01:00". */
const char *time_text_print_zoned(uint64_t ms, char text[static TIME_TEXT_LEN]);
/* Like time_text_parse, but also accepts an age (90s, 10m, 2h, 7d, 1w), or a local date with or
 * without a time (2024-01-02 03:04). */
bool time_text_parse_moment(const char *text, uint64_t now_ms, uint64_t *ret_ms);
/* Like time_text_parse_moment, for the value of --`option`, and reports a failure on stderr. It
 * also prints there how it has read a time without a zone, unless the local zone is UTC. */
bool time_text_parse_option(const char *option, const char *text, uint64_t now_ms,
                            uint64_t *ret_ms);
/* Parses a position, given as a number or as the id that XRANGE shows: <ms>-<n>. */
bool time_text_parse_position(const char *text, uint64_t *ret_position);
