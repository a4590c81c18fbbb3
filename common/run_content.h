/* What the sorted runs of a bucket hold: the key runs.content. */
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <string.h>

#include "common/data_format.h"

enum run_content { RUN_CONTENT_NONE, RUN_CONTENT_ADDRESSES, RUN_CONTENT_EVENTS, RUN_CONTENT_AUTO };

/* False: it is none of the key's words. */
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

/* What the key says, as far as the data's format allows it. */
static inline enum run_content run_content_in(enum run_content wanted, uint64_t format)
{
    if (wanted < RUN_CONTENT_EVENTS)
        return wanted;
    return format >= DATA_FORMAT_RUNS ? RUN_CONTENT_EVENTS : RUN_CONTENT_ADDRESSES;
}
