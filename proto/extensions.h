/* Extensions are an event's optional fields, encoded as a list:
 *
 *   kind u8 | length (varint) | value | ...
 *
 * Requests, the log and replies carry the list as the same bytes, so a new field needs only a kind
 * here and the code that uses it. A list has either *content*, which readers get, or the server's
 * bookkeeping, but never both. Pure. */
#pragma once

#include "common/buf.h"
#include "common/uuid.h"
#include "proto/messages.h"

/* The type of an event with a schedule. Clients may give it to others, too. */
#define SCHEDULED_NAME "$scheduled"

enum extension_kind {
    /* Content that an erasure removes. */
    EXTENSION_SCHEDULE = 1, /* due_ms u64 | the type of the event that is appended when due */
    /* Content that survives an erasure. It must be first in its list. */
    EXTENSION_COMMAND = 2, /* request_hash u64 | is_copy u8 */
    /* Bookkeeping, in `$deletions`: */
    EXTENSION_RETENTION = 64, /* max_len u64 | max_age_s u64 | acked u8 | partition key | stream */
    EXTENSION_OUTCOMES = 65,  /* append_reply's outcomes, kept to answer a retry */
};

/* The limit on a list of content. It must fit the 16 bits that replies have for the length. */
#define EXTENSIONS_CONTENT_BYTES_MAX 4096U

struct schedule {
    uint64_t due_ms;
    struct span name;
};

/* The value of EXTENSION_COMMAND, in the event that records a command. */
struct command_record {
    uint64_t request_hash; /* never 0 */
    bool is_copy;          /* the event was copied from another store, without its transaction */
};
#define COMMAND_RECORD_BYTES 9U

struct retention_change {
    struct rec_stream_retention retention;
    struct uuid partition_key;
    struct span stream;
};

void extensions_add(struct buf *list, enum extension_kind kind, struct span bytes);
void extensions_add_schedule(struct buf *list, const struct schedule *schedule);
void extensions_add_command(struct buf *list, const struct command_record *record);
void extensions_add_retention(struct buf *list, const struct retention_change *change);

/* Whether the list follows the rules above, and each extension is well-formed and known. */
bool extensions_are_valid(struct span list);
/* Each lookup returns false if the extension is missing or malformed. The results have views into
 * the list. */
bool extensions_find(struct span list, enum extension_kind kind, struct span *ret_bytes);
bool extensions_schedule(struct span list, struct schedule *ret_schedule);
bool extensions_command(struct span list, struct command_record *ret_record);
bool extensions_retention(struct span list, struct retention_change *ret_change);

static inline bool extensions_are_content(struct span list)
{
    return list.len > 0 && list.ptr[0] < EXTENSION_RETENTION;
}

/* Returns the part of a valid list that survives an erasure. */
static inline struct span extensions_after_erasure(struct span list)
{
    if (extensions_are_content(list))
        list.len = list.ptr[0] == EXTENSION_COMMAND ? 2 + COMMAND_RECORD_BYTES : 0;
    return list;
}

static inline bool extensions_have_schedule(struct span list)
{
    struct span bytes;
    return list.len > 0 && extensions_find(list, EXTENSION_SCHEDULE, &bytes);
}

static inline bool retention_is_set(const struct rec_stream_retention *retention)
{
    return retention->max_len > 0 || retention->max_age_s > 0;
}
