/* The setting runs.content, which decides whether a bucket has sorted runs, and whether they hold
 * copies of events or only their addresses in the log. */
#pragma once

#include <string.h>

enum run_content { RUN_CONTENT_NONE, RUN_CONTENT_ADDRESSES, RUN_CONTENT_EVENTS };

/* Returns false if the word isn't a value of the setting. "auto" is another word for "events". */
static inline bool run_content_parse(const char *word, enum run_content *ret_content)
{
    if (strcmp(word, "none") == 0)
        *ret_content = RUN_CONTENT_NONE;
    else if (strcmp(word, "addresses") == 0)
        *ret_content = RUN_CONTENT_ADDRESSES;
    else if (strcmp(word, "events") == 0 || strcmp(word, "auto") == 0)
        *ret_content = RUN_CONTENT_EVENTS;
    else
        return false;
    return true;
}
