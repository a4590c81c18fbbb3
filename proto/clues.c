/* Indexes each waiter (a *set*) by the hashes of its clues. An event looks up those of its own
 * tags, type, key and partition, and of each piece of its stream's name that is as long as some
 * clue. Only the sets that are found run their filters. So no wanted event is missed, and a wrong
 * find costs only time. */
#include "proto/clues.h"

#include <stdlib.h>

#include "common/assert.h"
#include "common/event_tags.h"
#include "common/name_hash.h"
#include "common/stream_name.h"

/* The kinds of clues of one filter, from the one that is likely to be rarest. Items without tags
 * offer their event types instead, and a pattern that lacks one sort of literal the other. */
enum kind {
    BY_FIRST_TAGS,
    BY_SECOND_TAGS,
    BY_THIRD_TAGS,
    BY_PREFIXES,
    BY_PARTS,
    BY_NAMES,
    BY_ITEM_NAMES,
    BY_KEY,
    FILTER_KINDS,
    /* The last two kinds follow those of both filters. */
    BY_PARTITION = 2 * FILTER_KINDS,
    BY_NOTHING,
    KINDS
};

struct clue {
    struct hash_entry entry;
    struct clue_set *set;
    enum clue_form form;
    uint32_t len; /* the length of a prefix or a part */
};

static uint32_t kinds_of(const struct filter *filter);
static size_t count_max(const struct filter *filter);
static void use_next_kind(struct clues *clues, struct clue_set *set);
static void add_of_filter(struct clues *clues, struct clue_set *set, const struct filter *filter,
                          enum kind kind);
static void add_of_pattern(struct clues *clues, struct clue_set *set,
                           const struct filter_prefix *pattern, enum kind kind);
static struct span longest_part(const struct filter_prefix *pattern);
static void add(struct clues *clues, struct clue_set *set, enum clue_form form, struct span text);
static void drop_clues(struct clues *clues, struct clue_set *set);
static void look_up(struct clues *clues, enum clue_form form, struct span text, uint64_t i);
static void look_up_beginnings(struct clues *clues, enum clue_form form, struct span text,
                               uint64_t i);
static void mark(struct clues *clues, uint64_t hash, uint64_t i);
static bool is_wanted(const struct clue_wish *wish, uint32_t partition,
                      const struct filter_event *event);

static uint64_t hash_of(enum clue_form form, struct span text)
{
    uint64_t hash = name_hash_extend(NAME_HASH_BASIS, (uint8_t)form);
    for (size_t i = 0; i < text.len; i++)
        hash = name_hash_extend(hash, text.ptr[i]);
    return hash;
}

void clues_add(struct clues *clues, struct clue_set *set, const struct clue_wish *wish)
{
    const struct filter *const *filters = wish->filters;
    const uint32_t kinds = kinds_of(filters[0]) | kinds_of(filters[1]) << FILTER_KINDS |
                           (uint32_t)(wish->partition != CLUES_ANY_PARTITION) << BY_PARTITION;
    *set = (struct clue_set){
        .wish = *wish,
        .list = calloc(max_u64(count_max(filters[0]), count_max(filters[1])), sizeof *set->list),
        .kinds = kinds != 0 ? kinds : 1U << BY_NOTHING,
        .kind = KINDS - 1};
    if (++clues->sets > clues->found_cap) {
        clues->found_cap = 2 * clues->sets;
        void *found = realloc((void *)clues->found, clues->found_cap * sizeof(struct clue_set *));
        ASSERT(found != NULL);
        clues->found = (struct clue_set **)found;
    }
    ASSERT(set->list != NULL);
    use_next_kind(clues, set);
}

void clues_remove(struct clues *clues, struct clue_set *set)
{
    if (!clues_have(set))
        return;
    drop_clues(clues, set);
    free(set->list);
    *set = (struct clue_set){0};
    if (--clues->sets > 0)
        return;
    free((void *)clues->found);
    clues->found = NULL;
    clues->found_count = clues->found_cap = 0;
}

size_t clues_bytes(const struct filter *filter)
{
    const size_t each = sizeof(struct clue) + (2 * sizeof(struct hash_entry *));
    return filter != NULL ? (count_max(filter) * each) + (2 * sizeof(struct clue_set *)) : 0;
}

void clues_begin(struct clues *clues)
{
    clues->batch++;
    clues->found_count = 0;
}

void clues_look(struct clues *clues, uint64_t i, uint32_t partition,
                const struct filter_event *event)
{
    if (clues->sets == 0)
        return;
    clues->looks++;
    clues->candidates_end = clues->found_count;
    struct span tag;
    for (struct span rest = event->tags;
         clues->of_form[CLUE_TAG] > 0 && event_tags_next(&rest, &tag);)
        look_up(clues, CLUE_TAG, tag, i);
    look_up(clues, CLUE_NAME, event->name, i);
    look_up(clues, CLUE_PARTITION, span_of(&partition, sizeof partition), i);
    look_up(clues, CLUE_NONE, (struct span){0}, i);
    if (clues->of_form[CLUE_KEY] > 0) { /* deriving the key may cost a SHA-1 */
        const struct uuid key = stream_name_key(&event->partition_key, event->stream);
        look_up(clues, CLUE_KEY, span_of(key.bytes, sizeof key), i);
    }
    const struct span stream = event->stream;
    look_up_beginnings(clues, CLUE_PREFIX, stream, i);
    for (size_t at = 0; clues->of_form[CLUE_PART] > 0 && at < stream.len; at++)
        look_up_beginnings(clues, CLUE_PART, span_of(stream.ptr + at, stream.len - at), i);

    for (size_t at = clues->found_count; at < clues->candidates_end; at++) {
        struct clue_set *set = clues->found[at];
        clues->compared++;
        if (is_wanted(&set->wish, partition, event)) {
            set->batch = clues->batch;
            set->found = UINT64_C(1) << i % 64;
            clues->found[clues->found_count++] = set;
        } else if (set->kinds != 1U << set->kind) {
            use_next_kind(clues, set);
        }
    }
}

struct clue_set *clues_take_found(struct clues *clues)
{
    return clues->found_count > 0 ? clues->found[--clues->found_count] : NULL;
}

/* --- the clues of a set --- */

/* Returns a bit for each kind of clue that every event which passes the filter must have. */
static uint32_t kinds_of(const struct filter *filter)
{
    if (filter == NULL)
        return 0;
    uint32_t kinds = (uint32_t)(filter->name_count > 0) << BY_NAMES | (uint32_t)filter->has_key
                                                                          << BY_KEY;
    bool have_names = filter->item_count > 0;
    for (uint32_t i = 0; i < filter->item_count; i++) {
        const struct filter_item *item = &filter->items[i];
        kinds |= (1U << min_u64(item->tag_count, BY_THIRD_TAGS + 1)) - 1;
        have_names &= item->name_count > 0;
    }
    kinds |= (uint32_t)have_names << BY_ITEM_NAMES;
    uint32_t of_patterns = 0;
    for (uint32_t i = 0; i < filter->pattern_count; i++) {
        const bool has_prefix = filter->prefixes[i].text.len > 0;
        const bool has_part = longest_part(&filter->prefixes[i]).len > 0;
        if (!has_prefix && !has_part)
            return kinds;
        of_patterns |= 1U << BY_PREFIXES | (uint32_t)(has_prefix && has_part) << BY_PARTS;
    }
    return kinds | of_patterns;
}

/* Returns the most clues that the filter has of any one kind. */
static size_t count_max(const struct filter *filter)
{
    if (filter == NULL)
        return 1;
    const size_t of_items = filter->item_count + filter->item_name_count;
    return max_u64(max_u64(of_items, 1), max_u64(filter->pattern_count, filter->name_count));
}

static void use_next_kind(struct clues *clues, struct clue_set *set)
{
    drop_clues(clues, set);
    do
        set->kind = (set->kind + 1) % KINDS;
    while ((set->kinds >> set->kind & 1) == 0);
    if (set->kind == BY_NOTHING)
        add(clues, set, CLUE_NONE, (struct span){0});
    else if (set->kind == BY_PARTITION)
        add(clues, set, CLUE_PARTITION, span_of(&set->wish.partition, sizeof set->wish.partition));
    else
        add_of_filter(clues, set, set->wish.filters[set->kind / FILTER_KINDS],
                      (enum kind)(set->kind % FILTER_KINDS));
}

static void add_of_filter(struct clues *clues, struct clue_set *set, const struct filter *filter,
                          enum kind kind)
{
    if (kind == BY_KEY) {
        add(clues, set, CLUE_KEY, span_of(filter->key.bytes, sizeof filter->key));
    } else if (kind == BY_NAMES) {
        for (uint32_t i = 0; i < filter->name_count; i++)
            add(clues, set, CLUE_NAME, filter_names(filter)[i]);
    } else if (kind == BY_PREFIXES || kind == BY_PARTS) {
        for (uint32_t i = 0; i < filter->pattern_count; i++)
            add_of_pattern(clues, set, &filter->prefixes[i], kind);
    } else {
        for (uint32_t i = 0; i < filter->item_count; i++) {
            const struct filter_item *item = &filter->items[i];
            const bool by_tag = kind != BY_ITEM_NAMES && item->tag_count > 0;
            if (by_tag)
                add(clues, set, CLUE_TAG, item->tags[kind % item->tag_count]);
            for (uint32_t k = 0; !by_tag && k < item->name_count; k++)
                add(clues, set, CLUE_NAME, item->names[k]);
        }
    }
}

/* A long literal keeps its end, where names differ more than at their beginning. */
static void add_of_pattern(struct clues *clues, struct clue_set *set,
                           const struct filter_prefix *pattern, enum kind kind)
{
    const struct span part = longest_part(pattern);
    const bool by_prefix = kind == BY_PREFIXES ? pattern->text.len > 0 : part.len == 0;
    const struct span text = by_prefix ? pattern->text : part;
    const size_t cut = text.len - min_u64(text.len, CLUE_LEN_MAX);
    add(clues, set, by_prefix && cut == 0 ? CLUE_PREFIX : CLUE_PART,
        span_of(text.ptr + cut, text.len - cut));
}

/* Returns the longest literal after the prefix. It stops at a `[`, because only glob.c knows where
 * a set ends. */
static struct span longest_part(const struct filter_prefix *pattern)
{
    struct span best = {0};
    const struct span rest = pattern->rest;
    for (size_t at = 0, begin = 0; at < rest.len && rest.ptr[at] != '['; at++) {
        if (rest.ptr[at] == '\\')
            begin = ++at; /* the escaped byte begins a further part */
        else if (rest.ptr[at] == '*' || rest.ptr[at] == '?')
            begin = at + 1;
        if (at < rest.len && at + 1 - begin > best.len)
            best = span_of(rest.ptr + begin, at + 1 - begin);
    }
    return best;
}

static void add(struct clues *clues, struct clue_set *set, enum clue_form form, struct span text)
{
    struct clue *clue = &set->list[set->count++];
    *clue = (struct clue){.set = set, .form = form, .len = (uint32_t)text.len};
    hash_index_add(&clues->index, &clue->entry, hash_of(form, text));
    clues->of_form[form]++;
    if (form >= CLUE_PREFIX)
        clues->of_len[form - CLUE_PREFIX][clue->len]++;
}

static void drop_clues(struct clues *clues, struct clue_set *set)
{
    for (; set->count > 0; set->count--) {
        struct clue *clue = &set->list[set->count - 1];
        hash_index_remove(&clues->index, &clue->entry);
        clues->of_form[clue->form]--;
        if (clue->form >= CLUE_PREFIX)
            clues->of_len[clue->form - CLUE_PREFIX][clue->len]--;
    }
}

/* --- the clues of an event --- */

static void look_up(struct clues *clues, enum clue_form form, struct span text, uint64_t i)
{
    if (clues->of_form[form] > 0)
        mark(clues, hash_of(form, text), i);
}

static void look_up_beginnings(struct clues *clues, enum clue_form form, struct span text,
                               uint64_t i)
{
    const uint32_t *of_len = clues->of_len[form - CLUE_PREFIX];
    uint64_t hash = hash_of(form, (struct span){0});
    for (size_t len = 1, longer = clues->of_form[form]; longer > 0 && len <= text.len; len++) {
        hash = name_hash_extend(hash, text.ptr[len - 1]);
        if (of_len[len] > 0)
            mark(clues, hash, i);
        longer -= of_len[len];
    }
}

/* Makes the sets with this clue candidates for the event `i`. A set that wants an earlier event of
 * the batch isn't compared again. */
static void mark(struct clues *clues, uint64_t hash, uint64_t i)
{
    for (const struct hash_entry *entry = hash_index_first(&clues->index, hash); entry != NULL;
         entry = hash_index_next(entry)) {
        struct clue_set *set = ((const struct clue *)entry)->set;
        if (set->batch == clues->batch)
            set->found |= UINT64_C(1) << i % 64;
        else if (set->look != clues->looks)
            clues->found[clues->candidates_end++] = set;
        set->look = clues->looks;
    }
}

static bool is_wanted(const struct clue_wish *wish, uint32_t partition,
                      const struct filter_event *event)
{
    return (wish->partition == CLUES_ANY_PARTITION || wish->partition == partition) &&
           (wish->filters[0] == NULL || filter_passes(wish->filters[0], event)) &&
           (wish->filters[1] == NULL || filter_passes(wish->filters[1], event));
}
