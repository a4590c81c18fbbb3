/* Filters are read once from the list that travels; events are compared with views into it. A
 * stream's name is matched against all patterns at once, by a binary search among their prefixes.
 * Likewise, an event's type and each of its tags are searched for once among the words of all
 * items. Only the items that one of them *triggers* are then tested. An item's triggers are its tag
 * that the fewest other items share, or all of its names if those are as rare. */
#include "proto/filter.h"

#include <stdlib.h>

#include "common/assert.h"
#include "common/event_tags.h"
#include "common/glob.h"
#include "common/limits.h"
#include "common/stream_name.h"
#include "proto/deletion.h"

/* The costs, for filter_cost, of a SHA-1 and of searching for the tags in one byte of their
 * text. */
#define COST_OF_KEY      300u
#define COST_OF_TAG_BYTE 8u

#define ITEM_WORDS_MAX (2 * QUERY_WORDS_MAX)
#define NO_WORD        UINT16_MAX

/* Describes a word of an item. Words are numbered by their place in item_names, which item_tags
 * follows. Of all words with one text, the first in sorted_words is their *representative*. */
struct filter_link {
    uint16_t representative;
    uint16_t uses, first_trigger; /* a representative's count of words; its first trigger */
    uint16_t item, next_trigger;  /* a trigger's item, and the next trigger */
};

/* One bit for each word. */
struct word_set {
    uint64_t bits[(ITEM_WORDS_MAX + 63) / 64];
};

static enum err count_words(struct span list, struct filter *counts);
static bool count_word(const struct rec_filter_word *word, struct filter *counts);
static void lay_out(struct filter *filter, const struct filter *counts, struct span list);
static void add_word(struct filter *filter, const struct rec_filter_word *word);
static struct filter_prefix prefix_of(struct span pattern);
static void sort_prefixes(struct filter *filter);
static void sort_words(struct filter *filter);
static void add_triggers(struct filter *filter, uint32_t index);
static bool hides_deletion(const struct filter *filter, struct span stream, struct span name);
static bool is_among(const struct span *names, uint32_t count, struct span name);
static bool matches(const struct filter *filter, struct span stream);
static bool matches_an_item(const struct filter *filter, const struct filter_event *event);
static uint32_t find_word(const struct filter *filter, struct span text);
static bool fits_item(const struct filter *filter, const struct filter_item *item, uint32_t name,
                      const struct word_set *tags);
static bool has_key(const struct filter *filter, const struct filter_event *event);

static bool begins_with(struct span text, struct span prefix)
{
    return prefix.len <= text.len && span_equal(span_of(text.ptr, prefix.len), prefix);
}

static bool is_star(struct span pattern)
{
    return pattern.len == 1 && pattern.ptr[0] == '*';
}

static uint32_t word_count(const struct filter *filter)
{
    return filter->item_name_count + filter->item_tag_count;
}

static struct filter_link *link_of(const struct filter *filter, const struct span *word)
{
    return &filter->links[word - filter->item_names];
}

static size_t size_of(const struct filter *counts, struct span list)
{
    return sizeof *counts + (counts->name_count + word_count(counts)) * sizeof(struct span) +
           word_count(counts) * (sizeof(struct span *) + sizeof(struct filter_link)) +
           counts->item_count * sizeof(struct filter_item) +
           counts->pattern_count * sizeof(struct filter_prefix) + list.len;
}

enum err filter_new(struct span list, struct filter **ret_filter)
{
    struct filter counts = {0};
    enum err err = count_words(list, &counts);
    if (err != ERR_OK)
        return err;
    *ret_filter = NULL;
    if (list.len == 0)
        return ERR_OK;
    struct filter *filter = malloc(size_of(&counts, list));
    ASSERT(filter != NULL);
    lay_out(filter, &counts, list);
    struct span rest = filter->packed;
    struct rec_filter_word word;
    while (rec_next_filter_word(&rest, &word) == ERR_OK)
        add_word(filter, &word);
    sort_prefixes(filter);
    sort_words(filter);
    for (uint32_t i = 0; i < filter->item_count; i++)
        add_triggers(filter, i);
    *ret_filter = filter;
    return ERR_OK;
}

static enum err count_words(struct span list, struct filter *counts)
{
    struct rec_filter_word word;
    bool is_item_empty = false;
    enum err err;
    while ((err = rec_next_filter_word(&list, &word)) == ERR_OK) {
        const bool fills_item = word.kind == FILTER_ITEM_NAME || word.kind == FILTER_ITEM_TAG;
        if ((is_item_empty && !fills_item) || !count_word(&word, counts))
            return ERR_INVALID;
        is_item_empty = word.kind == FILTER_ITEM;
    }
    if (err != ERR_NOTFOUND)
        return ERR_CORRUPT;
    return is_item_empty ? ERR_INVALID : ERR_OK;
}

/* Returns false if the word is invalid, or one too many. */
static bool count_word(const struct rec_filter_word *word, struct filter *counts)
{
    const size_t len = word->text.len;
    switch (word->kind) {
    case FILTER_PLAIN:
        return word->is_name
                   ? len <= EVENT_NAME_LEN_MAX && ++counts->name_count <= FILTER_WORDS_MAX
                   : len <= STREAM_PATTERN_LEN_MAX && ++counts->pattern_count <= FILTER_WORDS_MAX;
    case FILTER_KEY:
        if (counts->has_key)
            return false;
        counts->has_key = true;
        return len == sizeof counts->key;
    case FILTER_ITEM:
        return len == 0 && ++counts->item_count <= QUERY_WORDS_MAX;
    case FILTER_ITEM_NAME:
        return counts->item_count > 0 && len <= EVENT_NAME_LEN_MAX &&
               ++counts->item_name_count <= QUERY_WORDS_MAX;
    case FILTER_ITEM_TAG:
        return counts->item_count > 0 && len > 0 && len <= TAG_LEN_MAX &&
               ++counts->item_tag_count <= QUERY_WORDS_MAX;
    default:
        return false;
    }
}

/* Initialises an empty filter, whose arrays share its allocation and have room for these counts. */
static void lay_out(struct filter *filter, const struct filter *counts, struct span list)
{
    *filter = (struct filter){0};
    filter->item_names = filter->names + counts->name_count;
    filter->item_tags = filter->item_names + counts->item_name_count;
    filter->sorted_words = (const struct span **)(filter->item_tags + counts->item_tag_count);
    filter->items = (struct filter_item *)(filter->sorted_words + word_count(counts));
    filter->prefixes = (struct filter_prefix *)(filter->items + counts->item_count);
    filter->links = (struct filter_link *)(filter->prefixes + counts->pattern_count);
    uint8_t *bytes = (uint8_t *)(filter->links + word_count(counts));
    memcpy(bytes, list.ptr, list.len);
    filter->packed = span_of(bytes, list.len);
}

static void add_word(struct filter *filter, const struct rec_filter_word *word)
{
    if (word->kind == FILTER_KEY) {
        filter->has_key = true;
        memcpy(filter->key.bytes, word->text.ptr, sizeof filter->key);
    } else if (word->kind == FILTER_ITEM) {
        filter->items[filter->item_count++] =
            (struct filter_item){.names = filter->item_names + filter->item_name_count,
                                 .tags = filter->item_tags + filter->item_tag_count};
    } else if (word->kind == FILTER_ITEM_NAME) {
        filter->item_names[filter->item_name_count++] = word->text;
        filter->items[filter->item_count - 1].name_count++;
    } else if (word->kind == FILTER_ITEM_TAG) {
        filter->item_tags[filter->item_tag_count++] = word->text;
        filter->items[filter->item_count - 1].tag_count++;
    } else if (word->is_name) {
        filter->names[filter->name_count++] = word->text;
    } else {
        const struct filter_prefix prefix = prefix_of(word->text);
        filter->prefixes[filter->pattern_count++] = prefix;
        filter->pattern_bytes += is_star(prefix.rest) ? 0 : (uint32_t)word->text.len;
    }
}

static struct filter_prefix prefix_of(struct span pattern)
{
    static const char special[] = {'*', '?', '[', '\\'};
    size_t len = 0;
    while (len < pattern.len && memchr(special, pattern.ptr[len], sizeof special) == NULL)
        len++;
    return (struct filter_prefix){.text = span_of(pattern.ptr, len),
                                  .rest = span_of(pattern.ptr + len, pattern.len - len)};
}

static int compare_prefixes(const void *a, const void *b)
{
    return span_compare(((const struct filter_prefix *)a)->text,
                        ((const struct filter_prefix *)b)->text);
}

static void sort_prefixes(struct filter *filter)
{
    struct filter_prefix *all = filter->prefixes;
    qsort(all, filter->pattern_count, sizeof *all, compare_prefixes);
    for (int32_t i = 0; i < (int32_t)filter->pattern_count; i++) {
        int32_t shorter = i - 1;
        while (shorter >= 0 && !begins_with(all[i].text, all[shorter].text))
            shorter = all[shorter].shorter;
        all[i].shorter = shorter;
    }
}

static int compare_words(const void *a, const void *b)
{
    return span_compare(**(const struct span *const *)a, **(const struct span *const *)b);
}

static void sort_words(struct filter *filter)
{
    const struct span **sorted = filter->sorted_words;
    for (uint32_t i = 0; i < word_count(filter); i++)
        sorted[i] = &filter->item_names[i];
    qsort((void *)sorted, word_count(filter), sizeof(struct span *), compare_words);
    for (uint32_t i = 0, first = 0; i < word_count(filter); i++) {
        first = i == 0 || span_equal(*sorted[i], *sorted[first]) ? first : i;
        *link_of(filter, sorted[i]) =
            (struct filter_link){.representative = (uint16_t)(sorted[first] - filter->item_names),
                                 .first_trigger = NO_WORD};
        link_of(filter, sorted[first])->uses++;
    }
}

static struct filter_link *representative_of(const struct filter *filter, const struct span *word)
{
    return &filter->links[link_of(filter, word)->representative];
}

static void add_triggers(struct filter *filter, uint32_t index)
{
    const struct filter_item *item = &filter->items[index];
    const struct span *triggers = item->names;
    uint32_t count = item->name_count, uses = count > 0 ? 0 : UINT32_MAX;
    for (uint32_t i = 0; i < count; i++)
        uses = (uint32_t)max_u64(uses, representative_of(filter, &triggers[i])->uses);
    for (const struct span *tag = item->tags; tag < item->tags + item->tag_count; tag++) {
        if (representative_of(filter, tag)->uses < uses) {
            uses = representative_of(filter, tag)->uses;
            triggers = tag;
            count = 1;
        }
    }
    for (const struct span *word = triggers; word < triggers + count; word++) {
        uint16_t *first = &representative_of(filter, word)->first_trigger;
        if (*first != NO_WORD && filter->links[*first].item == index)
            continue;
        link_of(filter, word)->item = (uint16_t)index;
        link_of(filter, word)->next_trigger = *first;
        *first = (uint16_t)(word - filter->item_names);
    }
}

/* The types let buckets skip all data that has none of them. */
struct filter *filter_new_of_deletions(const char *const *types)
{
    struct buf words = {0};
    struct filter *filter = NULL;
    rec_pack_filter_word(&words, &(struct rec_filter_word){.text = span_str(DELETIONS_STREAM)});
    for (; *types != NULL; types++)
        rec_pack_filter_word(&words,
                             &(struct rec_filter_word){.is_name = true, .text = span_str(*types)});
    const enum err err = filter_new(buf_span(&words), &filter);
    ASSERT(err == ERR_OK);
    buf_release(&words);
    return filter;
}

void filter_free(struct filter *filter)
{
    free(filter);
}

size_t filter_bytes(const struct filter *filter)
{
    return filter != NULL ? size_of(filter, filter->packed) : 0;
}

/* The key comes late, because it may take a SHA-1. */
bool filter_passes(const struct filter *filter, const struct filter_event *event)
{
    return is_among(filter->names, filter->name_count, event->name) &&
           (filter->pattern_count == 0 || matches(filter, event->stream)) &&
           (filter->item_count == 0 || matches_an_item(filter, event)) &&
           (!filter->has_key || has_key(filter, event)) &&
           !hides_deletion(filter, event->stream, event->name);
}

/* Whether the event is a record of the deletion log that the filter hasn't asked for. A user's
 * permitted patterns serve as filters, so a pattern must match no more here than it does as a
 * permission. Permissions use glob_match_key: unlike glob_match, it matches a name that begins with
 * `$` only by `*` alone or by a pattern that begins with `$`, so `*s` doesn't grant `$deletions`.
 *
 * Only the four types of the server's records are hidden. Others pass: the placeholders in a copied
 * store, and the events of a client's stream of this name, which version 0.1.0 allowed. */
static bool hides_deletion(const struct filter *filter, struct span stream, struct span name)
{
    if (!span_equal(stream, span_str(DELETIONS_STREAM)))
        return false;
    const bool has_names = filter->name_count + filter->item_name_count > 0;
    for (uint32_t i = 0; i < filter->pattern_count; i++) {
        const struct filter_prefix *prefix = &filter->prefixes[i];
        const struct span pattern = span_of(prefix->text.ptr, prefix->text.len + prefix->rest.len);
        if (is_star(pattern) ? !has_names : glob_match_key(pattern, stream))
            return false;
    }
    return span_equal(name, span_str(DELETION_NAME_ERASED)) ||
           span_equal(name, span_str(DELETION_NAME_DELETED)) ||
           span_equal(name, span_str(DELETION_NAME_CONFIGURED)) ||
           span_equal(name, span_str(DELETION_NAME_TRIMMED));
}

/* Whether the name is in the list. An empty list stands for all names. */
static bool is_among(const struct span *names, uint32_t count, struct span name)
{
    for (uint32_t i = 0; i < count; i++)
        if (span_equal(names[i], name))
            return true;
    return count == 0;
}

/* Whether a pattern matches the name. All prefixes of the name sort before it, and the last prefix
 * that does begins with each of them, so `shorter` leads from there to all candidates. */
static bool matches(const struct filter *filter, struct span stream)
{
    const struct filter_prefix *all = filter->prefixes;
    int32_t low = 0, high = (int32_t)filter->pattern_count;
    while (low < high) {
        const int32_t middle = low + (high - low) / 2;
        if (span_compare(all[middle].text, stream) <= 0)
            low = middle + 1;
        else
            high = middle;
    }
    for (int32_t i = low - 1; i >= 0; i = all[i].shorter) {
        const size_t len = all[i].text.len;
        if (begins_with(stream, all[i].text) &&
            (is_star(all[i].rest) ||
             glob_match(all[i].rest, span_of(stream.ptr + len, stream.len - len))))
            return true;
    }
    return false;
}

static bool word_set_has(const struct word_set *set, uint32_t word)
{
    return (set->bits[word / 64] >> word % 64 & 1) != 0;
}

static bool matches_an_item(const struct filter *filter, const struct filter_event *event)
{
    const uint32_t name = filter->item_name_count > 0 ? find_word(filter, event->name) : NO_WORD;
    uint16_t found[1 + ITEM_WORDS_MAX];
    uint32_t count = name != NO_WORD;
    struct word_set tags;
    struct span rest = event->tags, tag;
    found[0] = (uint16_t)name;
    memset(&tags, 0, (word_count(filter) + 63) / 64 * sizeof *tags.bits);
    while (filter->item_tag_count > 0 && event_tags_next(&rest, &tag)) {
        const uint32_t word = find_word(filter, tag);
        if (word != NO_WORD && !word_set_has(&tags, word)) {
            tags.bits[word / 64] |= 1ULL << word % 64;
            found[count++] = (uint16_t)word;
        }
    }
    const struct filter_link *links = filter->links;
    for (uint32_t i = 0; i < count; i++)
        for (uint32_t k = links[found[i]].first_trigger; k != NO_WORD; k = links[k].next_trigger)
            if (fits_item(filter, &filter->items[links[k].item], name, &tags))
                return true;
    return false;
}

/* Returns the representative of the words with this text, or NO_WORD. */
static uint32_t find_word(const struct filter *filter, struct span text)
{
    for (uint32_t low = 0, high = word_count(filter); low < high;) {
        const uint32_t middle = low + (high - low) / 2;
        const int order = span_compare(*filter->sorted_words[middle], text);
        if (order == 0)
            return link_of(filter, filter->sorted_words[middle])->representative;
        if (order < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return NO_WORD;
}

/* `name` and `tags` are the representatives of the event's type and tags. */
static bool fits_item(const struct filter *filter, const struct filter_item *item, uint32_t name,
                      const struct word_set *tags)
{
    for (uint32_t i = 0; i < item->tag_count; i++)
        if (!word_set_has(tags, link_of(filter, &item->tags[i])->representative))
            return false;
    for (uint32_t i = 0; i < item->name_count; i++)
        if (link_of(filter, &item->names[i])->representative == name)
            return true;
    return item->name_count == 0;
}

static bool has_key(const struct filter *filter, const struct filter_event *event)
{
    const struct uuid key = stream_name_key(&event->partition_key, event->stream);
    return uuid_equal(&key, &filter->key);
}

uint64_t filter_cost(const struct filter *filter, const struct filter_event *event)
{
    const uint64_t plain =
        filter->name_count + filter->pattern_count + filter->pattern_bytes * event->stream.len / 8;
    if (!filter_is_query(filter))
        return plain;
    return plain + filter->item_count + filter->item_name_count + filter->item_tag_count +
           (filter->item_tag_count > 0 ? event->tags.len * COST_OF_TAG_BYTE : 0) +
           (filter->has_key && uuid_is_nil(&event->partition_key) ? COST_OF_KEY : 0);
}

bool filter_list_is_query(struct span list)
{
    struct rec_filter_word word;
    while (rec_next_filter_word(&list, &word) == ERR_OK)
        if (word.kind != FILTER_PLAIN)
            return true;
    return false;
}

bool filter_list_key(struct span list, struct uuid *ret_key)
{
    struct rec_filter_word word;
    while (rec_next_filter_word(&list, &word) == ERR_OK) {
        if (word.kind == FILTER_KEY && word.text.len == sizeof *ret_key) {
            memcpy(ret_key, word.text.ptr, sizeof *ret_key);
            return true;
        }
    }
    return false;
}

uint64_t filter_parts(const struct filter *filter)
{
    if (filter == NULL)
        return 0;
    return PART_STREAM | (filter->has_key ? PART_PARTITION_KEY : 0) |
           (filter->item_tag_count > 0 ? PART_TAGS : 0);
}

void filter_pack_key(struct buf *list, const struct uuid *key)
{
    rec_pack_filter_word(list, &(struct rec_filter_word){.kind = FILTER_KEY,
                                                         .text = span_of(key->bytes, sizeof *key)});
}

void filter_pack_item(struct buf *list)
{
    rec_pack_filter_word(list, &(struct rec_filter_word){.kind = FILTER_ITEM});
}

void filter_pack_item_name(struct buf *list, struct span name)
{
    rec_pack_filter_word(list, &(struct rec_filter_word){.kind = FILTER_ITEM_NAME, .text = name});
}

void filter_pack_item_tags(struct buf *list, struct span tags)
{
    struct rec_filter_word word = {.kind = FILTER_ITEM_TAG};
    while (event_tags_next(&tags, &word.text))
        rec_pack_filter_word(list, &word);
}
