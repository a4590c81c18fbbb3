/* The search for a candidate widens a *gap*, a range of the log in which nothing matches, until it
 * meets one or has spent its budget. It has two levels, and each is a leapfrog join:
 *
 * 1. Across segments. Where a lookup table covers them, an item's tags take turns to seek the next
 *    segment, until they agree on one. Elsewhere a summary may rule those out.
 * 2. Within a segment, the lists of an item's terms take turns in the same way. If the table has
 *    the offsets of one of the item's tags, these are the candidates, and the segment's index isn't
 *    opened. The items wait in a heap, so a candidate costs only those that have proposed it.
 *
 * A wrong "no candidate" would let a condition hold. So a table rules a segment out only by an
 * intact page or filter, and its offsets count only in the edition of the segment's file that they
 * were taken from. A table that can't be read is dropped, and the search goes on without it.
 *
 * After ERR_AGAIN, the search goes on where it was. In a log with a corrupt stretch (`holed`), it
 * stays in its part, so that the reader notices missing events between parts. */
#include "bucketd/core/scan/candidates.h"

#include "bucketd/core/scan/fetch.h"
#include "bucketd/core/scan/postings.h"
#include "common/assert.h"

/* The costs of looking a term up, and of each offset that a seek compares, in the unit of
 * filter_cost. */
#define COST_LOOKUP 100U
#define COST_STEP   10U
/* The lookups of a term in this many parts overlap their waits for memory. */
#define EXPECTED_PARTS 32U

struct term {
    uint64_t hash;
    struct term_list list; /* the term's offsets in the current part; count 0: it has none */
    uint32_t head;         /* the result of the last seek in the list */
};

/* The state of an item's join across segments. It survives a wait for the disk. */
struct join {
    bool has_begun;
    int64_t from, next;   /* No segment from `from` up to, but not at, `next` has all its tags. */
    uint32_t turn;        /* the tag that is sought next */
    uint32_t agreed;      /* the number of tags in a row that may be in the segment `next` */
    struct table_hit hit; /* the offsets that those tags have in common */
};

/* An item's terms are those of its tags, and then those of its names. An item without tags has no
 * terms. */
struct item {
    const struct span *names;
    uint32_t first_term, tag_count, name_count;
    struct join join;
    /* The remaining fields describe the current part. */
    bool is_opened;
    bool has_offsets; /* join.hit has all of the item's candidates. */
    uint32_t head;    /* No event before this offset matches; part_end: none does. */
    struct stretches stretches;
};

struct walk {
    struct scans *scans;
    struct candidates *candidates;
    struct candidate_search *search;
    bool reverse;
    uint64_t reads; /* scans_reads when the call began */
};

static void add_item(struct scans *scans, struct candidates *candidates,
                     const struct filter_item *wanted);
static bool is_in_table(const struct candidates *candidates, struct log_place place);
static void resume(struct walk *walk);
static enum err walk_parts(struct walk *walk);
static enum err enter_next_part(struct walk *walk);
static enum err ask_table(struct walk *walk, struct lookup_table *table, uint32_t next);
static enum err join_tags(struct walk *walk, struct lookup_table *table, struct item *item,
                          uint32_t segment);
static void join_hit(struct join *join, const struct table_hit *hit, bool reverse);
static void expect_tables(const struct walk *walk, const struct lookup_table *waiting);
static enum err ask_summary(struct walk *walk, struct index_summary *summary);
static void expect_parts(const struct walk *walk, uint32_t next);
static enum err search_part(struct walk *walk);
static enum err move_item(struct walk *walk, struct item *item, uint32_t from);
static enum err open_item(struct walk *walk, struct item *item);
static enum err open_by_table(struct walk *walk, struct item *item);
static enum err seek_offsets(const struct walk *walk, struct item *item);
static enum err intersect(struct walk *walk, struct item *item);
static enum err seek_union(struct walk *walk, struct term *terms, uint32_t count, uint32_t *offset);

static struct item *items_of(const struct candidates *candidates)
{
    return BUF_ITEMS(struct item, &candidates->items);
}

static struct term *terms_of(const struct candidates *candidates, const struct item *item)
{
    return BUF_ITEMS(struct term, &candidates->terms) + item->first_term;
}

/* Returns the offset that stands for the far end of a part. No event begins at either end. */
static uint32_t part_end(bool reverse)
{
    return reverse ? 0 : UINT32_MAX;
}

static bool comes_before(bool reverse, int64_t a, int64_t b)
{
    return reverse ? a > b : a < b;
}

static bool lies_before(bool reverse, struct log_place a, struct log_place b)
{
    return a.part != b.part ? comes_before(reverse, a.part, b.part)
                            : comes_before(reverse, a.offset, b.offset);
}

static bool has_offset(const struct table_hit *hit, uint32_t offset)
{
    for (uint32_t i = 0; i < hit->count; i++) {
        if (hit->offsets[i] == offset)
            return true;
    }
    return false;
}

static bool is_spent(const struct walk *walk)
{
    const uint64_t reads = scans_reads(walk->scans) - walk->reads;
    return walk->search->cost + reads * walk->candidates->read_cost >= walk->search->cost_max;
}

static bool is_out_of_bounds(const struct walk *walk, struct log_place place)
{
    const struct candidates *candidates = walk->candidates;
    return candidates->has_bound && !lies_before(walk->reverse, place, candidates->bound);
}

void candidates_begin(struct scans *scans, struct candidates *candidates,
                      const struct filter *filter, bool reverse, uint64_t read_cost)
{
    ASSERT(filter->item_count > 0);
    candidates->filter = filter;
    candidates->reverse = reverse;
    candidates->read_cost = read_cost;
    candidates->items.len = candidates->terms.len = 0;
    candidates->moves = scans->segments->moves;
    candidates->has_gap = candidates->has_bound = candidates->has_lists = false;
    for (uint32_t i = 0; i < filter->item_count; i++)
        add_item(scans, candidates, &filter->items[i]);
}

/* An event must also have one of the filter's own names, if there are any. So these serve an item
 * that has no names. */
static void add_item(struct scans *scans, struct candidates *candidates,
                     const struct filter_item *wanted)
{
    const struct term_space *space = &scans->segments->term_space;
    const struct filter *filter = candidates->filter;
    const bool has_names = wanted->name_count > 0;
    const struct item item = {.names = has_names ? wanted->names : filter_names(filter),
                              .name_count = has_names ? wanted->name_count : filter->name_count,
                              .tag_count = wanted->tag_count,
                              .first_term = (uint32_t)BUF_COUNT(struct term, &candidates->terms)};
    BUF_PUSH(struct item, &candidates->items, item);
    for (uint32_t i = 0; item.tag_count > 0 && i < item.tag_count + item.name_count; i++) {
        const struct term term = {
            .hash = i < item.tag_count
                        ? term_of_tag(space, filter->has_key ? &filter->key : NULL, wanted->tags[i])
                        : term_of_name(space, item.names[i - item.tag_count])};
        BUF_PUSH(struct term, &candidates->terms, term);
    }
}

void candidates_release(struct candidates *candidates)
{
    buf_release(&candidates->items);
    buf_release(&candidates->terms);
    merge_release(&candidates->heads);
}

enum err candidates_find(struct scans *scans, struct candidates *candidates,
                         struct candidate_search *search)
{
    struct walk walk = {scans, candidates, search, candidates->reverse, scans_reads(scans)};
    search->stays_in_part |= scans->segments->holed;
    resume(&walk);
    const enum err err = walk_parts(&walk);
    candidates->has_lists &= err == ERR_OK;
    if (err != ERR_OK)
        return postings_rebuilds(scans, candidates->gap_to.part, err) ? ERR_CHANGED : err;
    search->place = candidates->gap_to;
    search->is_event = !search->is_exhausted && is_in_table(candidates, search->place);
    return ERR_OK;
}

/* Returns true if a table has given this place as the exact offset of an event. */
static bool is_in_table(const struct candidates *candidates, struct log_place place)
{
    if (!candidates->has_lists || merge_count(&candidates->heads) == 0)
        return false;
    const struct item *item = &items_of(candidates)[merge_first(&candidates->heads)->source];
    return item->is_opened && item->has_offsets && item->join.next == place.part &&
           has_offset(&item->join.hit, place.offset);
}

/* A search that begins within the known gap continues at its end. Any other one starts a new
 * gap. */
static void resume(struct walk *walk)
{
    struct candidates *candidates = walk->candidates;
    const struct log_place from = walk->search->place;
    if (candidates->moves != walk->scans->segments->moves) {
        candidates->has_gap = candidates->has_bound = false;
        for (uint32_t i = 0; i < candidates->filter->item_count; i++)
            items_of(candidates)[i].join.has_begun = false;
    }
    candidates->moves = walk->scans->segments->moves;
    const bool goes_on =
        candidates->has_gap && !lies_before(walk->reverse, from, candidates->gap_from);
    if (goes_on && !lies_before(walk->reverse, candidates->gap_to, from) &&
        (!walk->search->stays_in_part || candidates->gap_to.part == from.part))
        return;
    candidates->has_lists &= goes_on && candidates->gap_to.part == from.part;
    candidates->has_gap = true;
    candidates->gap_from = candidates->gap_to = from;
}

/* Widens the gap up to the next candidate, the bound, or the end of the budget. */
static enum err walk_parts(struct walk *walk)
{
    const struct log_place *to = &walk->candidates->gap_to;
    const uint32_t last_part = walk->reverse ? 0 : walk->scans->segments->count - 1;
    for (;;) {
        enum err err = to->offset != part_end(walk->reverse) ? search_part(walk) : ERR_OK;
        if (err != ERR_OK)
            return err;
        const bool leaves = to->offset == part_end(walk->reverse) && !walk->search->stays_in_part;
        walk->search->is_exhausted =
            !walk->search->stays_in_part &&
            (is_out_of_bounds(walk, *to) || (leaves && to->part == last_part));
        if (!leaves || walk->search->is_exhausted || is_spent(walk))
            return ERR_OK;
        err = enter_next_part(walk);
        if (err != ERR_OK)
            return err;
        scans_note_progress(walk->scans);
    }
}

/* Moves the gap's end to the beginning of the next part, or past the parts that a table or a
 * summary rules out. */
static enum err enter_next_part(struct walk *walk)
{
    struct candidates *candidates = walk->candidates;
    const uint32_t next = candidates->gap_to.part + (walk->reverse ? UINT32_MAX : 1);
    struct lookup_table *table = tables_covering(walk->scans->terms, next);
    if (table != NULL)
        return ask_table(walk, table, next);
    uint32_t first = 0;
    struct index_summary *summary = summaries_of_part(walk->scans->segments, next, &first);
    const uint32_t last = first + INDEX_SUMMARY_SEGMENTS - 1;
    const bool is_asked = summary != NULL && (next == (walk->reverse ? last : first) ||
                                              candidates->gap_to.part == candidates->gap_from.part);
    const enum err err = is_asked ? ask_summary(walk, summary) : ERR_OK;
    if (err == ERR_AGAIN)
        return err;
    if (err != ERR_NOTFOUND)
        expect_parts(walk, next);
    candidates->has_lists = false;
    candidates->gap_to = err == ERR_NOTFOUND ? (struct log_place){walk->reverse ? first : last,
                                                                  part_end(walk->reverse)}
                                             : (struct log_place){next, part_end(!walk->reverse)};
    return ERR_OK;
}

/* Moves the gap's end as enter_next_part does. The pages that the items miss come in one round
 * trip, together with those of the further tables. */
static enum err ask_table(struct walk *walk, struct lookup_table *table, uint32_t next)
{
    struct candidates *candidates = walk->candidates;
    const bool reverse = walk->reverse;
    int64_t first = reverse ? -1 : INT64_MAX;
    bool waits = false;
    for (uint32_t i = 0; i < candidates->filter->item_count && (waits || first != next); i++) {
        struct item *item = &items_of(candidates)[i];
        waits |= join_tags(walk, table, item, next) == ERR_AGAIN;
        if (waits && pager_is_full(walk->scans->pager))
            break;
        if (!waits)
            scans_count_lookup(walk->scans);
        first = comes_before(reverse, item->join.next, first) ? item->join.next : first;
    }
    if (waits) {
        expect_tables(walk, table);
        return ERR_AGAIN;
    }
    candidates->has_lists = false;
    candidates->gap_to =
        first == next
            ? (struct log_place){next, part_end(!reverse)}
            : (struct log_place){(uint32_t)(reverse ? first + 1 : first - 1), part_end(reverse)};
    return ERR_OK;
}

/* Level 1. Moves the item's join from this segment to the first one that may have all of its tags,
 * or just past the table. It may stop earlier, also with ERR_AGAIN, and continues when it is called
 * again. */
static enum err join_tags(struct walk *walk, struct lookup_table *table, struct item *item,
                          uint32_t segment)
{
    const struct table_range range = table_range_of(table);
    const bool reverse = walk->reverse;
    const int64_t end = reverse ? (int64_t)range.from - 1 : range.to;
    struct join *join = &item->join;
    if (!join->has_begun || comes_before(reverse, segment, join->from) ||
        comes_before(reverse, join->next, segment))
        *join = (struct join){.has_begun = true, .from = segment, .next = segment};
    while (join->agreed < item->tag_count && comes_before(reverse, join->next, end) &&
           !table->is_dropped && !is_spent(walk) &&
           !is_out_of_bounds(walk, (struct log_place){(uint32_t)join->next, part_end(!reverse)})) {
        const uint64_t term = terms_of(walk->candidates, item)[join->turn].hash;
        struct table_hit hit;
        walk->search->cost += COST_LOOKUP;
        const enum err err =
            tables_seek(walk->scans->terms, table, term, (uint32_t)join->next, reverse, &hit);
        if (err == ERR_NOTFOUND) {
            join->next = end;
            join->agreed = 0;
        } else if (err == ERR_OK) {
            join_hit(join, &hit, reverse);
            join->turn = (join->turn + 1) % item->tag_count;
        } else if (err == ERR_AGAIN) {
            return err;
        }
    }
    return ERR_OK;
}

/* Intersects the join with the next tag's hit. A hit without offsets allows any offset. */
static void join_hit(struct join *join, const struct table_hit *hit, bool reverse)
{
    const struct table_hit before = join->hit;
    join->agreed = hit->segment == join->next ? join->agreed + 1 : 1;
    join->next = hit->segment;
    if (join->agreed == 1 || before.count == 0)
        join->hit = *hit;
    if (join->agreed == 1 || before.count == 0 || hit->count == 0 || hit->edition != before.edition)
        return;
    join->hit.count = 0;
    for (uint32_t i = 0; i < before.count; i++) {
        if (has_offset(hit, before.offsets[i]))
            join->hit.offsets[join->hit.count++] = before.offsets[i];
    }
    if (join->hit.count == 0) {
        join->next += reverse ? -1 : 1;
        join->agreed = 0;
    }
}

/* While one table's page is missing, the further tables are asked for each item's first tag, only
 * to note their misses. So a new tag takes one round trip, however many tables there are. */
static void expect_tables(const struct walk *walk, const struct lookup_table *waiting)
{
    const struct candidates *candidates = walk->candidates;
    struct tables *tables = walk->scans->terms;
    for (uint32_t i = 0; i < tables->count; i++) {
        struct lookup_table *table = tables->list[i];
        const struct table_range range = table_range_of(table);
        const struct log_place start = {walk->reverse ? range.to - 1 : range.from,
                                        part_end(!walk->reverse)};
        if (!comes_before(walk->reverse, table_range_of(waiting).from, range.from) ||
            is_out_of_bounds(walk, start))
            continue;
        for (uint32_t k = 0; k < candidates->filter->item_count; k++) {
            const struct item *item = &items_of(candidates)[k];
            struct table_hit hit;
            if (item->tag_count == 0 || table->is_dropped || pager_is_full(walk->scans->pager))
                break;
            const enum err err = tables_seek(tables, table, terms_of(candidates, item)->hash,
                                             start.part, walk->reverse, &hit);
            (void)err; /* The search asks again when it comes to this table. */
        }
    }
}

/* Returns ERR_NOTFOUND if each item has a tag that the summary's segments lack. */
static enum err ask_summary(struct walk *walk, struct index_summary *summary)
{
    const struct candidates *candidates = walk->candidates;
    for (uint32_t i = 0; i < candidates->filter->item_count; i++) {
        const struct item *item = &items_of(candidates)[i];
        enum err err = ERR_OK;
        for (uint32_t k = 0; err == ERR_OK && k < item->tag_count && !is_spent(walk); k++) {
            walk->search->cost += COST_LOOKUP;
            err = index_summary_find_term(summary, terms_of(candidates, item)[k].hash);
        }
        if (err != ERR_NOTFOUND)
            return err;
        scans_count_lookup(walk->scans);
    }
    return ERR_NOTFOUND;
}

/* A lookup in a part mostly waits for one cache line of a Bloom filter. Prefetching overlaps these
 * waits, for the first term and a group of parts at a time. */
static void expect_parts(const struct walk *walk, uint32_t next)
{
    const struct candidates *candidates = walk->candidates;
    const struct segments *segments = walk->scans->segments;
    const uint32_t first = next - next % EXPECTED_PARTS, last = first + EXPECTED_PARTS - 1;
    const bool enters_group = next == (walk->reverse ? last : first) ||
                              candidates->gap_to.part == candidates->gap_from.part;
    if (enters_group && candidates->terms.len > 0)
        segments_expect_term(segments, BUF_ITEMS(struct term, &candidates->terms)[0].hash,
                             walk->reverse ? first : next,
                             (uint32_t)min_u64((walk->reverse ? next : last) + 1, segments->count));
}

/* Level 2. Moves the gap's end to the first of the items' heads. The pages that several items miss
 * come in one round trip. */
static enum err search_part(struct walk *walk)
{
    struct candidates *candidates = walk->candidates;
    struct merge *heads = &candidates->heads;
    const uint32_t from = candidates->gap_to.offset;
    bool waits = false;
    if (!candidates->has_lists) {
        merge_clear(heads);
        candidates->begun = 0;
    }
    candidates->has_lists = true;
    while (!waits || !pager_is_full(walk->scans->pager)) {
        const struct merge_entry *first = merge_first(heads);
        const bool is_behind = first != NULL && first->key <= merge_key(from, walk->reverse);
        if (!is_behind && candidates->begun == candidates->filter->item_count) {
            if (!waits)
                candidates->gap_to.offset = first != NULL ? items_of(candidates)[first->source].head
                                                          : part_end(walk->reverse);
            break;
        }
        const uint32_t i = is_behind ? first->source : candidates->begun++;
        struct item *item = &items_of(candidates)[i];
        item->is_opened &= is_behind;
        if (is_behind)
            merge_remove_first(heads);
        const enum err err = move_item(walk, item, from);
        waits |= err == ERR_AGAIN;
        if (waits)
            continue;
        if (err != ERR_OK)
            return err;
        scans_count_lookup(walk->scans);
        if (item->head != part_end(walk->reverse))
            merge_add(heads, i, merge_key(item->head, walk->reverse));
        if (item->head == from)
            break;
    }
    return waits ? ERR_AGAIN : ERR_OK;
}

/* Moves the item's head to its next candidate. The head is at or beyond `from` afterwards, whatever
 * the result. */
static enum err move_item(struct walk *walk, struct item *item, uint32_t from)
{
    item->head = from;
    walk->search->cost++;
    if (is_spent(walk))
        return ERR_OK;
    enum err err = item->is_opened ? ERR_OK : open_item(walk, item);
    item->is_opened = err == ERR_OK || err == ERR_NOTFOUND;
    if (err == ERR_OK && item->tag_count > 0) {
        err = item->has_offsets ? seek_offsets(walk, item) : intersect(walk, item);
    } else if (err == ERR_OK && !stretches_have(&item->stretches, from)) {
        const uint64_t limit = stretches_next(&item->stretches, from, walk->reverse);
        item->head = (uint32_t)min_u64(limit - (walk->reverse && limit > 0), UINT32_MAX);
    }
    if (err == ERR_NOTFOUND)
        item->head = part_end(walk->reverse);
    return err == ERR_NOTFOUND ? ERR_OK : err;
}

/* Opens the item's lists in the current part. ERR_NOTFOUND: the part lacks one of its tags. */
static enum err open_item(struct walk *walk, struct item *item)
{
    struct segments *segments = walk->scans->segments;
    const uint32_t part = walk->candidates->gap_to.part;
    if (item->tag_count == 0) {
        walk->search->cost += (uint64_t)item->name_count * COST_LOOKUP;
        return segments_find_names(segments, part, item->names, item->name_count, &item->stretches);
    }
    const enum err told = open_by_table(walk, item);
    if (told != ERR_OK || item->has_offsets)
        return told;
    for (uint32_t i = 0; i < item->tag_count + item->name_count; i++) {
        struct term *term = &terms_of(walk->candidates, item)[i];
        walk->search->cost += COST_LOOKUP;
        term->list.count = 0;
        term->head = part_end(!walk->reverse);
        const enum err err = segments_find_term(segments, part, term->hash, &term->list);
        if (err != ERR_OK && (err != ERR_NOTFOUND || i < item->tag_count))
            return err;
    }
    return ERR_OK;
}

/* Sets has_offsets if a table has the item's candidates in the current part. ERR_NOTFOUND: a table
 * rules the part out. */
static enum err open_by_table(struct walk *walk, struct item *item)
{
    struct scans *scans = walk->scans;
    const uint32_t part = walk->candidates->gap_to.part;
    const struct join *join = &item->join;
    struct lookup_table *table = tables_covering(scans->terms, part);
    item->has_offsets = false;
    if (table == NULL)
        return ERR_OK;
    enum err err = join_tags(walk, table, item, part);
    if (err != ERR_OK || join->next != part)
        return err != ERR_OK ? err : ERR_NOTFOUND;
    if (join->agreed == 0 || join->hit.count == 0)
        return ERR_OK;
    uint64_t edition = 0;
    err = segments_edition(scans->segments, part, &edition);
    if (err == ERR_AGAIN)
        fetch_alone_ahead(scans, (struct event_address){part, join->hit.offsets[0]}, 0);
    item->has_offsets = err == ERR_OK && (uint32_t)edition == join->hit.edition;
    return err == ERR_AGAIN ? err : ERR_OK;
}

/* Moves the head to the first of the table's offsets from there on. ERR_NOTFOUND: there is none. */
static enum err seek_offsets(const struct walk *walk, struct item *item)
{
    const struct table_hit *hit = &item->join.hit;
    uint32_t first = part_end(walk->reverse);
    for (uint32_t i = 0; i < hit->count; i++) {
        if (!comes_before(walk->reverse, hit->offsets[i], item->head) &&
            comes_before(walk->reverse, hit->offsets[i], first))
            first = hit->offsets[i];
    }
    item->head = first;
    return first != part_end(walk->reverse) ? ERR_OK : ERR_NOTFOUND;
}

/* Lets each list in turn seek the head, until all agree on it. ERR_NOTFOUND: a list has ended. */
static enum err intersect(struct walk *walk, struct item *item)
{
    struct term *terms = terms_of(walk->candidates, item);
    const uint32_t lists = item->tag_count + (item->name_count > 0);
    const uint32_t part = walk->candidates->gap_to.part;
    for (uint32_t i = 0, agreed = 0; agreed < lists; i = (i + 1) % lists) {
        const uint32_t sought = item->head;
        const enum err err =
            seek_union(walk, &terms[i], i < item->tag_count ? 1 : item->name_count, &item->head);
        if (err != ERR_OK)
            return err;
        agreed = item->head == sought ? agreed + 1 : 1;
        if (is_spent(walk) || is_out_of_bounds(walk, (struct log_place){part, item->head}))
            break;
    }
    return ERR_OK;
}

/* Moves *offset to the first one from there on that any of the terms has. */
static enum err seek_union(struct walk *walk, struct term *terms, uint32_t count, uint32_t *offset)
{
    uint32_t first = part_end(walk->reverse);
    for (struct term *term = terms; term < terms + count && first != *offset; term++) {
        walk->search->cost++;
        if (term->list.count == 0)
            continue;
        enum err err = ERR_OK;
        if (!comes_before(walk->reverse, *offset, term->head)) {
            term->list.steps = 1;
            err = segments_seek_term(walk->scans->segments, walk->candidates->gap_to.part,
                                     &term->list, *offset, walk->reverse, &term->head);
            walk->search->cost += (uint64_t)term->list.steps * COST_STEP;
        }
        if (err == ERR_NOTFOUND)
            term->list.count = 0;
        else if (err != ERR_OK)
            return err;
        else if (comes_before(walk->reverse, term->head, first))
            first = term->head;
    }
    if (first == part_end(walk->reverse))
        return ERR_NOTFOUND;
    *offset = first;
    return ERR_OK;
}
