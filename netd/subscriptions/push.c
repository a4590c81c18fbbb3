/* Writes a subscription's pushes, each whole or not at all, so a caller that finds no room can
 * repeat it. Only `message` takes a cursor, its running number, and at most `window` messages may
 * be unacknowledged. All messages of a subscription begin with the same bytes, which are formatted
 * once. */
#include "netd/subscriptions/push.h"

#include "common/assert.h"
#include "netd/resp/events.h"
#include "netd/resp/resp.h"
#include "netd/subscriptions/tail.h"
#include "proto/deletion.h"

void subscription_set_proto(struct subscription *s, int proto)
{
    char id[UUID_TEXT_LEN];
    uuid_format(&s->id, id);
    s->proto = proto;
    s->form.proto = (uint8_t)proto;
    s->prefix_len = (uint32_t)snprintf(s->prefix, sizeof s->prefix,
                                       proto == 3 ? ">4\r\n+message\r\n+%.*s\r\n:"
                                                  : "*4\r\n$7\r\nmessage\r\n$36\r\n%.*s\r\n:",
                                       UUID_TEXT_LEN, id);
    ASSERT(s->prefix_len < sizeof s->prefix);
}

void push_subscribed(const struct subscription *s, struct buf *out, uint64_t count)
{
    char id[UUID_TEXT_LEN];
    uuid_format(&s->id, id);
    resp_push(out, s->proto, 3);
    resp_text(out, s->proto, span_str("subscribe"));
    resp_text(out, s->proto, span_of(id, sizeof id));
    resp_number(out, (int64_t)count);
}

/* Begins a push of `count` elements with its kind and the subscription's id. Returns NULL if there
 * is no room. */
static struct buf *begin_notice(const struct subscription *s, const char *kind, uint32_t count)
{
    struct buf *out = s->active ? s->hubs->ops.push_room(s->hubs->ops.ctx, s->owner) : NULL;
    char id[UUID_TEXT_LEN];
    if (out == NULL)
        return NULL;
    uuid_format(&s->id, id);
    resp_push(out, s->proto, count);
    resp_text(out, s->proto, span_str(kind));
    resp_text(out, s->proto, span_of(id, sizeof id));
    return out;
}

bool push_ordered_position(const struct subscription *s, struct span key, uint64_t next)
{
    struct buf *out = begin_notice(s, "position", 4);
    if (out == NULL)
        return false;
    resp_bulk(out, key);
    reply_position(out, next);
    return true;
}

bool push_position(const struct subscription *s, const struct span *stream, uint32_t partition,
                   uint64_t next)
{
    struct buf *out = begin_notice(s, "position", 4);
    if (out == NULL)
        return false;
    if (stream != NULL)
        resp_bulk(out, *stream);
    else
        resp_number(out, partition);
    resp_number(out, (int64_t)next);
    return true;
}

bool push_caught_up(struct subscription *s)
{
    if (begin_notice(s, "caughtup", 2) == NULL)
        return false;
    s->owes_caught_up = false;
    return true;
}

bool push_event(struct subscription *s, struct live_event *event)
{
    /* A skipped event takes no cursor, and so no place in the window. */
    if (s->form.skips_deletions && is_deletions(&event->record.partition_key, event->record.stream))
        return true;
    if (!s->active || s->cursor - s->acknowledged >= s->window)
        return false;
    struct buf *out = s->hubs->ops.push_room(s->hubs->ops.ctx, s->owner);
    if (out == NULL)
        return false;
    uint8_t *start = buf_reserve(out, s->prefix_len + REPLY_NUMBER_LEN_MAX + 2), *p = start;
    memcpy(p, s->prefix, s->prefix_len);
    p += s->prefix_len;
    p += reply_number(p, s->cursor++);
    *p++ = '\r';
    *p++ = '\n';
    out->len += (size_t)(p - start);
    if (s->form.kind == FORM_MAP)
        buf_append_span(out, hub_event_map(s->hubs, event, s->proto));
    else
        reply_event(out, &s->form, &event->record);
    s->hubs->pushed++;
    return true;
}
