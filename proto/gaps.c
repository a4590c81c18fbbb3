/* Each filter has its gaps in one array, by partition and number. Gaps never touch each other.
 * Forgetting is always safe, and begins when GAPS_BYTES_MAX is exceeded. */
#include "proto/gaps.h"

#include <stdlib.h>

#include "common/assert.h"
#include "common/name_hash.h"
#include "proto/deletion.h"

/* The most gaps of one filter in one partition. A poll needs one; the others let readers that are
 * further back work their way towards it. */
#define GAPS_MAX 4U

struct filter_gaps {
    struct clue_set clues; /* first: the index leads here */
    struct hash_entry by_filter;
    TAILQ_ENTRY(filter_gaps) by_use;
    struct filter *filters[2];
    bool skips_erased;
    uint32_t open;
    uint64_t bytes;
    struct buf list; /* struct gap */
};

static struct filter_gaps *use(struct gaps *gaps, const struct gap_reader *reader);
static struct filter_gaps *remember(struct gaps *gaps, const struct gap_reader *reader);
static bool may_want_erased(const struct filter *filter);
static void forget(struct gaps *gaps, struct filter_gaps *known);
static size_t seek(const struct filter_gaps *known, uint32_t partition, uint64_t number);
static void replace(struct filter_gaps *known, size_t at, size_t end, const struct gap *gap);
static void drop_shortest(struct filter_gaps *known, size_t kept);
static void close_gap(struct filter_gaps *known, uint32_t partition, uint64_t end);
static void update_index(struct gaps *gaps, struct filter_gaps *known);

static struct span packed_of(const struct filter *filter)
{
    return filter != NULL ? filter->packed : (struct span){0};
}

static uint64_t hash_of(const struct gaps *gaps, const struct gap_reader *reader)
{
    uint64_t hash = gaps->by_filter.seed + reader->skips_erased;
    for (unsigned i = 0; i < 2; i++) {
        const struct span packed = packed_of(reader->filters[i]);
        hash = name_hash(hash, packed);
    }
    return hash;
}

static struct gap *list_of(const struct filter_gaps *known)
{
    return BUF_ITEMS(struct gap, &known->list);
}

/* Whether the filter has a gap at this index, and that gap is in this partition. */
static bool is_of(const struct filter_gaps *known, size_t at, uint32_t partition)
{
    return at < BUF_COUNT(struct gap, &known->list) && list_of(known)[at].partition == partition;
}

void gaps_init(struct gaps *gaps, uint64_t hash_seed)
{
    *gaps = (struct gaps){.by_filter.seed = hash_seed, .clues.index.seed = hash_seed};
    TAILQ_INIT(&gaps->by_use);
}

void gaps_release(struct gaps *gaps)
{
    for (struct filter_gaps *known = TAILQ_FIRST(&gaps->by_use), *next; known != NULL;
         known = next) {
        next = TAILQ_NEXT(known, by_use);
        forget(gaps, known);
    }
}

bool gaps_find(struct gaps *gaps, const struct gap_reader *reader, uint32_t partition,
               uint64_t number, struct gap *ret_gap)
{
    const struct filter_gaps *known = use(gaps, reader);
    if (known == NULL)
        return false;
    const size_t at = seek(known, partition, number);
    if (!is_of(known, at, partition))
        return false;
    const struct gap gap = list_of(known)[at];
    if (number < gap.from || number >= gap.to)
        return false;
    *ret_gap = gap;
    return true;
}

void gaps_add(struct gaps *gaps, const struct gap_reader *reader, struct gap gap, bool was_costly)
{
    if (gap.from >= gap.to)
        return;
    struct filter_gaps *known = use(gaps, reader);
    if (known == NULL && was_costly)
        known = remember(gaps, reader);
    if (known == NULL)
        return;
    const size_t at = seek(known, gap.partition, gap.from);
    size_t end = at;
    for (; is_of(known, end, gap.partition) && list_of(known)[end].from <= gap.to; end++) {
        gap.from = min_u64(gap.from, list_of(known)[end].from);
        gap.to = max_u64(gap.to, list_of(known)[end].to);
    }
    if (end == at && !was_costly)
        return;
    const size_t cap = known->list.cap;
    replace(known, at, end, &gap);
    drop_shortest(known, at);
    update_index(gaps, known);
    known->bytes += known->list.cap - cap;
    gaps->bytes += known->list.cap - cap;
    for (struct filter_gaps *oldest = TAILQ_FIRST(&gaps->by_use), *next;
         gaps->bytes > GAPS_BYTES_MAX; oldest = next) {
        next = TAILQ_NEXT(oldest, by_use);
        forget(gaps, oldest);
    }
}

void gaps_show_event(struct gaps *gaps, uint32_t partition, uint64_t sequence, uint64_t position,
                     const struct filter_event *event)
{
    gaps->unused_for++;
    clues_begin(&gaps->clues);
    clues_look(&gaps->clues, 0, partition, event);
    for (struct clue_set *set; (set = clues_take_found(&gaps->clues)) != NULL;) {
        struct filter_gaps *known = (struct filter_gaps *)set;
        close_gap(known, partition, sequence);
        close_gap(known, GAP_OF_ORDER, position);
        update_index(gaps, known);
    }
}

void gaps_close_all(struct gaps *gaps, uint64_t (*end_of)(void *ctx, uint32_t partition), void *ctx)
{
    for (struct filter_gaps *known = TAILQ_FIRST(&gaps->by_use); known != NULL;
         known = TAILQ_NEXT(known, by_use)) {
        for (size_t at = BUF_COUNT(struct gap, &known->list); at-- > 0;) {
            const uint32_t partition = list_of(known)[at].partition;
            close_gap(known, partition, end_of(ctx, partition));
        }
        update_index(gaps, known);
    }
}

/* --- filters --- */

/* Returns the reader's gaps and marks them as just used, or NULL if there are none. */
static struct filter_gaps *use(struct gaps *gaps, const struct gap_reader *reader)
{
    if (gaps->bytes == 0)
        return NULL;
    for (struct hash_entry *entry = hash_index_first(&gaps->by_filter, hash_of(gaps, reader));
         entry != NULL; entry = hash_index_next(entry)) {
        struct filter_gaps *known =
            (struct filter_gaps *)((char *)entry - offsetof(struct filter_gaps, by_filter));
        if (known->skips_erased != reader->skips_erased ||
            !span_equal(packed_of(known->filters[0]), packed_of(reader->filters[0])) ||
            !span_equal(packed_of(known->filters[1]), packed_of(reader->filters[1])))
            continue;
        TAILQ_REMOVE(&gaps->by_use, known, by_use);
        TAILQ_INSERT_TAIL(&gaps->by_use, known, by_use);
        gaps->unused_for = 0;
        return known;
    }
    return NULL;
}

/* Starts an empty list of gaps for the reader. Returns NULL if it may want erased events. */
static struct filter_gaps *remember(struct gaps *gaps, const struct gap_reader *reader)
{
    if (may_want_erased(reader->filters[0]) || may_want_erased(reader->filters[1]))
        return NULL;
    struct filter_gaps *known = calloc(1, sizeof *known);
    ASSERT(known != NULL);
    known->skips_erased = reader->skips_erased;
    known->bytes = sizeof *known + clues_bytes(reader->filters[0]);
    for (unsigned i = 0; i < 2; i++) {
        const enum err err = filter_new(packed_of(reader->filters[i]), &known->filters[i]);
        ASSERT(err == ERR_OK);
        known->bytes += filter_bytes(known->filters[i]);
    }
    hash_index_add(&gaps->by_filter, &known->by_filter, hash_of(gaps, reader));
    TAILQ_INSERT_TAIL(&gaps->by_use, known, by_use);
    gaps->bytes += known->bytes;
    gaps->unused_for = 0;
    return known;
}

/* Whether the filter names the type of erased events. An erasure takes an event's tags, and changes
 * its type to that one. */
static bool may_want_erased(const struct filter *filter)
{
    struct rec_filter_word word;
    for (struct span list = packed_of(filter); rec_next_filter_word(&list, &word) == ERR_OK;) {
        if (span_equal(word.text, span_str(ERASED_NAME)))
            return true;
    }
    return false;
}

static void forget(struct gaps *gaps, struct filter_gaps *known)
{
    clues_remove(&gaps->clues, &known->clues);
    hash_index_remove(&gaps->by_filter, &known->by_filter);
    TAILQ_REMOVE(&gaps->by_use, known, by_use);
    gaps->bytes -= known->bytes;
    filter_free(known->filters[0]);
    filter_free(known->filters[1]);
    buf_release(&known->list);
    free(known);
}

static void update_index(struct gaps *gaps, struct filter_gaps *known)
{
    if (known->open == 0)
        clues_remove(&gaps->clues, &known->clues);
    else if (!clues_have(&known->clues))
        clues_add(
            &gaps->clues, &known->clues,
            &(struct clue_wish){.filters = {known->filters[0]}, .partition = CLUES_ANY_PARTITION});
}

/* --- the gaps of one filter --- */

/* Returns the index of the partition's first gap that ends at or after the number, or where that
 * gap would be. */
static size_t seek(const struct filter_gaps *known, uint32_t partition, uint64_t number)
{
    size_t low = 0;
    for (size_t high = BUF_COUNT(struct gap, &known->list); low < high;) {
        const size_t middle = low + ((high - low) / 2);
        const struct gap *gap = &list_of(known)[middle];
        if (gap->partition < partition || (gap->partition == partition && gap->to < number))
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* Replaces the gaps from index `at` up to, but without, `end` by one gap, or by none if that is
 * NULL. */
static void replace(struct filter_gaps *known, size_t at, size_t end, const struct gap *gap)
{
    const size_t behind = BUF_COUNT(struct gap, &known->list) - end;
    const size_t added = gap != NULL;
    if (added > end - at)
        (void)buf_reserve(&known->list, sizeof *gap);
    struct gap *list = list_of(known);
    for (size_t i = at; i < end; i++)
        known->open -= list[i].to == GAP_OPEN;
    memmove(list + at + added, list + end, behind * sizeof *list);
    known->list.len = (at + added + behind) * sizeof *list;
    if (gap != NULL) {
        list[at] = *gap;
        known->open += gap->to == GAP_OPEN;
    }
}

/* Drops the shortest other gap in the partition of the gap `kept`, if that has too many. */
static void drop_shortest(struct filter_gaps *known, size_t kept)
{
    const struct gap *list = list_of(known);
    const uint32_t partition = list[kept].partition;
    const size_t first = seek(known, partition, 0);
    if (!is_of(known, first + GAPS_MAX, partition))
        return;
    size_t shortest = first + (first == kept);
    for (size_t i = first; i <= first + GAPS_MAX; i++) {
        if (i != kept && list[i].to - list[i].from < list[shortest].to - list[shortest].from)
            shortest = i;
    }
    replace(known, shortest, shortest + 1, NULL);
}

static void close_gap(struct filter_gaps *known, uint32_t partition, uint64_t end)
{
    const size_t at = seek(known, partition, GAP_OPEN);
    if (!is_of(known, at, partition))
        return;
    const struct gap closed = {partition, list_of(known)[at].from, end};
    replace(known, at, at + 1, closed.from < closed.to ? &closed : NULL);
}
