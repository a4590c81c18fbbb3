/* Events as lines: JSON, which `sierradb tail --json` prints and `sierradb append` reads, and text
 * for people. Pure, but for the time zone. */
#pragma once

#include "common/buf.h"
#include "common/uuid.h"

#define EVENT_NOT_GIVEN UINT64_MAX

/* What a Redis client has stored with fields of its own (XADD orders:17 * type OrderPlaced) is an
 * event of this name. Its payload is the RESP array of the fields; lines show the fields. */
#define EVENT_OF_FIELDS "$entry"

/* Texts that aren't given have no ptr. */
struct event_line {
    struct span stream; /* as clients write it: common/stream_name.h */
    struct span name;   /* may be empty */
    struct span id;     /* of this store, or any other text that names the event */
    struct span payload, metadata;
    struct span tags;               /* common/event_tags.h */
    uint64_t version, timestamp_ms; /* or EVENT_NOT_GIVEN */
    uint64_t due_ms;                /* of a scheduled event; else 0 or EVENT_NOT_GIVEN */
    struct span due_name;           /* the type that it gets then */
    struct span command_hash;       /* of an event that records a command */
    uint64_t position;              /* only printed; 0: the line has none */
    bool has_only_fields;           /* only read: they stand in the line without a name */
};

/* Appends a stream's name as lines have it. The deletions of a partition are $deletions-7. */
void event_line_print_stream(const struct uuid *key, struct span name, struct buf *out);
bool event_line_is_deletion(const struct event_line *event);

/* Each ends with a newline. */
void event_line_print_json(const struct event_line *event, struct buf *out);
/* payload_max: of a longer payload only so much is shown. */
void event_line_print_text(const struct event_line *event, bool in_colours, size_t payload_max,
                           struct buf *out);

/* What a parsed event points to. A zeroed struct is empty. */
struct event_memory {
    struct buf texts, fields;
};
/* False: *error says what is wrong. Release *memory in any case. */
bool event_line_parse(struct span line, struct event_memory *memory, struct event_line *ret_event,
                      struct buf *error);
void event_memory_release(struct event_memory *memory);
bool event_line_is_blank(struct span line);
/* False: no event's line has this start, and *error says why. */
bool event_line_may_begin(struct span start, struct buf *error);
