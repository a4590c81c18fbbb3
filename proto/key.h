/* What a key of Redis's commands names: a stream, a partition, or events of all partitions.
 * Pure. */
#pragma once

#include "common/buf.h"
#include "common/uuid.h"

enum key_kind {
    KEY_STREAM,    /* also $deletions-7: the stream `$deletions` of that partition */
    KEY_PARTITION, /* $partition-7: all its events, by sequence */
    KEY_OF_GROUPS, /* $all, $ce-order, $et-OrderPaid, $tag-course:1: events of all partitions */
    KEY_NONE,      /* any other name with $ */
};

struct key {
    enum key_kind kind;
    struct span text; /* as the client wrote it */
    uint32_t partition;
    struct uuid partition_key; /* of a stream */
    struct span name;          /* of a stream; what stands behind $ce-, $et- or $tag- */
};

/* The result has views into the text. The length of a name isn't checked. */
struct key key_parse(struct span text, uint32_t partition_count);
/* Of all texts that mean this key, always the same one. */
void key_print(const struct key *key, struct buf *out);
/* The name by which users have rights to it: without a partition key; $partition-7. */
void key_print_name(const struct key *key, struct buf *out);
/* $ce-order, not $et-OrderPaid. */
bool key_is_category(const struct key *key);
bool key_is_tag(const struct key *key);
/* The filter (proto/filter.h) that lets its events pass, as it travels; mostly it is empty. */
void key_pack_filter(const struct key *key, struct buf *out);
