/* A range of a partition that is given in positions instead of sequences. Positions ascend with the
 * sequences, but only an event's own record has its position. So the range's beginning is searched
 * for (seek.h), and its end is noticed at the first event beyond it. If a scan stops after skipped
 * events, one more event is read to tell how far it has come. */
#pragma once

#include "bucketd/core/scan/fetch.h"

struct position_range {
    bool is_used;      /* If false, only the source's own range counts. */
    bool has_begun;    /* The source was moved to the range's first event. */
    bool has_strayed;  /* The scan has dropped events before the range, which no filter has seen. */
    uint64_t from, to; /* inclusive, in the source's direction */
    /* The last event that was read in the range. */
    uint64_t met_sequence, met_position; /* A position of 0 means that there is none. */
    struct seek_point met;
};

/* Sets the range, and widens the source to all of the partition's sequences. */
void positions_set_range(struct position_range *range, struct source *source, uint64_t from,
                         uint64_t to);
/* Moves the source to the range's first event. The errors are those of source.h. */
enum err positions_begin(struct scans *scans, struct position_range *range, struct source *source,
                         struct fetcher *fetcher);

/* Checks the event that was just read against the range. ERR_NOTFOUND: it is beyond the range.
 * ERR_CHANGED: it is before the range, which can happen near corruption, and the source has moved
 * on. */
enum err positions_arrive(struct position_range *range, struct source *source,
                          const struct event_view *event);

/* How far a scan has come. */
struct position_reached {
    uint64_t position; /* the last position that was covered, as in events_reply */
    uint64_t next;     /* where the next chunk begins */
    bool more;
};
/* Computes how far the chunk has come. The caller sets reached->more first, to say that the source
 * stands at a further event. The errors are those of source.h. */
enum err positions_end(struct scans *scans, const struct position_range *range,
                       const struct source *source, struct fetcher *fetcher,
                       struct position_reached *reached);
