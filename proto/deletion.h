/* Deletions, as netd asks for them and as clients read them. docs/guides/deletion.md has their
 * rules.
 *
 * XDEL, DEL, XTRIM and their like are appends of one event to the stream `$deletions` of the
 * partition. netd writes its type and its payload, which says who asked. The leader decides what
 * is deleted, and writes that as the event's metadata:
 *
 *   {"entry":812,"streams":[{"stream":"person-7","erased":[3,5]}]}
 *   {"entry":813,"streams":[{"stream":"person-8","first":6,"erased_below":6}]}
 *   {"entry":814,"streams":[{"stream":"order-17","first":100}],"max_len":9,"max_age":0,...}
 *
 * Only this module writes that JSON, or takes it apart for the server. A change of the stream's
 * retention setting follows the list, as in the last line.
 *
 * `entry` encodes the event's idx in the bucket's log (proto/receipts.h). A replica whose
 * erased_idx has reached that idx has none of the erased content on its disk.
 *
 * A copied store has a *placeholder* for each such event: an ordinary append of ERASED_NAME. */
#pragma once

#include "proto/messages.h"

#define DELETIONS_STREAM "$deletions"
/* The type of an erased event, which has lost its own type, metadata, payload and tags. */
#define ERASED_NAME "$erased"
/* The event types in `$deletions`. */
#define DELETION_NAME_ERASED     "Erased"     /* XDEL, XDELEX, XACKDEL */
#define DELETION_NAME_DELETED    "Deleted"    /* DEL */
#define DELETION_NAME_TRIMMED    "Trimmed"    /* XTRIM, and retention by age */
#define DELETION_NAME_CONFIGURED "Configured" /* XCFGSET */

/* A placeholder's metadata. It parses as a deletion in no stream, also in older versions. */
#define DELETION_PLACEHOLDER_METADATA "{\"entry\":1,\"streams\":[]}"

/* The most versions that one command, such as XDEL, may list. */
#define DELETION_VERSIONS_MAX 10000U

/* A MINID of at least this is taken for a Unix time if it is beyond its stream's next version. */
#define DELETION_TIME_MIN 1000000000ULL
/* A MINID of at least this is always taken for a time, because no stream has so many events. */
#define DELETION_TIME_SURE 1000000000000ULL
/* The error message for such a MINID, which follows the number. */
#define DELETION_TIME_TEXT                                                                         \
    " is a time: MINID takes a version here (0-1 is the first event, 1-1 the next). To trim by "   \
    "age, use deletion.rules"

enum deletion_kind {
    DELETION_KEEP,      /* all but the newest `number` events are trimmed */
    DELETION_BELOW,     /* the versions below `number` are trimmed */
    DELETION_STREAM,    /* all events are trimmed, and erased */
    DELETION_EVENTS,    /* `versions` are erased */
    DELETION_CONFIGURE, /* the stream's retention: `number` events, `max_age_s`; both 0: none */
};

enum deletion_flags {
    DELETION_ACKED = 1, /* keeps the events that a consumer group still needs */
    /* The next three flags apply to DELETION_EVENTS. */
    DELETION_DEQUEUES = 2,     /* also trims the erased events at the stream's start */
    DELETION_ACKNOWLEDGES = 4, /* erases only events pending in `group`, and acknowledges them */
    DELETION_LEADING = 8,      /* erases all versions below `number`; the reply has one outcome */
    /* EERASE. The stream must have had `number` events, and DELETION_STREAM takes only these. */
    DELETION_BOUNDED = 16,
};

/* The result for one version that was to be erased. OUTCOME_NEEDED: a consumer group needs it. */
enum deletion_outcome { OUTCOME_NO_EVENT, OUTCOME_ERASED, OUTCOME_NEEDED };

/* The effect of a deletion on one stream. */
struct deleted_stream {
    struct uuid partition_key;
    struct span name;
    uint64_t first;        /* the first version that isn't trimmed */
    bool has_risen;        /* whether this deletion has raised `first` */
    uint64_t erased_below; /* The versions below it are erased. */
    struct span versions;  /* further erased versions, each a little-endian u64 */
};

/* The next three append the metadata: its beginning, each stream, and its end. `setting` is the
 * stream's new retention setting, or NULL if that hasn't changed. */
void deletion_metadata_begin(struct buf *out, uint64_t entry);
void deletion_metadata_add(struct buf *out, const struct deleted_stream *stream);
void deletion_metadata_end(struct buf *out, const struct rec_stream_retention *setting);

/* Returns the metadata's `entry`, or 0 for empty metadata. */
uint64_t deletion_entry(struct span metadata);
/* Whether the deletion has left the stream beginning at `first`, and has erased all versions below
 * that and no others. */
bool deletion_erases_start(struct span metadata, const struct uuid *key, struct span stream,
                           uint64_t first);
/* Appends a copy of the metadata with another `entry`. Returns false if it has none. */
bool deletion_renumber(struct span metadata, uint64_t entry, struct buf *out);
/* Appends a copy of the metadata that has only the category's streams, or all if `category` is
 * empty. Returns false if that leaves none. */
bool deletion_select(struct span metadata, struct span category, struct buf *out);

/* The partition key of a partition's `$deletions`: all ones, but for the bits of uuid_hash. */
static inline struct uuid deletions_key(uint32_t partition)
{
    struct uuid key;
    memset(key.bytes, 0xff, sizeof key.bytes);
    key.bytes[8] = (uint8_t)(0xc0 | partition >> 10);
    key.bytes[9] = (uint8_t)(partition >> 2);
    key.bytes[10] = (uint8_t)(partition << 6 | 0x3f);
    return key;
}

/* Whether this stream is a partition's deletion log. The name isn't enough: older stores may have a
 * client's stream of that name, with another key. */
static inline bool is_deletions(const struct uuid *key, struct span stream)
{
    if (!span_equal(stream, span_str(DELETIONS_STREAM)))
        return false;
    const struct uuid own = deletions_key(uuid_hash(key));
    return uuid_equal(key, &own);
}
