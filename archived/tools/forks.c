/* Detects forks (forks.h has the two tests), and selects one history.
 *
 * Selecting walks back from the tip. At first all objects of the bucket are foreign. Then, with the
 * tip as the current point:
 *
 * 1. Each object that ends at the point, with its chain, is of this history.
 * 2. If none of these has entries, the other store has merged them with later ones of its own. Each
 *    object that spans the point is then read, until one has the point's chain at that entry. It is
 *    of this history up to the point, which becomes its usable_idx.
 * 3. The beginning of the object that was found is the next point.
 *
 * Invariant: each object that isn't foreign lies on the selected history up to its usable_idx, and
 * these objects cover all entries from the point to the tip. The point moves back in every step, so
 * the walk ends: at entry 0, or at a gap, which is refused. */
#include "archived/tools/forks.h"

#include <inttypes.h>

#include "common/clock.h"
#include "supervisor/operator/time_text.h"

#define CHAIN_DIGITS 16U

static int compare_points(const void *one, const void *other);
static bool is_tip(const struct listing *listing, const struct object_name *name);
static bool select_by_chain(struct archive *archive, uint64_t chain);
static bool select_history(struct archive *archive, uint32_t bucket, struct wal_point tip);
static const struct listed *adopt_ending_at(const struct listing *listing,
                                            const struct wal_point *point);
static const struct listed *adopt_spanning(struct archive *archive, uint32_t bucket,
                                           const struct wal_point *point);
static bool contains_point(struct archive *archive, uint32_t bucket, const struct object_name *name,
                           const struct wal_point *point);

/* --- Detecting a fork --- */

void boundaries_collect(struct boundaries *boundaries, const struct listing *listing)
{
    struct buf *points = &boundaries->points;
    points->len = boundaries->next = 0;
    for (size_t i = 0; i < listing_count(listing); i++) {
        const struct listed *object = listing_at(listing, i);
        const struct object_name *name = &object->name;
        const struct wal_point begin = {.idx = name->after, .chain = name->after_chain};
        const struct wal_point end = {.idx = name->last, .chain = name->last_chain};
        if (object->lineage == LINEAGE_FOREIGN)
            continue;
        BUF_PUSH(struct wal_point, points, begin);
        if (object->usable_idx == end.idx) /* Otherwise its end is of another history. */
            BUF_PUSH(struct wal_point, points, end);
    }
    if (points->len > 0)
        qsort(points->ptr, BUF_COUNT(struct wal_point, points), sizeof(struct wal_point),
              compare_points);
}

void boundaries_release(struct boundaries *boundaries)
{
    buf_release(&boundaries->points);
}

void boundaries_seek(struct boundaries *boundaries, uint64_t idx)
{
    const struct wal_point *points = BUF_ITEMS(struct wal_point, &boundaries->points);
    const size_t count = BUF_COUNT(struct wal_point, &boundaries->points);
    while (boundaries->next > 0 && points[boundaries->next - 1].idx >= idx)
        boundaries->next--;
    while (boundaries->next < count && points[boundaries->next].idx < idx)
        boundaries->next++;
}

bool boundaries_match(struct boundaries *boundaries, const struct archive_key *key,
                      const struct wal_point *point)
{
    const struct wal_point *points = BUF_ITEMS(struct wal_point, &boundaries->points);
    const size_t count = BUF_COUNT(struct wal_point, &boundaries->points);
    bool matches = true;
    /* A reader that skipped an entry would leave all later boundaries unchecked. */
    ASSERT(boundaries->next == count || points[boundaries->next].idx >= point->idx);
    for (; boundaries->next < count && points[boundaries->next].idx == point->idx;
         boundaries->next++)
        matches &= points[boundaries->next].chain == archive_key_hide_chain(key, point->chain);
    return matches;
}

bool forks_show_in_names(const struct listing *listing)
{
    struct boundaries boundaries = {0};
    bool differ = false;
    boundaries_collect(&boundaries, listing);
    const struct wal_point *points = BUF_ITEMS(struct wal_point, &boundaries.points);
    for (size_t i = 1; i < BUF_COUNT(struct wal_point, &boundaries.points); i++)
        differ |= points[i].idx == points[i - 1].idx && points[i].chain != points[i - 1].chain;
    boundaries_release(&boundaries);
    return differ;
}

void forks_print_tips(const struct archive *archive, uint32_t bucket)
{
    const struct listing *listing = &archive->listings[bucket];
    fprintf(stderr, "sierradb: bucket %" PRIu32 " has more than one history. They end here:\n",
            bucket);
    for (size_t i = 0; i < listing_count(listing); i++) {
        const struct listed *object = listing_at(listing, i);
        const int64_t age_ms = (int64_t)clock_monotonic_ms() - object->stored_ms;
        char time[TIME_TEXT_LEN];
        if (is_tip(listing, &object->name))
            fprintf(stderr, "  %016" PRIx64 ": entry %" PRIu64 ", written %s, %s\n",
                    object->name.last_chain, object->name.last,
                    time_text_print_zoned(clock_wall_ms() - (uint64_t)age_ms, time),
                    object->name.position != 0 ? archive_position_text(object->name.position).text
                                               : "no cut");
    }
}

static int compare_points(const void *one, const void *other)
{
    const struct wal_point *a = one;
    const struct wal_point *b = other;
    return (int)(a->idx > b->idx) - (int)(a->idx < b->idx);
}

/* An object is a tip if no other one continues it. Of several with the same end, only the one with
 * the latest cut counts, so that each history is listed once. */
static bool is_tip(const struct listing *listing, const struct object_name *name)
{
    const size_t end = listing_first_from(listing, name->last + 1);
    for (size_t i = listing_first_reaching(listing, name->last - 1); i < end; i++) {
        const struct object_name *other = &listing_at(listing, i)->name;
        const bool has_same_end =
            other->last == name->last && other->last_chain == name->last_chain;
        const bool continues = other->last > name->last && other->after == name->last &&
                               other->after_chain == name->last_chain;
        if (continues || (has_same_end && object_has_later_cut(other, name)))
            return false;
    }
    return true;
}

/* --- Selecting a history --- */

bool forks_select(struct archive *archive, struct span list)
{
    for (size_t at = 0; at < list.len; at += CHAIN_DIGITS + 1) {
        char text[CHAIN_DIGITS + 2] = ""; /* A chain, and the character after it. */
        memcpy(text, list.ptr + at, min_u64(list.len - at, CHAIN_DIGITS + 1));
        const char separator = text[CHAIN_DIGITS];
        if (strspn(text, "0123456789abcdef") != CHAIN_DIGITS ||
            (separator != ',' && separator != '\0')) {
            fprintf(stderr, "sierradb: expected chains of 16 hexadecimal digits after --end, with "
                            "commas between\n");
            return false;
        }
        if (!select_by_chain(archive, strtoull(text, NULL, 16)))
            return false;
    }
    return true;
}

/* Each bucket has its own chain, so a chain also tells its bucket. */
static bool select_by_chain(struct archive *archive, uint64_t chain)
{
    for (uint32_t bucket = 0; bucket < archive->bucket_count; bucket++) {
        const struct listing *listing = &archive->listings[bucket];
        for (size_t i = 0; i < listing_count(listing); i++) {
            const struct object_name *name = &listing_at(listing, i)->name;
            if (name->last_chain == chain)
                return select_history(archive, bucket,
                                      (struct wal_point){.idx = name->last, .chain = chain});
        }
    }
    fprintf(stderr, "sierradb: --end: no object ends with the chain %016" PRIx64 "\n", chain);
    return false;
}

static bool select_history(struct archive *archive, uint32_t bucket, struct wal_point tip)
{
    const struct listing *listing = &archive->listings[bucket];
    for (size_t i = 0; i < listing_count(listing); i++)
        listing_at(listing, i)->lineage = LINEAGE_FOREIGN;
    for (struct wal_point point = tip; point.idx > 0;) {
        const struct listed *object = adopt_ending_at(listing, &point);
        if (object == NULL)
            object = adopt_spanning(archive, bucket, &point);
        if (object == NULL) {
            fprintf(stderr,
                    "sierradb: --end: bucket %" PRIu32 ": no object of that history has entry "
                    "%" PRIu64 "\n",
                    bucket, point.idx);
            return false;
        }
        ASSERT(object->name.after < point.idx && object->usable_idx == point.idx);
        point = (struct wal_point){.idx = object->name.after, .chain = object->name.after_chain};
    }
    return true;
}

/* Step 1. Returns one of these objects that has entries, or NULL. */
static const struct listed *adopt_ending_at(const struct listing *listing,
                                            const struct wal_point *point)
{
    const size_t end = listing_first_from(listing, point->idx + 1);
    const struct listed *found = NULL;
    for (size_t i = listing_first_reaching(listing, point->idx - 1); i < end; i++) {
        struct listed *object = listing_at(listing, i);
        if (object->name.last != point->idx || object->name.last_chain != point->chain)
            continue;
        object->lineage = LINEAGE_OWN;
        object->usable_idx = point->idx;
        if (!object_is_empty(&object->name))
            found = object;
    }
    return found;
}

/* Step 2. Returns that object, or NULL. */
static const struct listed *adopt_spanning(struct archive *archive, uint32_t bucket,
                                           const struct wal_point *point)
{
    const struct listing *listing = &archive->listings[bucket];
    const size_t end = listing_first_from(listing, point->idx);
    for (size_t i = listing_first_reaching(listing, point->idx); i < end; i++) {
        struct listed *object = listing_at(listing, i);
        if (object->name.last > point->idx &&
            contains_point(archive, bucket, &object->name, point)) {
            object->lineage = LINEAGE_OWN;
            object->usable_idx = point->idx;
            return object;
        }
    }
    return NULL;
}

static bool contains_point(struct archive *archive, uint32_t bucket, const struct object_name *name,
                           const struct wal_point *point)
{
    struct object_reader reader = {0};
    struct archive_text problem;
    struct wal_record record;
    enum err err = archive_fetch(archive, archive->storage, bucket, name, &reader, &problem);
    while (err == ERR_OK && reader.point.idx < point->idx)
        err = archive_next(archive, bucket, &reader, &record, &problem);
    const uint64_t chain = archive_key_hide_chain(&archive->access->key, reader.point.chain);
    object_reader_release(&reader);
    if (err != ERR_OK)
        fprintf(stderr, "sierradb: warning: %s\n", problem.text);
    return err == ERR_OK && chain == point->chain;
}
