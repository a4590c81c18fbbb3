/* The event ids that an ECOMMIT's REQUEST id stands for. Pure.
 *
 * An id follows from the stream, the request's id, and the event's number in the request. Clients
 * and older nodes compute the same, so the number can't be left out. A request id that is used
 * again for events in another order therefore gives other ids, and the leader must look for the ids
 * that the earlier request may have given. */
#pragma once

#include "common/uuid.h"

/* A reused request id is detected if the new request writes to a stream that got one of the earlier
 * request's first REQUEST_IDS_NUMBERS events. The first event alone reveals any new order and any
 * added event. Each further one allows for one more omitted leading event, and costs every commit a
 * lookup for each stream. */
#define REQUEST_IDS_NUMBERS 4U

/* Identifies a request's events in one stream. Neither string is longer than 255 bytes. */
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
/* Computes the id that `IDEMPOTENCY_KEY request_id-number` gives. Fails if that key is too long. */
bool request_ids_older_event(const struct request_stream *of, uint32_t number, struct uuid *ret_id);
/* Lists the ids that reveal an earlier request with this id. `with_older` adds those of
 * request_ids_older_event. */
void request_ids_of_earlier(const struct request_stream *of, bool with_older,
                            struct request_ids *ret_ids);
