/* A small set of names. */
#include "netd/clients/channels.h"

#include <string.h>

#include "common/assert.h"

static size_t find(const struct channels *channels, struct span name);
static struct span name_at(const struct channels *channels, size_t offset);

bool channels_add(struct channels *channels, struct span name)
{
    if (channels_have(channels, name))
        return true;
    if (name.len > CHANNEL_LEN_MAX || channels->count == CHANNELS_MAX)
        return false;
    BUF_PUSH(uint8_t, &channels->names, (uint8_t)name.len);
    buf_append_span(&channels->names, name);
    channels->count++;
    return true;
}

void channels_remove(struct channels *channels, struct span name)
{
    struct buf *names = &channels->names;
    size_t offset = find(channels, name);
    if (offset == names->len)
        return;
    names->len -= 1 + name.len;
    memmove(names->ptr + offset, names->ptr + offset + 1 + name.len, names->len - offset);
    channels->count--;
}

bool channels_have(const struct channels *channels, struct span name)
{
    return find(channels, name) < channels->names.len;
}

struct span channels_first(const struct channels *channels)
{
    ASSERT(channels->count > 0);
    return name_at(channels, 0);
}

void channels_release(struct channels *channels)
{
    buf_release(&channels->names);
    *channels = (struct channels){0};
}

/* The name's offset, or the end. */
static size_t find(const struct channels *channels, struct span name)
{
    size_t offset = 0;
    while (offset < channels->names.len && !span_equal(name_at(channels, offset), name))
        offset += 1 + name_at(channels, offset).len;
    return offset;
}

static struct span name_at(const struct channels *channels, size_t offset)
{
    return span_of(channels->names.ptr + offset + 1, channels->names.ptr[offset]);
}
