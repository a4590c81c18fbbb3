/* Replies that carry events, rendered straight from the messages' records. Pure.
 *
 * Keys and ids are simple strings in RESP3, because the original's client skips bulk-string keys,
 * and bulk strings in RESP2, as Redis's clients expect. */
#pragma once

#include "proto/messages.h"

enum event_field {
#define EVENT_FIELD(name) EVENT_FIELD_##name,
#include "netd/resp/event_fields.def"
    EVENT_FIELD_COUNT
};

enum event_form_kind {
    FORM_MAP,    /* a map of all fields but the position */
    FORM_FIELDS, /* an array of the values that FIELDS asks for */
    FORM_ENTRY,  /* an event of a stream as Redis writes entries: [id, [field, value ...]] */
    FORM_PARTITION_ENTRY, /* the same of a partition: with the stream and its version */
    FORM_ORDER_MAP,       /* FORM_MAP with the position */
    FORM_ORDER_ENTRY,     /* FORM_PARTITION_ENTRY with the position's id */
};

/* How a command's events are written. */
struct event_form {
    uint8_t kind; /* enum event_form_kind */
    uint8_t proto;
    uint8_t count; /* FORM_FIELDS: how many, and which in which order */
    uint8_t fields[EVENT_FIELD_COUNT];
    bool skips_deletions; /* events of `$deletions` aren't pushed */
};

/* False: there is no such field. */
bool event_field_find(struct span name, enum event_field *ret_field);

/* Bits of enum event_part: what events written in this form don't show. */
uint64_t reply_omits(const struct event_form *form);
/* A bulk string, because JavaScript would round an integer. */
void reply_position(struct buf *out, uint64_t position);
void reply_event(struct buf *out, const struct event_form *form,
                 const struct rec_stored_event *event);
/* The next `count_max` events of a list (fewer at its end); returns how many. ERR_CORRUPT in
 * *ret_err where the list can't be read. */
uint64_t reply_events(struct buf *out, const struct event_form *form, struct span list,
                      uint64_t count_max, enum err *ret_err);

/* What EAPPEND answers. */
struct append_result {
    struct uuid event_id, partition_key;
    uint32_t partition;
    uint64_t sequence, version, timestamp_ms;
    uint64_t position; /* 0: none is stored */
};
void reply_append(struct buf *out, int proto, const struct append_result *result);
/* EMAPPEND: the head, then once for each event. */
void reply_multi_append_head(struct buf *out, int proto, const struct uuid *key, uint32_t partition,
                             uint64_t first_sequence, uint64_t count);
void reply_multi_append_event(struct buf *out, int proto, const struct uuid *event_id,
                              struct span stream, const struct rec_appended_event *appended);

/* Head of a scan's reply; `count` events follow. */
void reply_scan_head(struct buf *out, int proto, bool has_more, uint64_t count);
/* The same with the place to go on from, under this name. Its value stands between these two. */
void reply_scan_place(struct buf *out, int proto, bool has_more, const char *name);
void reply_scan_events(struct buf *out, int proto, uint64_t count);
/* XREAD's reply for so many keys with events, and what stands before the array of each. */
void reply_xread_keys(struct buf *out, int proto, uint32_t count);
void reply_xread_key(struct buf *out, int proto, struct span key);
/* reply_scan_place for a page of so many pairs. */
void reply_scan_begin(struct buf *out, int proto, uint32_t pairs, bool has_more, const char *name);
