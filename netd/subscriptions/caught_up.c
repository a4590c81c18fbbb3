/* A source with CAUGHTUP goes from REPLAY_UNKNOWN through REPLAY_READING to REPLAY_DONE, and
 * subscription->replaying counts the sources that aren't done. A source is done when its next
 * position reaches its end. It is also done when a replica that has all events up to the source's
 * watermark has no more, as after a deletion. The notice is sent once, after the `position` pushes
 * with which filtered sources report skipped events. */
#include "netd/subscriptions/caught_up.h"

static void finish_replay(struct source *source);

void caught_up_begin(struct source *source)
{
    source->replay.state = REPLAY_UNKNOWN;
    source->subscription->replaying++;
}

void caught_up_set_end(struct source *source, uint64_t end, uint64_t watermark)
{
    source->replay = (struct replay){.state = REPLAY_READING, .end = end, .watermark = watermark};
    if (source->next >= end)
        finish_replay(source);
}

void caught_up_skip_to(struct source *source, uint64_t position)
{
    if (!source_is_replaying(source))
        return;
    source->moved |= source->subscription->filter != NULL && position > source->next;
    source->next = position;
    if (position >= source->replay.end)
        finish_replay(source);
}

bool caught_up_end_chunk(struct source *source, const struct msg_events_reply *chunk)
{
    const bool is_complete = !chunk->more && chunk->watermark >= source->replay.watermark;
    if (source_is_replaying(source) && (source->next >= source->replay.end || is_complete))
        finish_replay(source);
    return !source_is_replaying(source) || chunk->more;
}

/* The search begins at the source whose turn it is, because those before it finish first. */
bool caught_up_has_priority(const struct subscription *subscription)
{
    const uint32_t count = subscription->source_count;
    for (uint32_t i = 0; subscription->replaying > 0 && i < count; i++) {
        const struct source *source = &subscription->sources[(subscription->turn + i) % count];
        if (source_is_replaying(source) && !source->failed &&
            source->follower.hub->state == HUB_LIVE)
            return true;
    }
    return false;
}

void caught_up_tell(struct subscription *subscription)
{
    if (!subscription->owes_caught_up || subscription->replaying > 0 || !subscription->active)
        return;
    for (uint32_t i = 0; i < subscription->source_count; i++) {
        if (!source_tell_position(&subscription->sources[i]))
            return;
    }
    (void)push_caught_up(subscription);
}

static void finish_replay(struct source *source)
{
    source->replay.state = REPLAY_DONE;
    source->subscription->replaying--;
    caught_up_tell(source->subscription);
}
