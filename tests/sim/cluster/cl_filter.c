/* Invents the filters of simulated users, and counts the events that pass one. A filter selects
 * events by patterns of stream names and by event types. The model is the cluster simulator's
 * record of what the store must hold, against which its oracles check replies.
 *
 * Each distinct filter is stored once and lives as long as the model, so that an oracle which has
 * seen it in a request can judge the reply later. A count is a range, because a deleted event may
 * be seen with its content, without it, or not at all. */
#include <stdlib.h>

#include "common/assert.h"
#include "tests/sim/cluster/model_tags.h"

static void add_name(const struct model *model, struct prng *prng, struct buf *words);

const struct filter *model_keep_filter(struct model *model, struct span packed)
{
    if (packed.len == 0)
        return NULL;
    struct model_filter *kept = model->filters;
    while (kept != NULL && !span_equal(kept->filter->packed, packed))
        kept = kept->next;
    if (kept != NULL)
        return kept->filter;
    kept = calloc(1, sizeof *kept);
    ASSERT(kept != NULL);
    enum err err = filter_new(packed, &kept->filter);
    ASSERT(err == ERR_OK);
    kept->next = model->filters;
    model->filters = kept;
    return kept->filter;
}

void model_release_filters(struct model *model)
{
    while (model->filters != NULL) {
        struct model_filter *kept = model->filters;
        model->filters = kept->next;
        filter_free(kept->filter);
        free(kept);
    }
}

const struct filter *model_invent_filter(struct model *model, struct prng *prng)
{
    struct buf words = {0};
    if (prng_chance(prng, 600000)) {
        const struct model_stream *stream = &model->streams[prng_below(prng, model->stream_count)];
        struct buf pattern = {0};
        buf_append(&pattern, stream->name, prng_range(prng, 1, stream->name_len));
        buf_append(&pattern, "*", 1);
        rec_pack_filter_word(&words, &(struct rec_filter_word){.text = buf_span(&pattern)});
        buf_release(&pattern);
    }
    if (words.len == 0 || prng_chance(prng, 300000))
        add_name(model, prng, &words);
    const struct filter *filter = model_keep_filter(model, buf_span(&words));
    buf_release(&words);
    return filter;
}

/* Adds an event type to the filter: that of a random event, or the empty one, which many events
 * have. */
static void add_name(const struct model *model, struct prng *prng, struct buf *words)
{
    struct span name = {0};
    if (model->tx_count > 0 && prng_chance(prng, 500000)) {
        const struct tx *tx = model->txs[prng_below(prng, model->tx_count)];
        const struct tx_event *event = &tx->events[prng_below(prng, max_u64(tx->count, 1))];
        name = tx_bytes(tx, event->name_at, event->name_len);
    }
    rec_pack_filter_word(words, &(struct rec_filter_word){.is_name = true, .text = name});
}

/* Counts among a stream's versions, or with NO_STREAM among a partition's sequence numbers, from
 * `from` to before `end`. An event that is deleted at any time, or may be (`doubtful`), is also
 * tried without its type and tags (`emptied`). A trimmed event may be missing from its stream, but
 * keeps its place in the partition. */
struct passing model_count_passing(const struct model *model, const struct filter *filter,
                                   uint32_t partition, uint32_t stream, uint64_t from, uint64_t end)
{
    const uint64_t *sequences =
        stream == NO_STREAM ? NULL : model->slots[model->streams[stream].slot].sequences;
    struct passing count = {0};
    for (uint64_t at = from; at < end; at++) {
        struct slot slot =
            model->partitions[partition].slots[sequences != NULL ? sequences[at] : at];
        const struct tx *tx = model->txs[slot.tx];
        const struct tx_event *event = &tx->events[slot.event];
        const struct event_facts facts = facts_of_sent(model, tx, slot.event);
        bool whole = facts_pass(facts, filter);
        bool emptied = whole;
        if (event->doubtful || event_is_deleted(event, NEVER - 1))
            emptied = facts_pass(facts_emptied(facts), filter);
        count.least += whole && emptied && (stream == NO_STREAM || event->trimmed_at == NEVER);
        count.most += whole || emptied;
    }
    return count;
}
