/* The event ids that an ECOMMIT's REQUEST id stands for. Pure.
 *
 * An id follows from the stream, the request's id, and the event's number in the request. Clients
 * and older nodes compute the same, so the number can't be left out. A request id that is used
 * again for events in another order therefore gives other ids, and the leader must look for the ids
 * that the earlier request may have given. */
#pragma once

#include "common/uuid.h"

/* A reused request id is noticed if the requests have a stream in common that the earlier one has
 * written with one of its first so many events. The first event alone reveals any new order and any
 * added event. Each further one allows for an event that is left out in front, and costs every
 * commit a lookup for each stream. */
#define REQUEST_IDS_NUMBERS 4U

/* A request's events in one stream. Neither text is longer than 255 bytes. */
struct request_stream {
    struct span request_id;
    const struct uuid *partition_key;
    struct span stream;
};

struct request_ids {
    uint32_t count;
    struct uuid ids[2 * REQUEST_IDS_NUMBERS];
};

/* Returns the id that `XADD stream IDMP request_id number` gives. */
struct uuid request_ids_event(const struct request_stream *of, uint32_t number);
/* Finds the id that `IDEMPOTENCY_KEY request_id-number` gives. False: no key can be so long. */
bool request_ids_older_event(const struct request_stream *of, uint32_t number, struct uuid *ret_id);
/* Lists the ids that reveal an earlier request with this id. `with_older` adds those of
 * request_ids_older_event. */
void request_ids_of_earlier(const struct request_stream *of, bool with_older,
                            struct request_ids *ret_ids);
