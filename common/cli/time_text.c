/* Parses and prints the times of the command line. A date that doesn't exist is refused. */
#include "common/cli/time_text.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "common/config_keys.h"
#include "common/position.h"

static const char shape[] = "0000-00-00T00:00:00";
#define SHAPE_LEN (sizeof shape - 1)

static bool has_shape(struct span text);
static int number_at(struct span text, size_t at, unsigned digits);
static size_t parse_fraction(struct span text, unsigned *ret_ms);
static bool parse_zone(struct span text, int *ret_minutes);

bool time_text_parse(struct span text, uint64_t *ret_ms)
{
    if (!has_shape(text))
        return false;
    struct tm tm = {.tm_year = number_at(text, 0, 4) - 1900,
                    .tm_mon = number_at(text, 5, 2) - 1,
                    .tm_mday = number_at(text, 8, 2),
                    .tm_hour = number_at(text, 11, 2),
                    .tm_min = number_at(text, 14, 2),
                    .tm_sec = number_at(text, 17, 2)};
    struct tm given = tm;
    time_t seconds = timegm(&tm); /* makes March of February 30 */
    bool exists = tm.tm_mon == given.tm_mon && tm.tm_mday == given.tm_mday &&
                  tm.tm_hour == given.tm_hour && tm.tm_min == given.tm_min &&
                  tm.tm_sec == given.tm_sec;
    unsigned ms;
    const size_t at =
        SHAPE_LEN + parse_fraction(span_of(text.ptr + SHAPE_LEN, text.len - SHAPE_LEN), &ms);
    int minutes;
    if (!exists || !parse_zone(span_of(text.ptr + at, text.len - at), &minutes))
        return false;
    seconds -= 60 * minutes;
    *ret_ms = (uint64_t)seconds * 1000 + ms;
    return seconds >= 0;
}

bool time_text_parse_moment(const char *text, uint64_t now_ms, uint64_t *ret_ms)
{
    static const char units[] = "smhdw";
    static const uint64_t unit_s[] = {1, 60, 3600, 86400, 7 * 86400};
    static const char *const formats[] = {"%F", "%F %R", "%F %T", "%FT%R", "%FT%T"};
    size_t digits = strspn(text, "0123456789");
    const char *unit = text[digits] != '\0' ? strchr(units, text[digits]) : NULL;
    if (digits > 0 && digits < 9 && unit != NULL && text[digits + 1] == '\0') {
        uint64_t count = (uint64_t)number_at(span_str(text), 0, (unsigned)digits);
        *ret_ms = now_ms - min_u64(now_ms, count * unit_s[unit - units] * 1000);
        return true;
    }
    for (unsigned i = 0; digits == 4 && i < sizeof formats / sizeof *formats; i++) {
        struct tm tm = {.tm_isdst = -1};
        const char *end = strptime(text, formats[i], &tm);
        unsigned ms = 0;
        if (end != NULL && strchr(formats[i], 'T') != NULL && strchr(formats[i], 'R') == NULL)
            end += parse_fraction(span_str(end), &ms);
        if (end == NULL || *end != '\0')
            continue;
        int day = tm.tm_mday;
        time_t seconds = mktime(&tm); /* makes March of February 30 */
        *ret_ms = seconds > 0 ? (uint64_t)seconds * 1000 + ms : 0;
        return tm.tm_mday == day;
    }
    return time_text_parse(span_str(text), ret_ms);
}

bool time_text_parse_option(const char *option, const char *text, uint64_t now_ms, uint64_t *ret_ms)
{
    char understood[TIME_TEXT_LEN];
    uint64_t zoned_ms;
    if (time_text_parse_moment(text, now_ms, ret_ms)) {
        const bool is_local =
            strchr(text, '-') != NULL && !time_text_parse(span_str(text), &zoned_ms);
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

static bool has_shape(struct span text)
{
    bool ok = text.len > SHAPE_LEN;
    for (size_t i = 0; ok && i < SHAPE_LEN; i++) {
        char c = (char)text.ptr[i];
        ok =
            shape[i] == '0' ? c >= '0' && c <= '9' : c == shape[i] || (shape[i] == 'T' && c == ' ');
    }
    return ok;
}

/* Returns the decimal number at this offset, or -1 if those bytes aren't all digits. */
static int number_at(struct span text, size_t at, unsigned digits)
{
    int number = 0;
    for (size_t i = at; i < at + digits; i++) {
        if (i >= text.len || text.ptr[i] < '0' || text.ptr[i] > '9')
            return -1;
        number = 10 * number + text.ptr[i] - '0';
    }
    return number;
}

/* Parses a fraction of a second, such as .678, and ignores finer digits. Returns its length, which
 * may be 0. */
static size_t parse_fraction(struct span text, unsigned *ret_ms)
{
    size_t at = 1;
    *ret_ms = 0;
    if (text.len == 0 || text.ptr[0] != '.')
        return 0;
    for (unsigned digit = 100; at < text.len && text.ptr[at] >= '0' && text.ptr[at] <= '9';
         at++, digit /= 10)
        *ret_ms += digit * (unsigned)(text.ptr[at] - '0');
    return at;
}

/* Parses a zone of the form Z, +01, +0100 or +01:00. */
static bool parse_zone(struct span text, int *ret_minutes)
{
    *ret_minutes = 0;
    if (text.len == 1 && text.ptr[0] == 'Z')
        return true;
    if (text.len < 3 || (text.ptr[0] != '+' && text.ptr[0] != '-'))
        return false;
    bool has_colon = text.len == 6 && text.ptr[3] == ':';
    int hours = number_at(text, 1, 2),
        minutes = text.len > 3 ? number_at(text, 3 + has_colon, 2) : 0;
    *ret_minutes = (text.ptr[0] == '-' ? -1 : 1) * (60 * hours + minutes);
    return (text.len == 3 || text.len == 5 || has_colon) && hours >= 0 && hours < 24 &&
           minutes >= 0 && minutes < 60;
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
