/* How clients name streams. A stream belongs to a partition key, which is made from its name by
 * Redis Cluster's rule of hash tags: of `invoice-{order-17}` only `order-17` counts, so both names
 * have one key, and one transaction can write to both. `{<uuid>}name` is the stream `name` of that
 * partition key. Pure. */
#pragma once

#include "common/buf.h"
#include "common/uuid.h"

/* A partition key in braces, before a name. */
#define STREAM_PREFIX_LEN (UUID_TEXT_LEN + 2)

/* Splits the text as written. *ret_name is a view into it. */
void stream_name_parse(struct span text, struct uuid *ret_key, struct span *ret_name);
/* `{school}` alone stands for the partition key of the names with that hash tag. */
bool stream_name_parse_tag(struct span text, struct uuid *ret_key);
/* Stored events, and those on their way to clients, have the nil UUID for a partition key that is
 * the one of their stream's name. This is the key itself. */
struct uuid stream_name_key(const struct uuid *told, struct span name);
/* Appends what a client must write to mean this stream; `key`: as told. */
void stream_name_print(struct buf *out, const struct uuid *key, struct span name);
