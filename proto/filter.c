/* Filters are read once from the list that travels; events are compared with views into it. A
 * stream's name is matched against all patterns at once, by a binary search among their prefixes.
 */
#include "proto/filter.h"

#include <stdlib.h>

#include "common/assert.h"
#include "common/glob.h"
#include "common/limits.h"
#include "proto/deletion.h"

static enum err count_words(struct span list, struct filter *counts);
static struct filter_prefix prefix_of(struct span pattern);
static void sort_prefixes(struct filter *filter);
static bool hides_deletion(const struct filter *filter, struct span stream, struct span name);
static bool matches(const struct filter *filter, struct span stream);

static bool begins_with(struct span text, struct span prefix)
{
    return prefix.len <= text.len && span_equal(span_of(text.ptr, prefix.len), prefix);
}

static bool is_star(struct span pattern)
{
    return pattern.len == 1 && pattern.ptr[0] == '*';
}

static size_t size_of(const struct filter *counts, struct span list)
{
    return sizeof *counts + counts->name_count * sizeof(struct span) +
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
    *filter = counts;
    filter->prefixes = (struct filter_prefix *)(filter->names + counts.name_count);
    uint8_t *bytes = (uint8_t *)(filter->prefixes + counts.pattern_count);
    memcpy(bytes, list.ptr, list.len);
    filter->packed = span_of(bytes, list.len);
    struct filter_prefix *prefix = filter->prefixes;
    struct span *name = filter->names;
    struct span rest = filter->packed;
    struct rec_filter_word word;
    while (rec_next_filter_word(&rest, &word) == ERR_OK) {
        if (word.is_name) {
            *name++ = word.text;
            continue;
        }
        *prefix = prefix_of(word.text);
        filter->pattern_bytes += is_star(prefix++->rest) ? 0 : (uint32_t)word.text.len;
    }
    sort_prefixes(filter);
    *ret_filter = filter;
    return ERR_OK;
}

static enum err count_words(struct span list, struct filter *counts)
{
    struct rec_filter_word word;
    enum err err;
    while ((err = rec_next_filter_word(&list, &word)) == ERR_OK) {
        if (word.text.len > (word.is_name ? EVENT_NAME_LEN_MAX : STREAM_PATTERN_LEN_MAX))
            return ERR_INVALID;
        counts->name_count += word.is_name;
        counts->pattern_count += !word.is_name;
        if (counts->name_count > FILTER_WORDS_MAX || counts->pattern_count > FILTER_WORDS_MAX)
            return ERR_INVALID;
    }
    return err == ERR_NOTFOUND ? ERR_OK : ERR_CORRUPT;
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

void filter_free(struct filter *filter)
{
    free(filter);
}

size_t filter_bytes(const struct filter *filter)
{
    return filter != NULL ? size_of(filter, filter->packed) : 0;
}

bool filter_passes(const struct filter *filter, struct span stream, struct span name)
{
    return filter_fits(filter, stream, name) && !hides_deletion(filter, stream, name);
}

bool filter_fits(const struct filter *filter, struct span stream, struct span name)
{
    const struct span *names = filter_names(filter);
    bool named = filter->name_count == 0;
    for (uint32_t i = 0; i < filter->name_count && !named; i++)
        named = span_equal(names[i], name);
    return named && (filter->pattern_count == 0 || matches(filter, stream));
}

/* A user's key patterns serve as filters, so a pattern must open no more here than it does there.
 * Beside names, not even `*` asks for the deletion log. */
static bool hides_deletion(const struct filter *filter, struct span stream, struct span name)
{
    if (!span_equal(stream, span_str(DELETIONS_STREAM)))
        return false;
    for (uint32_t i = 0; i < filter->pattern_count; i++) {
        const struct filter_prefix *prefix = &filter->prefixes[i];
        const struct span pattern = span_of(prefix->text.ptr, prefix->text.len + prefix->rest.len);
        if (is_star(pattern) ? filter->name_count == 0 : glob_match_key(pattern, stream))
            return false;
    }
    return span_equal(name, span_str(DELETION_NAME_ERASED)) ||
           span_equal(name, span_str(DELETION_NAME_DELETED)) ||
           span_equal(name, span_str(DELETION_NAME_TRIMMED));
}

/* Each prefix of the name sorts before it, and the last text that does so begins with them all. */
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

uint64_t filter_cost(const struct filter *filter, struct span stream)
{
    return filter->name_count + filter->pattern_count + filter->pattern_bytes * stream.len / 8;
}
