/* Filters are read once from the list that travels; events are compared with views into it. */
#include "proto/filter.h"

#include <stdlib.h>

#include "common/assert.h"
#include "common/glob.h"
#include "common/limits.h"

static enum err count_words(struct span list, struct filter *counts);

enum err filter_new(struct span list, struct filter **ret_filter)
{
    struct filter counts = {0};
    enum err err = count_words(list, &counts);
    if (err != ERR_OK)
        return err;
    *ret_filter = NULL;
    if (list.len == 0)
        return ERR_OK;
    size_t words_size = (counts.pattern_count + counts.name_count) * sizeof(struct span);
    struct filter *filter = malloc(sizeof *filter + words_size + list.len);
    ASSERT(filter != NULL);
    uint8_t *bytes = (uint8_t *)filter + sizeof *filter + words_size;
    memcpy(bytes, list.ptr, list.len);
    *filter = counts;
    filter->packed = span_of(bytes, list.len);
    struct span *pattern = filter->words, *name = filter->words + counts.pattern_count;
    struct span rest = filter->packed;
    struct rec_filter_word word;
    while (rec_next_filter_word(&rest, &word) == ERR_OK)
        *(word.is_name ? name++ : pattern++) = word.text;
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
        counts->pattern_bytes += word.is_name ? 0 : (uint32_t)word.text.len;
        if (counts->name_count > FILTER_WORDS_MAX || counts->pattern_count > FILTER_WORDS_MAX)
            return ERR_INVALID;
    }
    return err == ERR_NOTFOUND ? ERR_OK : ERR_CORRUPT;
}

void filter_free(struct filter *filter)
{
    free(filter);
}

bool filter_passes(const struct filter *filter, struct span stream, struct span name)
{
    const struct span *names = filter_names(filter);
    bool named = filter->name_count == 0, matches = filter->pattern_count == 0;
    for (uint32_t i = 0; i < filter->name_count && !named; i++)
        named = span_equal(names[i], name);
    for (uint32_t i = 0; named && i < filter->pattern_count && !matches; i++)
        matches = glob_match(filter->words[i], stream);
    return named && matches;
}

uint64_t filter_cost(const struct filter *filter, struct span stream)
{
    return filter->name_count + filter->pattern_bytes * stream.len / 8;
}
