/* Deletions, as netd asks for them and as clients read them. docs/guides/deletion.md has their
 * rules.
 *
 * XDEL, DEL, XTRIM and their like are appends of one event to the stream `$deletions` of the
 * partition. netd writes its name and its payload, which says who asked. The leader finds out what
 * goes, and writes that as the event's metadata:
 *
 *   {"entry":812,"streams":[{"stream":"person-7","erased":[3,5]}]}
 *   {"entry":813,"streams":[{"stream":"person-8","first":6,"erased_below":6}]}
 *   {"entry":814,"streams":[{"stream":"order-17","first":100}]}
 *
 * `entry` is the event's idx in the bucket's log: a replica whose erased_idx has reached it has
 * none of the erased content on its disk.
 *
 * In a copy, a placeholder stands for each such event: an ordinary append of ERASED_NAME. */
#pragma once

#include "common/uuid.h"

#define DELETIONS_STREAM "$deletions"
/* The name of an event that has lost its own, with its metadata and its payload. */
#define ERASED_NAME "$erased"
/* The names of the events of `$deletions`. */
#define DELETION_NAME_ERASED     "Erased"     /* XDEL, XDELEX, XACKDEL */
#define DELETION_NAME_DELETED    "Deleted"    /* DEL */
#define DELETION_NAME_TRIMMED    "Trimmed"    /* XTRIM, and rules by age */
#define DELETION_NAME_CONFIGURED "Configured" /* XCFGSET */

/* Of a placeholder. It reads as a deletion in no stream, also to older versions. */
#define DELETION_PLACEHOLDER_METADATA "{\"entry\":1,\"streams\":[]}"

/* Of one XDEL. */
#define DELETION_VERSIONS_MAX 10000U

/* From here on, a MINID beyond its stream's next version is a time in seconds or a finer unit. */
#define DELETION_TIME_MIN 1000000000ULL
/* From here on it is one whatever the stream is: none has so many events. */
#define DELETION_TIME_SURE 1000000000000ULL
/* Behind the number in the refusal of such a MINID. */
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
    DELETION_ACKED = 1, /* what a consumer group still needs stays */
    /* Of DELETION_EVENTS: */
    DELETION_DEQUEUES = 2,     /* the stream then begins behind its leading erased events */
    DELETION_ACKNOWLEDGES = 4, /* only events that are pending in `group`: it acknowledges them */
    DELETION_LEADING = 8,      /* all versions below `number`; the reply has one outcome */
    /* EERASE. The stream must have had `number` events, and DELETION_STREAM takes only these. */
    DELETION_BOUNDED = 16,
};

/* What has become of a version that was to be erased. */
enum deletion_outcome { OUTCOME_NO_EVENT, OUTCOME_ERASED, OUTCOME_NEEDED };

/* The `entry` in such an event's metadata; 0: there is none. */
static inline uint64_t deletion_entry(struct span metadata)
{
    uint64_t entry = 0;
    for (size_t at = strlen("{\"entry\":"); at < metadata.len && metadata.ptr[at] != ','; at++)
        entry = (10 * entry) + (metadata.ptr[at] & 15U);
    return entry;
}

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

/* Version 0.1.0 let clients write a stream of this name, too. That one has another key. */
static inline bool is_deletions(const struct uuid *key, struct span stream)
{
    if (!span_equal(stream, span_str(DELETIONS_STREAM)))
        return false;
    const struct uuid own = deletions_key(uuid_hash(key));
    return uuid_equal(key, &own);
}
