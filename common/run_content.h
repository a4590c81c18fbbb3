/* The setting runs.content, which decides whether a bucket has sorted runs, and whether they hold
 * copies of events or only their addresses in the log. */
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <string.h>

#include "common/data_format.h"

enum run_content { RUN_CONTENT_NONE, RUN_CONTENT_ADDRESSES, RUN_CONTENT_EVENTS, RUN_CONTENT_AUTO };

/* Returns false if the word isn't a value of the setting. */
static inline bool run_content_parse(const char *word, enum run_content *ret_content)
{
    static const char *const words[] = {"none", "addresses", "events", "auto"};
    for (unsigned i = 0; i <= RUN_CONTENT_AUTO; i++) {
        if (strcmp(word, words[i]) == 0) {
            *ret_content = (enum run_content)i;
            return true;
        }
    }
    return false;
}

/* Returns the effective content in a store of this data format. "events" and "auto" both mean
 * events from DATA_FORMAT_RUNS on, and addresses below it. */
static inline enum run_content run_content_in(enum run_content wanted, uint64_t format)
{
    if (wanted < RUN_CONTENT_EVENTS)
        return wanted;
    return format >= DATA_FORMAT_RUNS ? RUN_CONTENT_EVENTS : RUN_CONTENT_ADDRESSES;
}
