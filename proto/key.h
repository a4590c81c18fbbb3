/* Parses and prints the keys of Redis's commands. A key names a stream, a partition, or events of
 * all partitions. Pure. */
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
    struct span text; /* the key as the client wrote it */
    uint32_t partition;
    struct uuid partition_key; /* only for KEY_STREAM */
    struct span name;          /* the stream's name, or what follows $ce-, $et- or $tag- */
};

/* The result has views into the text. The length of a name isn't checked. */
struct key key_parse(struct span text, uint32_t partition_count);
/* Appends the key's canonical form, which is the same for all its spellings. */
void key_print(const struct key *key, struct buf *out);
/* Appends the name that permissions are checked against: the key without a partition key. */
void key_print_name(const struct key *key, struct buf *out);
/* Whether the key is $ce-CATEGORY. */
bool key_is_category(const struct key *key);
bool key_is_tag(const struct key *key);
/* Appends the packed filter (proto/filter.h) of a $ce-, $et- or $tag- key. Other keys have none. */
void key_pack_filter(const struct key *key, struct buf *out);
