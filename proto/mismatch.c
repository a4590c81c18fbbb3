/* Advises on keys and filters. The advice is only for warnings, because names may have any
 * character, and names with $ could be appended to before they were reserved. */
#include "proto/mismatch.h"

#include "common/glob.h"
#include "common/stream_name.h"
#include "common/utf8.h"
#include "proto/deletion.h"

static const char reserved[] =
    "no stream begins with $: the keys are $all, $ce-CATEGORY, $et-EVENT, $tag-TAG, $partition-N "
    "and $deletions-N, and the deletion logs have the pattern $deletions";

static const char *of_category(struct span category);
static bool has_any(struct span text, const char *characters);
static bool is_virtual_key(struct span text);

const char *mismatch_of_key(const struct key *key)
{
    if (key->kind == KEY_STREAM) {
        if (key->name.len > 0 && key->name.ptr[0] == '$')
            return is_deletions(&key->partition_key, key->name) ? NULL : reserved;
        return memchr(key->name.ptr, '*', key->name.len) != NULL
                   ? "a key is no pattern: name one stream, or read $all with MATCH"
                   : NULL;
    }
    if (key->kind == KEY_NONE)
        return reserved;
    if (key->kind == KEY_PARTITION || key->name.len == 0)
        return NULL;
    if (key_is_tag(key))
        return mismatch_of_tags(key->name);
    if (!text_is_utf8(key->name))
        return "the names of streams and event types are UTF-8";
    return key_is_category(key) ? of_category(key->name) : mismatch_of_type(key->name);
}

const char *mismatch_of_pattern(struct span pattern)
{
    const size_t at = pattern.len > 1 && pattern.ptr[0] == '\\' ? 1 : 0;
    const bool is_reserved = pattern.len > 0 && pattern.ptr[at] == '$';
    return is_reserved && !glob_match(pattern, span_str(DELETIONS_STREAM)) ? reserved : NULL;
}

const char *mismatch_of_type(struct span type)
{
    if (is_virtual_key(type))
        return "a key is no event type: leave out its prefix";
    return has_any(type, "*?,")
               ? "an event type is no pattern or list: name each type, with EVENT (--event)"
               : NULL;
}

const char *mismatch_of_tags(struct span tags)
{
    if (is_virtual_key(tags))
        return "a key is no tag: leave out its prefix";
    return has_any(tags, "*") ? "a tag is no pattern: it is compared as a whole" : NULL;
}

static const char *of_category(struct span category)
{
    struct uuid key;
    struct span name;
    if (has_any(category, "*?[,"))
        return "a category is no pattern or list: write $ce-order, or read $all with MATCH";
    if (has_any(span_of(category.ptr + category.len - 1, 1), "-:"))
        return "a category ends before its separator: $ce-order has order-1 and order:1";
    stream_name_parse(category, &key, &name);
    if (name.len < category.len)
        return "a partition key is no part of a category: leave out {UUID}";
    return category.ptr[0] == '$' ? reserved : NULL;
}

static bool has_any(struct span text, const char *characters)
{
    for (; *characters != '\0'; characters++) {
        if (text.len > 0 && memchr(text.ptr, *characters, text.len) != NULL)
            return true;
    }
    return false;
}

static bool is_virtual_key(struct span text)
{
    return text.len > 0 && text.ptr[0] == '$' && key_parse(text, 1).kind == KEY_OF_GROUPS;
}
