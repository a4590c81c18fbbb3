/* Writes and reads the metadata of a deletion. The reader finds members by their names, and skips
 * those that it doesn't know, so a version may add some. It trusts the JSON to be as the writer
 * makes it, without blanks, but stays within any bytes. */
#include "proto/deletion.h"

#include <inttypes.h>

#include "common/json_quote.h"
#include "common/stream_name.h"

static void quote_name(struct buf *out, const struct uuid *key, struct span stream);
static bool is_of_category(struct span value, struct span category);
static uint64_t number_of(struct span value);
static struct span member_of(struct span object, const char *name);
static struct span inside(struct span value);
static struct span take_item(struct span *list, uint8_t separator);

void deletion_metadata_begin(struct buf *out, uint64_t entry)
{
    buf_printf(out, "{\"entry\":%" PRIu64 ",\"streams\":[", entry);
}

void deletion_metadata_add(struct buf *out, const struct deleted_stream *stream)
{
    buf_printf(out, "%s{\"stream\":", out->ptr[out->len - 1] == '[' ? "" : ",");
    quote_name(out, &stream->partition_key, stream->name);
    if (stream->versions.len == 0 || stream->has_risen)
        buf_printf(out, ",\"first\":%" PRIu64, stream->first);
    if (stream->erased_below > 0)
        buf_printf(out, ",\"erased_below\":%" PRIu64, stream->erased_below);
    for (size_t at = 0; at < stream->versions.len; at += sizeof(uint64_t))
        buf_printf(out, "%s%" PRIu64, at == 0 ? ",\"erased\":[" : ",",
                   load_u64(stream->versions.ptr + at));
    buf_printf(out, stream->versions.len > 0 ? "]}" : "}");
}

void deletion_metadata_end(struct buf *out, const struct rec_stream_retention *setting)
{
    buf_printf(out, "]");
    if (setting != NULL)
        buf_printf(out, ",\"max_len\":%" PRIu64 ",\"max_age\":%" PRIu64 ",\"acked\":%s",
                   setting->max_len, setting->max_age_s, setting->acked ? "true" : "false");
    buf_printf(out, "}");
}

uint64_t deletion_entry(struct span metadata)
{
    return number_of(member_of(metadata, "entry"));
}

bool deletion_erases_start(struct span metadata, const struct uuid *key, struct span stream,
                           uint64_t first)
{
    struct buf name = {0};
    bool is_found = false;
    quote_name(&name, key, stream);
    for (struct span list = inside(member_of(metadata, "streams")); list.len > 0 && !is_found;) {
        const struct span object = take_item(&list, ',');
        is_found = span_equal(member_of(object, "stream"), buf_span(&name)) &&
                   number_of(member_of(object, "first")) == first &&
                   number_of(member_of(object, "erased_below")) == first &&
                   member_of(object, "erased").len == 0;
    }
    buf_release(&name);
    return is_found;
}

bool deletion_renumber(struct span metadata, uint64_t entry, struct buf *out)
{
    const struct span old = member_of(metadata, "entry");
    if (old.len == 0)
        return false;
    const size_t head_len = (size_t)(old.ptr - metadata.ptr);
    buf_append(out, metadata.ptr, head_len);
    buf_printf(out, "%" PRIu64, entry);
    buf_append(out, old.ptr + old.len, metadata.len - head_len - old.len);
    return true;
}

bool deletion_select(struct span metadata, struct span category, struct buf *out)
{
    const struct span all = inside(member_of(metadata, "streams"));
    bool has_any = false;
    if (all.len == 0)
        return false;
    const size_t head_len = (size_t)(all.ptr - metadata.ptr);
    buf_append(out, metadata.ptr, head_len);
    for (struct span list = all; list.len > 0;) {
        const struct span object = take_item(&list, ',');
        if (category.len > 0 && !is_of_category(member_of(object, "stream"), category))
            continue;
        buf_append(out, ",", has_any);
        buf_append_span(out, object);
        has_any = true;
    }
    buf_append(out, all.ptr + all.len, metadata.len - head_len - all.len);
    return has_any;
}

static void quote_name(struct buf *out, const struct uuid *key, struct span stream)
{
    struct buf name = {0};
    stream_name_print(&name, key, stream);
    json_text_quote_any(buf_span(&name), out);
    buf_release(&name);
}

/* `value` is a stream's name as JSON. A prefix `{partition key}` is ignored. */
static bool is_of_category(struct span value, struct span category)
{
    struct buf text = {0};
    struct uuid key;
    struct span name;
    (void)json_text_unescape(inside(value), &text);
    stream_name_parse(buf_span(&text), &key, &name);
    const bool is_of = name.len > category.len && value.ptr[0] == '"' &&
                       memcmp(name.ptr, category.ptr, category.len) == 0 &&
                       (name.ptr[category.len] == '-' || name.ptr[category.len] == ':');
    buf_release(&text);
    return is_of;
}

static uint64_t number_of(struct span value)
{
    uint64_t number = 0;
    for (size_t at = 0; at < value.len; at++)
        number = (10 * number) + (value.ptr[at] & 15U);
    return number;
}

/* Returns the JSON of the member's value, or nothing if the object has no such member. */
static struct span member_of(struct span object, const char *name)
{
    for (struct span members = inside(object); members.len > 0;) {
        struct span member = take_item(&members, ',');
        if (span_equal(inside(take_item(&member, ':')), span_str(name)))
            return member;
    }
    return (struct span){0};
}

/* Strips a value's brackets or quotes. */
static struct span inside(struct span value)
{
    return value.len >= 2 ? span_of(value.ptr + 1, value.len - 2) : (struct span){0};
}

/* Takes the text before the first separator that is outside all strings and brackets, or else the
 * whole list, which must not be empty. The separator is dropped. */
static struct span take_item(struct span *list, uint8_t separator)
{
    size_t len = 0;
    bool is_quoted = false;
    for (int depth = 0; len < list->len; len++) {
        const uint8_t byte = list->ptr[len];
        if (byte == separator && depth == 0 && !is_quoted)
            break;
        is_quoted ^= byte == '"';
        if (is_quoted)
            len += byte == '\\' && len + 1 < list->len;
        else
            depth += (byte == '{' || byte == '[') - (byte == '}' || byte == ']');
    }
    const struct span item = span_of(list->ptr, len);
    len += len < list->len;
    *list = span_of(list->ptr + len, list->len - len);
    return item;
}
