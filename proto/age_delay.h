/* The note that `sierradb status` and `sierradb cluster status` print when retention by age lags
 * behind the wall clock (bucketd/core/write/aging.c). */
#pragma once

#include <inttypes.h>

#include "common/buf.h"

static inline void age_delay_print(uint64_t delay_s, struct buf *out)
{
    static const struct {
        uint64_t seconds;
        const char *name;
    } units[] = {{86400, "days"}, {3600, "hours"}, {60, "minutes"}, {1, "seconds"}};
    size_t i = 0;
    while (units[i].seconds > 1 && delay_s < 2 * units[i].seconds)
        i++;
    buf_printf(out,
               "retention by age is up to %" PRIu64 " %s late by the wall clock, because only time "
               "that the running store has measured counts as age; XTRIM trims at once",
               (delay_s + (units[i].seconds / 2)) / units[i].seconds, units[i].name);
}
