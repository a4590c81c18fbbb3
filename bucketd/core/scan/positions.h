/* A range of a partition that is given in positions. They ascend with the sequences, but only an
 * event tells its own. So the range's beginning is searched for (seek.h), its end is noticed at the
 * first event beyond it, and one more event is read where a scan stops behind skipped ones. */
#pragma once

#include "bucketd/core/scan/fetch.h"

struct position_range {
    bool is_used;      /* false: the source's range is all that counts */
    bool has_begun;    /* the source stands at its first event */
    bool has_strayed;  /* it has met events outside of the range, which no filter has seen */
    uint64_t from, to; /* inclusive, in the source's direction */
    /* The last event that was read in the range. */
    uint64_t met_sequence, met_position; /* position 0: none */
    struct landmark met;
};

/* The source becomes one of all the partition's events. */
void positions_set_range(struct position_range *range, struct source *source, uint64_t from,
                         uint64_t to);
/* Moves the source to the range's first event. Errors as in source.h. */
enum err positions_begin(struct scans *scans, struct position_range *range, struct source *source,
                         struct fetcher *fetcher) MUST_CHECK;

/* The event at hand was read. ERR_NOTFOUND: it is beyond the range. ERR_CHANGED: it is before the
 * range, which damage may cause, and the source has moved on. */
enum err positions_arrive(struct position_range *range, struct source *source,
                          const struct event_view *event) MUST_CHECK;

/* How far a scan has come. */
struct position_reached {
    uint64_t position; /* as in events_reply */
    uint64_t next;     /* where the next chunk begins */
    bool more;
};
/* reached->more is set before: the source stands at a further event. Errors as in source.h. */
enum err positions_end(struct scans *scans, const struct position_range *range,
                       const struct source *source, struct fetcher *fetcher,
                       struct position_reached *reached) MUST_CHECK;
