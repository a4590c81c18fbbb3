/* Clues are kept by their hashes. Every part of a stream's name that is as long as some clue is
 * looked up. A wrong find costs only time, since the filter itself decides. */
#include "netd/subscriptions/clues.h"

#include <stdlib.h>

#include "common/assert.h"
#include "common/event_tags.h"

#define SETS_MIN 8U
/* FNV-1a, which gets a byte longer in one step. */
#define HASH_OF_PART 0xcbf29ce484222325U
#define HASH_OF_NAME 0x84222325cbf29ce4U
#define HASH_OF_TAG  0x9ce484222325cbf2U
#define HASH_PRIME   0x100000001b3U

struct clue {
    struct hash_entry entry;
    struct clue_set *set;
    uint32_t len; /* 0: it is an event type or a tag */
};

static struct span longest_literal(const struct filter_prefix *pattern);
static void add(struct clues *clues, struct clue_set *set, uint64_t hash, uint32_t len);
static void mark(const struct clues *clues, uint64_t hash, uint64_t i);

static uint64_t hash_more(uint64_t hash, uint8_t byte)
{
    return (hash ^ byte) * HASH_PRIME;
}

static uint64_t hash_of(uint64_t hash, struct span text)
{
    for (size_t i = 0; i < text.len; i++)
        hash = hash_more(hash, text.ptr[i]);
    return hash;
}

void clues_add(struct clues *clues, struct clue_set *set, const struct filter *filter)
{
    /* The batch at hand was looked at without it. */
    *set = (struct clue_set){.batch = clues->batch, .found = UINT64_MAX};
    if (filter == NULL)
        return;
    bool by_tags = filter->item_count > 0;
    for (uint32_t i = 0; by_tags && i < filter->item_count; i++)
        by_tags = filter->items[i].tag_count > 0;
    bool by_patterns = filter->pattern_count > 0;
    for (uint32_t i = 0; by_patterns && i < filter->pattern_count; i++)
        by_patterns = longest_literal(&filter->prefixes[i]).len > 0;
    const uint32_t count = by_tags       ? filter->item_count
                           : by_patterns ? filter->pattern_count
                                         : filter->name_count;
    if (count == 0)
        return;
    set->list = calloc(count, sizeof *set->list);
    ASSERT(set->list != NULL);
    clues->sets++;
    for (uint32_t i = 0; i < count; i++) {
        if (by_tags) {
            add(clues, set, hash_of(HASH_OF_TAG, filter->items[i].tags[0]), 0);
        } else if (by_patterns) {
            const struct span part = longest_literal(&filter->prefixes[i]);
            add(clues, set, hash_of(HASH_OF_PART, part), (uint32_t)part.len);
        } else {
            add(clues, set, hash_of(HASH_OF_NAME, filter_names(filter)[i]), 0);
        }
    }
}

void clues_remove(struct clues *clues, struct clue_set *set)
{
    for (uint32_t i = 0; i < set->count; i++) {
        hash_index_remove(&clues->index, &set->list[i].entry);
        clues->of_len[set->list[i].len]--;
    }
    clues->sets -= set->list != NULL;
    free(set->list);
    *set = (struct clue_set){0};
}

size_t clues_bytes(const struct filter *filter)
{
    if (filter == NULL)
        return 0;
    const size_t count =
        max_u64(filter->item_count, max_u64(filter->pattern_count, filter->name_count));
    return count * (sizeof(struct clue) + 2 * sizeof(struct hash_entry *));
}

void clues_begin(struct clues *clues)
{
    clues->batch++;
    clues->is_used = clues->sets >= SETS_MIN;
}

void clues_look(struct clues *clues, uint64_t i, const struct filter_event *event)
{
    if (!clues->is_used)
        return;
    if (clues->of_len[0] > 0) {
        struct span rest = event->tags;
        struct span tag;
        mark(clues, hash_of(HASH_OF_NAME, event->name), i);
        while (event_tags_next(&rest, &tag))
            mark(clues, hash_of(HASH_OF_TAG, tag), i);
    }
    const struct span stream = event->stream;
    size_t longest = CLUE_LEN_MAX;
    while (longest > 0 && clues->of_len[longest] == 0)
        longest--;
    for (size_t at = 0; at < stream.len; at++) {
        uint64_t hash = HASH_OF_PART;
        for (size_t len = 1; len <= longest && at + len <= stream.len; len++) {
            hash = hash_more(hash, stream.ptr[at + len - 1]);
            if (clues->of_len[len] > 0)
                mark(clues, hash, i);
        }
    }
}

/* Nothing behind a `[` is looked at: where a set ends is glob.c's business. Of a long part the end
 * is kept, since names differ there more than at their beginning. */
static struct span longest_literal(const struct filter_prefix *pattern)
{
    struct span best = pattern->text;
    const struct span rest = pattern->rest;
    for (size_t at = 0, begin = 0; at < rest.len && rest.ptr[at] != '['; at++) {
        if (rest.ptr[at] == '\\')
            begin = ++at; /* the escaped byte begins a further part */
        else if (rest.ptr[at] == '*' || rest.ptr[at] == '?')
            begin = at + 1;
        if (at < rest.len && at + 1 - begin > best.len)
            best = span_of(rest.ptr + begin, at + 1 - begin);
    }
    const size_t cut = best.len - min_u64(best.len, CLUE_LEN_MAX);
    return span_of(best.ptr + cut, best.len - cut);
}

static void add(struct clues *clues, struct clue_set *set, uint64_t hash, uint32_t len)
{
    struct clue *clue = &set->list[set->count++];
    *clue = (struct clue){.set = set, .len = len};
    hash_index_add(&clues->index, &clue->entry, hash);
    clues->of_len[len]++;
}

static void mark(const struct clues *clues, uint64_t hash, uint64_t i)
{
    for (const struct hash_entry *entry = hash_index_first(&clues->index, hash); entry != NULL;
         entry = hash_index_next(entry)) {
        struct clue_set *set = ((const struct clue *)entry)->set;
        set->found = (set->batch == clues->batch ? set->found : 0) | UINT64_C(1) << i % 64;
        set->batch = clues->batch;
    }
}
