/* The kinds of merge backlog that a bucket reports, each with its advice for the operator. */
#pragma once

#include <stddef.h>
#include <stdint.h>

/* The numbers are sent between nodes. A bucket reports the lag that costs clients most. */
enum merge_lag { MERGE_LAG_NONE, MERGE_LAG_IDS, MERGE_LAG_TERMS, MERGE_LAG_RUNS, MERGE_LAG_ROOM };
#define MERGE_LAG_KINDS 5U

#define MERGE_LAG_ADVICE                                                                           \
    "; if they aren't catching up, raise or unset runs.bytes_per_s, or add CPUs or a faster disk"

/* Returns the text of a note, or NULL if there is nothing to say. */
static inline const char *merge_lag_text(uint64_t lag)
{
    static const char *const texts[MERGE_LAG_KINDS] = {
        [MERGE_LAG_IDS] = "appends and EGET are slower, because merges are behind, and many "
                          "segments lack a table of ids" MERGE_LAG_ADVICE,
        [MERGE_LAG_TERMS] = "queries on tags are slower, because merges are behind, and many "
                            "segments lack a table of terms" MERGE_LAG_ADVICE,
        [MERGE_LAG_RUNS] =
            "loads are slower, because merges of sorted runs are behind" MERGE_LAG_ADVICE,
        [MERGE_LAG_ROOM] = "loads are slower, because the disk has no room for sorted runs; free "
                           "some, or see runs.content"};
    return lag < MERGE_LAG_KINDS ? texts[lag] : NULL;
}
