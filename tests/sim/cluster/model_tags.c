/* Evaluates filters, queries and append conditions by brute force, as the reference for the
 * oracles. The code shares no evaluation with proto/filter.c, which is under test.
 *
 * An event passes a filter if it matches one of the stream patterns, one of the event types, one of
 * the partition keys and one of the query's items. A kind that the filter doesn't name is no
 * restriction. An item matches if the event has all of its tags and, if it names types, one of
 * those. A condition is checked by scanning the partition from its first event, and refuses an
 * append if an event after the condition's position passes its filter. A position is an event's
 * number in the global order, and `facts` are the fields that a filter looks at. */
#include "tests/sim/cluster/model_tags.h"

#include <stdlib.h>

#include "common/assert.h"
#include "common/glob.h"
#include "common/position.h"
#include "common/stream_name.h"

#define MARK_HEAD     "mark:"
#define MARK_HEAD_LEN (sizeof MARK_HEAD - 1)
#define MARK_DIGITS   16

/* A choice is a list of alternatives. It is satisfied if it is empty or one of them matches. */
struct choice {
    bool is_asked, is_met;
};

static bool has_an_item(struct event_facts facts, struct span words);

static void offer(struct choice *choice, bool fits)
{
    choice->is_asked = true;
    choice->is_met |= fits;
}

static bool is_satisfied(struct choice choice)
{
    return !choice.is_asked || choice.is_met;
}

struct event_facts facts_of_stored(const struct rec_stored_event *event)
{
    return (struct event_facts){stream_name_key(&event->partition_key, event->stream),
                                event->stream, event->name, event->tags};
}

struct event_facts facts_of_sent(const struct model *model, const struct tx *tx, uint32_t i)
{
    const struct tx_event *event = &tx->events[i];
    const struct model_stream *stream = &model->streams[event->stream];
    return (struct event_facts){tx->key, span_of(stream->name, stream->name_len),
                                tx_bytes(tx, event->name_at, event->name_len),
                                tx_bytes(tx, event->tags_at, event->tags_len)};
}

/* Returns what is left of an event whose content was deleted. */
struct event_facts facts_emptied(struct event_facts facts)
{
    return (struct event_facts){facts.key, facts.stream, span_str(ERASED_NAME), span_str("")};
}

bool facts_pass(struct event_facts facts, const struct filter *filter)
{
    if (filter == NULL)
        return true;
    /* The events of `$deletions`, the stream that records deletions, pass only a filter with a
     * pattern that matches that name. No filter here has the pattern `*` alone. */
    struct choice patterns = {.is_asked = span_equal(facts.stream, span_str(DELETIONS_STREAM))};
    struct choice names = {0};
    struct choice keys = {0};
    struct span words = filter->packed;
    struct rec_filter_word word;
    while (words.len > 0 && rec_next_filter_word(&words, &word) == ERR_OK) {
        if (word.kind == FILTER_KEY)
            offer(&keys, span_equal(word.text, span_of(facts.key.bytes, sizeof facts.key.bytes)));
        else if (word.kind == FILTER_PLAIN && word.is_name)
            offer(&names, span_equal(word.text, facts.name));
        else if (word.kind == FILTER_PLAIN)
            offer(&patterns, glob_match(word.text, facts.stream));
    }
    return is_satisfied(patterns) && is_satisfied(names) && is_satisfied(keys) &&
           has_an_item(facts, filter->packed);
}

bool facts_have_tag(struct event_facts facts, struct span tag)
{
    size_t begin = 0;
    for (size_t at = 0; at <= facts.tags.len && facts.tags.len > 0; at++) {
        if (at < facts.tags.len && facts.tags.ptr[at] != ',')
            continue;
        if (span_equal(span_of(facts.tags.ptr + begin, at - begin), tag))
            return true;
        begin = at + 1;
    }
    return false;
}

/* An event that was stored without a position (UNSTAMPED) has a computed one. */
uint64_t model_position_at(const struct model *model, uint32_t partition, uint64_t sequence)
{
    const struct slot slot = model->partitions[partition].slots[sequence];
    const uint64_t first = model->txs[slot.tx]->position;
    ASSERT(first != 0);
    return first == UNSTAMPED ? position_of_old(partition, sequence) : first + slot.event;
}

/* Finds the first of the partition's first k events that refuses `tx`, or NEVER. Deleted events
 * don't. A `doubtful` event, which a lost history may have deleted, is a possible conflict but no
 * certain one. */
struct conflict model_find_conflict(const struct model *model, const struct tx *tx, uint64_t k)
{
    struct conflict conflict = {NEVER, NEVER};
    for (uint64_t at = 0; at < k && tx->condition_count > 0 && conflict.certain == NEVER; at++) {
        const struct slot slot = model->partitions[tx->partition].slots[at];
        const struct tx_event *event = &model->txs[slot.tx]->events[slot.event];
        const struct event_facts facts = facts_of_sent(model, model->txs[slot.tx], slot.event);
        for (uint32_t i = 0; i < tx->condition_count && !event_is_deleted(event, k); i++) {
            const struct tx_condition *condition = &tx->conditions[i];
            if (model_position_at(model, tx->partition, at) <= condition->after ||
                !facts_pass(facts, condition->filter))
                continue;
            conflict.possible = min_u64(conflict.possible, at);
            conflict.certain = event->doubtful ? NEVER : at;
        }
    }
    return conflict;
}

/* Prints a tag that only this event has, by which an oracle searches the disks for erased tags. */
void model_print_tag_mark(const struct tx *tx, uint32_t i, struct buf *out)
{
    buf_printf(out, MARK_HEAD "%0*lx", MARK_DIGITS, model_mark_of(tx, i));
}

struct tx *model_next_tag_mark(const struct model *model, struct span *bytes, uint32_t *ret_event)
{
    struct tx *tx = NULL;
    while (tx == NULL && bytes->len >= MARK_HEAD_LEN + MARK_DIGITS) {
        const uint8_t *at = memmem(bytes->ptr, bytes->len - MARK_DIGITS, MARK_HEAD, MARK_HEAD_LEN);
        char digits[MARK_DIGITS + 1] = {0};
        if (at == NULL)
            break;
        memcpy(digits, at + MARK_HEAD_LEN, MARK_DIGITS);
        *bytes = span_of(at + 1, bytes->len - (size_t)(at + 1 - bytes->ptr));
        tx = model_find_marked(model, strtoull(digits, NULL, 16), ret_event);
    }
    return tx;
}

static bool has_an_item(struct event_facts facts, struct span words)
{
    bool is_in_item = false;
    bool has_tags = true;
    struct choice names = {0};
    struct rec_filter_word word;
    while (words.len > 0 && rec_next_filter_word(&words, &word) == ERR_OK) {
        if (word.kind == FILTER_ITEM_NAME) {
            offer(&names, span_equal(word.text, facts.name));
        } else if (word.kind == FILTER_ITEM_TAG) {
            has_tags &= facts_have_tag(facts, word.text);
        } else if (word.kind == FILTER_ITEM) {
            if (is_in_item && has_tags && is_satisfied(names))
                return true;
            is_in_item = has_tags = true;
            names = (struct choice){0};
        }
    }
    return has_tags && is_satisfied(names);
}
