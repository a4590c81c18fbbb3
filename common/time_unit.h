/* Guesses from a number's size whether it is a Unix time rather than a count of events, and in
 * which unit. Pure. */
#pragma once

#include <stdint.h>

enum time_unit { TIME_NONE, TIME_S, TIME_MS, TIME_US, TIME_NS };

/* Returns the unit in which the number is a time of the years 2008 to 2096, or TIME_NONE. Numbers
 * that clients write for "no limit", such as 2^31 - 1 and 2 * 10^18, don't count as times. */
static inline enum time_unit time_unit_of(uint64_t number)
{
    uint64_t scale = UINT64_C(1000000000);
    if (number < scale || (number & (number - 1)) == 0 || (number & (number + 1)) == 0)
        return TIME_NONE;
    for (enum time_unit unit = TIME_S; unit <= TIME_NS; unit++, scale *= 1000) {
        if (number >= scale + (scale / 5) && number < 4 * scale)
            return number % scale == 0 ? TIME_NONE : unit;
    }
    return TIME_NONE;
}

/* `unit` must not be TIME_NONE, here and in time_unit_to_ms. */
static inline const char *time_unit_name(enum time_unit unit)
{
    static const char *const names[] = {[TIME_S] = "seconds",
                                        [TIME_MS] = "milliseconds",
                                        [TIME_US] = "microseconds",
                                        [TIME_NS] = "nanoseconds"};
    return names[unit];
}

static inline uint64_t time_unit_to_ms(enum time_unit unit, uint64_t number)
{
    if (unit == TIME_S)
        return number * 1000;
    for (; unit > TIME_MS; unit--)
        number /= 1000;
    return number;
}
