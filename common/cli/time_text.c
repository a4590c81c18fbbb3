/* Parses and prints the times of the command line. A date that doesn't exist is refused. */
#include "common/cli/time_text.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "common/config_keys.h"
#include "common/position.h"

#define FULL_LEN (sizeof "2024-01-02T03:04:05" - 1)
#define DAY_S    86400

/* A date with its time, as it was written. */
struct date {
    int64_t ms; /* since 1970 */
    bool has_zone;
};

static bool parse_age(const char *text, uint64_t *ret_ms);
static bool parse_date(const char *text, struct date *ret_date);

bool time_text_parse(struct span text, uint64_t *ret_ms)
{
    char copy[2 * TIME_TEXT_LEN];
    struct date date;
    snprintf(copy, sizeof copy, "%.*s", (int)text.len, (const char *)text.ptr);
    if (strlen(copy) != text.len || !parse_date(copy, &date) || !date.has_zone)
        return false;
    *ret_ms = (uint64_t)date.ms;
    return true;
}

bool time_text_parse_moment(const char *text, uint64_t now_ms, uint64_t *ret_ms)
{
    uint64_t age_ms;
    struct date date;
    if (parse_age(text, &age_ms))
        *ret_ms = now_ms - min_u64(now_ms, age_ms);
    else if (parse_date(text, &date))
        *ret_ms = date.ms > 0 ? (uint64_t)date.ms : 0;
    else
        return false;
    return true;
}

bool time_text_parse_option(const char *option, const char *text, uint64_t now_ms, uint64_t *ret_ms)
{
    char understood[TIME_TEXT_LEN];
    struct date date;
    if (time_text_parse_moment(text, now_ms, ret_ms)) {
        const bool is_local = parse_date(text, &date) && !date.has_zone;
        if (is_local && strchr(time_text_print_zoned(*ret_ms, understood), 'Z') == NULL)
            fprintf(stderr, "sierradb: --%s is in local time: %s\n", option, understood);
        return true;
    }
    fprintf(stderr,
            "sierradb: --%s: expected how long ago (30s, 10m, 2h, 7d, 1w) or a time\n"
            "(2026-12-24, '2026-12-24 18:30', 2026-12-24T18:30:00Z), got '%s'\n",
            option, text);
    return false;
}

bool time_text_parse_position(const char *text, uint64_t *ret_position)
{
    const char *dash = strchr(text, '-');
    if (dash == NULL)
        return config_parse_u64(text, ret_position) && *ret_position <= POSITION_MAX;
    char first[sizeof "9223372036854"];
    uint64_t ms;
    uint64_t rest;
    if (snprintf(first, sizeof first, "%.*s", (int)(dash - text), text) >= (int)sizeof first ||
        !config_parse_u64(first, &ms) || !config_parse_u64(dash + 1, &rest) ||
        rest >= POSITIONS_PER_MS)
        return false;
    *ret_position = ms * POSITIONS_PER_MS + rest;
    return *ret_position <= POSITION_MAX;
}

static bool parse_age(const char *text, uint64_t *ret_ms)
{
    static const char units[] = "smhdw";
    static const uint64_t unit_s[] = {1, 60, 3600, DAY_S, 7 * DAY_S};
    const size_t digits = strspn(text, "0123456789");
    const char *unit = text[digits] != '\0' ? strchr(units, text[digits]) : NULL;
    if (digits == 0 || digits > 8 || unit == NULL || text[digits + 1] != '\0')
        return false;
    *ret_ms = strtoull(text, NULL, 10) * unit_s[unit - units] * 1000;
    return true;
}

/* Seconds may have a fraction, which strptime doesn't know. A time with a zone must have all its
 * digits, and not be before 1970. */
static bool parse_date(const char *text, struct date *ret_date)
{
    static const char *const formats[] = {"%FT%T", "%F %T", "%FT%R", "%F %R", "%F"};
    struct tm tm;
    struct tm zone = {0};
    const char *rest = NULL;
    bool has_seconds = false;
    int ms = 0;
    for (size_t i = 0; rest == NULL && i < sizeof formats / sizeof *formats; i++) {
        tm = (struct tm){.tm_isdst = -1};
        rest = strptime(text, formats[i], &tm);
        has_seconds = strstr(formats[i], "%T") != NULL;
    }
    if (rest == NULL || strspn(text, "0123456789") != 4 || tm.tm_sec > 59)
        return false;
    const bool is_full = has_seconds && (size_t)(rest - text) == FULL_LEN;
    if (has_seconds && *rest == '.') {
        for (int scale = 100; isdigit((unsigned char)*++rest); scale /= 10)
            ms += scale * (*rest - '0');
    }
    const bool has_zone = is_full && *rest != '\0' && !isspace((unsigned char)*rest);
    if (has_zone)
        rest = strptime(rest, "%z", &zone);
    if (rest == NULL || *rest != '\0' || rest[-1] == ':' || labs(zone.tm_gmtoff) >= DAY_S)
        return false;
    const int day = tm.tm_mday;
    const time_t seconds = has_zone ? timegm(&tm) - zone.tm_gmtoff : mktime(&tm);
    *ret_date = (struct date){.ms = (seconds * 1000) + ms, .has_zone = has_zone};
    return tm.tm_mday == day && (seconds >= 0 || !has_zone); /* February 30 has become March. */
}

const char *time_text_print(uint64_t ms, char text[static TIME_TEXT_LEN])
{
    const time_t seconds = (time_t)(ms / 1000);
    struct tm local;
    if (localtime_r(&seconds, &local) == NULL ||
        strftime(text, TIME_TEXT_LEN, "%F %T", &local) == 0)
        snprintf(text, TIME_TEXT_LEN, "%19lu", ms);
    return text;
}

const char *time_text_print_zoned(uint64_t ms, char text[static TIME_TEXT_LEN])
{
    const time_t seconds = (time_t)(ms / 1000);
    struct tm local;
    size_t len = 0;
    if (localtime_r(&seconds, &local) != NULL)
        len = strftime(text, TIME_TEXT_LEN, "%FT%T", &local);
    if (len == 0)
        return time_text_print(ms, text);
    const long minutes = labs(local.tm_gmtoff) / 60;
    if (minutes == 0)
        snprintf(text + len, TIME_TEXT_LEN - len, ".%03luZ", ms % 1000);
    else
        snprintf(text + len, TIME_TEXT_LEN - len, ".%03lu%c%02ld:%02ld", ms % 1000,
                 local.tm_gmtoff < 0 ? '-' : '+', minutes / 60, minutes % 60);
    return text;
}
