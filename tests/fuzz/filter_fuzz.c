/* Fuzzes event filters, which another process sends as a packed list of words. A query's words form
 * items, and an event matches an item if it has all its tags and, if it names types, one of those.
 * Whatever filter_new accepts must judge an event as a plain walk over the items does, or more
 * strictly if the filter also has other words: a partition key, stream patterns, or event types
 * outside an item.
 *
 * The first two bytes choose the event's tags and type. The rest is tried as a packed list, and as
 * a recipe for a valid one, with one byte for each word. */
#include "common/assert.h"
#include "common/event_tags.h"
#include "proto/filter.h"

#define RECIPE_WORDS_MAX 12U

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len);

static const char *const texts[] = {"a", "b", "ab", "aa", "c", "d", "e", "f"};

/* The reference: a FILTER_ITEM word begins an item, and the words after it name its types
 * (FILTER_ITEM_NAME) and its tags. A list without items matches every event. */
static bool matches_an_item(struct span list, const struct filter_event *event)
{
    bool matched = false, has_item = false, has_tags = false, has_names = false, named = false;
    struct rec_filter_word word;
    for (bool more = true; more;) {
        more = rec_next_filter_word(&list, &word) == ERR_OK;
        if (!more || word.kind == FILTER_ITEM) {
            matched |= has_tags && (named || !has_names);
            has_item |= more;
            has_tags = true;
            has_names = named = false;
        } else if (word.kind == FILTER_ITEM_NAME) {
            has_names = true;
            named |= span_equal(word.text, event->name);
        } else if (word.kind == FILTER_ITEM_TAG) {
            has_tags &= event_tags_have(event->tags, word.text);
        }
    }
    return matched || !has_item;
}

static void check(struct span list, const struct filter_event *event)
{
    struct filter *filter = NULL;
    if (filter_new(list, &filter) != ERR_OK || filter == NULL)
        return;
    const bool has_only_items = !filter->has_key && filter->name_count + filter->pattern_count == 0;
    const bool passes = filter_passes(filter, event);
    ASSERT(filter_is_query(filter) == filter_list_is_query(list));
    ASSERT(passes == matches_an_item(list, event) || (!passes && !has_only_items));
    filter_free(filter);
}

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    if (len < 2)
        return 0;
    struct buf tags = {0}, list = {0};
    for (unsigned i = 0; i < 8; i++)
        if ((bytes[0] >> i & 1) != 0)
            buf_printf(&tags, "%s%s", tags.len > 0 ? "," : "", texts[(i + bytes[1] / 8) % 7]);
    const struct filter_event event = {
        .stream = span_str("s"), .name = span_str(texts[bytes[1] % 8]), .tags = buf_span(&tags)};
    check(span_of(bytes + 2, len - 2), &event);
    /* A recipe's byte begins a new item if it is 192 or more. Its bit 3 chooses between a type and
     * a tag, and its low three bits choose the text. */
    for (size_t i = 2; i < min_u64(len, 2 + RECIPE_WORDS_MAX); i++) {
        if (i == 2 || bytes[i] >= 192)
            filter_pack_item(&list);
        if ((bytes[i] & 8) != 0)
            filter_pack_item_name(&list, span_str(texts[bytes[i] % 8]));
        else
            filter_pack_item_tags(&list, span_str(texts[bytes[i] % 8]));
    }
    check(buf_span(&list), &event);
    buf_release(&tags);
    buf_release(&list);
    return 0;
}
