/* A connection's channels and patterns lie in one buffer. There are at most CHANNELS_MAX entries,
 * so lookups are linear. */
#include "netd/clients/channels.h"

#include <string.h>

#include "common/glob.h"

#define HEAD_LEN 2U

static size_t find(const struct channels *channels, struct channel_entry entry);

bool channels_add(struct channels *channels, struct channel_entry entry)
{
    if (find(channels, entry) < channels->entries.len)
        return true;
    if (entry.text.len > CHANNEL_LEN_MAX || channels->count == CHANNELS_MAX)
        return false;
    const uint8_t head[HEAD_LEN] = {(uint8_t)entry.kind, (uint8_t)entry.text.len};
    buf_append(&channels->entries, head, sizeof head);
    buf_append_span(&channels->entries, entry.text);
    channels->count++;
    channels->pattern_count += entry.kind == CHANNEL_PATTERN;
    return true;
}

void channels_remove(struct channels *channels, struct channel_entry entry)
{
    struct buf *entries = &channels->entries;
    const size_t offset = find(channels, entry);
    const size_t len = HEAD_LEN + entry.text.len;
    if (offset == entries->len)
        return;
    entries->len -= len;
    memmove(entries->ptr + offset, entries->ptr + offset + len, entries->len - offset);
    channels->count--;
    channels->pattern_count -= entry.kind == CHANNEL_PATTERN;
}

bool channels_next(const struct channels *channels, size_t *offset, struct channel_entry *ret_entry)
{
    if (*offset == channels->entries.len)
        return false;
    const uint8_t *head = channels->entries.ptr + *offset;
    *ret_entry = (struct channel_entry){head[0], span_of(head + HEAD_LEN, head[1])};
    *offset += HEAD_LEN + head[1];
    return true;
}

bool channel_entry_matches(struct channel_entry entry, struct span channel)
{
    return entry.kind == CHANNEL_PATTERN ? glob_match(entry.text, channel)
                                         : span_equal(entry.text, channel);
}

struct channels channels_copy(const struct channels *channels)
{
    struct channels copy = {.count = channels->count, .pattern_count = channels->pattern_count};
    buf_append_span(&copy.entries, buf_span(&channels->entries));
    return copy;
}

void channels_release(struct channels *channels)
{
    buf_release(&channels->entries);
    *channels = (struct channels){0};
}

/* Returns the entry's offset, or the buffer's length if it isn't there. */
static size_t find(const struct channels *channels, struct channel_entry entry)
{
    struct channel_entry other;
    size_t offset = 0;
    for (size_t next = 0; channels_next(channels, &next, &other); offset = next) {
        if (other.kind == entry.kind && span_equal(other.text, entry.text))
            break;
    }
    return offset;
}
