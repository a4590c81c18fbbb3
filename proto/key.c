/* Parses and prints the keys of Redis's commands. */
#include "proto/key.h"

#include "common/stream_name.h"
#include "proto/deletion.h"
#include "proto/filter.h"
#include "proto/pattern.h"

#define PARTITION_PREFIX "$partition-"
#define DELETIONS_PREFIX DELETIONS_STREAM "-"
#define CATEGORY_PREFIX  "$ce-"
#define TYPE_PREFIX      "$et-"
#define TAG_PREFIX       "$tag-"

static bool take_prefix(struct span text, const char *prefix, struct span *ret_rest);
static bool parse_partition(struct span digits, uint32_t partition_count, uint32_t *ret_partition);

struct key key_parse(struct span text, uint32_t partition_count)
{
    struct key key = {.kind = KEY_NONE, .text = text};
    struct span digits;
    if (text.len == 0 || text.ptr[0] != '$') {
        key.kind = KEY_STREAM;
        stream_name_parse(text, &key.partition_key, &key.name);
        key.partition = uuid_hash(&key.partition_key) % partition_count;
    } else if (take_prefix(text, PARTITION_PREFIX, &digits)) {
        if (parse_partition(digits, partition_count, &key.partition))
            key.kind = KEY_PARTITION;
    } else if (take_prefix(text, DELETIONS_PREFIX, &digits)) {
        if (parse_partition(digits, partition_count, &key.partition)) {
            key.kind = KEY_STREAM;
            key.partition_key = deletions_key(key.partition);
            key.name = span_str(DELETIONS_STREAM);
        }
    } else if (span_equal(text, span_str("$all")) ||
               take_prefix(text, CATEGORY_PREFIX, &key.name) ||
               take_prefix(text, TYPE_PREFIX, &key.name) ||
               take_prefix(text, TAG_PREFIX, &key.name)) {
        key.kind = KEY_OF_GROUPS;
    }
    return key;
}

/* Returns false if the text lacks the prefix, or has nothing after it. */
static bool take_prefix(struct span text, const char *prefix, struct span *ret_rest)
{
    size_t len = strlen(prefix);
    if (text.len <= len || memcmp(text.ptr, prefix, len) != 0)
        return false;
    *ret_rest = span_of(text.ptr + len, text.len - len);
    return true;
}

static bool parse_partition(struct span digits, uint32_t partition_count, uint32_t *ret_partition)
{
    uint32_t number = 0;
    for (size_t i = 0; i < digits.len; i++) {
        if (digits.ptr[i] < '0' || digits.ptr[i] > '9')
            return false;
        number = number * 10 + (uint32_t)(digits.ptr[i] - '0');
        if (number >= partition_count)
            return false;
    }
    *ret_partition = number;
    return true;
}

void key_print(const struct key *key, struct buf *out)
{
    if (key->kind == KEY_STREAM && key->name.len != key->text.len)
        stream_name_print(out, &key->partition_key, key->name);
    else
        key_print_name(key, out);
}

void key_print_name(const struct key *key, struct buf *out)
{
    if (key->kind == KEY_PARTITION)
        buf_printf(out, PARTITION_PREFIX "%u", key->partition);
    else if (key->kind == KEY_STREAM && is_deletions(&key->partition_key, key->name))
        buf_printf(out, DELETIONS_PREFIX "%u", key->partition);
    else
        buf_append_span(out, key->kind == KEY_STREAM ? key->name : key->text);
}

bool key_is_category(const struct key *key)
{
    struct span name;
    return key->kind == KEY_OF_GROUPS && take_prefix(key->text, CATEGORY_PREFIX, &name);
}

bool key_is_tag(const struct key *key)
{
    struct span name;
    return key->kind == KEY_OF_GROUPS && take_prefix(key->text, TAG_PREFIX, &name);
}

void key_pack_filter(const struct key *key, struct buf *out)
{
    if (key->kind != KEY_OF_GROUPS || key->name.len == 0)
        return;
    if (key_is_tag(key)) {
        filter_pack_item(out);
        rec_pack_filter_word(out,
                             &(struct rec_filter_word){.kind = FILTER_ITEM_TAG, .text = key->name});
        return;
    }
    if (!key_is_category(key)) {
        rec_pack_filter_word(out, &(struct rec_filter_word){.is_name = true, .text = key->name});
        return;
    }
    struct buf pattern = {0};
    pattern_of_category(key->name, &pattern);
    rec_pack_filter_word(out, &(struct rec_filter_word){.text = buf_span(&pattern)});
    buf_release(&pattern);
}
