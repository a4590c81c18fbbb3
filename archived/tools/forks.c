/* Detects forks, and selects one history for `--end`.
 *
 * Selecting walks back from the tip, the end of the history. At first all objects of the bucket are
 * foreign, so a restore would ignore them. Then, with the tip as the current point:
 *
 * 1. Each object that ends at the point, with its chain, is of this history.
 * 2. If none of these has entries, a store has merged them with later ones, or the key has changed
 *    here. Each object with the point's entry is then read, until one has the point's chain there.
 *    It is of this history up to the point, which becomes its usable_idx.
 * 3. The beginning of the object that was found is the next point.
 *
 * Invariant: each object that isn't foreign lies on the selected history up to its usable_idx, and
 * these objects cover all entries from the point to the tip. The point moves back in every step, so
 * the walk ends: at entry 0, or at a gap, which is refused. */
#include "archived/tools/forks.h"

#include <inttypes.h>

#include "common/cli/time_text.h"
#include "common/clock.h"

#define CHAIN_DIGITS 16U

/* A point of a log, as a name tells it. */
struct boundary {
    uint64_t idx;
    uint64_t key_id;
    uint64_t chain; /* the hash chain, hidden under that key */
};

struct selection {
    uint32_t bucket;
    struct boundary tip;
};

struct walk {
    const struct archive *archive;
    struct storage *storage;
    uint32_t bucket;
    struct boundary point;
};

static int compare_points(const void *one, const void *other);
static bool is_tip(const struct listing *listing, const struct object_name *name);
static bool select_by_chain(struct archive *archive, uint64_t chain);
static bool select_history(struct walk walk);
static const struct listed *adopt_by_name(const struct walk *walk);
static const struct listed *adopt_by_reading(const struct walk *walk);
static bool contains_point(const struct walk *walk, const struct object_name *name);

static struct boundary begin_of(const struct object_name *name)
{
    return (struct boundary){name->after, name->key_id, name->after_chain};
}

static struct boundary end_of(const struct object_name *name)
{
    return (struct boundary){name->last, name->key_id, name->last_chain};
}

static bool is_same(struct boundary a, struct boundary b)
{
    return a.idx == b.idx && a.key_id == b.key_id && a.chain == b.chain;
}

/* Whether the names prove that the two boundaries lie on different histories. */
static bool contradict(struct boundary a, struct boundary b)
{
    return a.idx == b.idx && a.key_id == b.key_id && a.chain != b.chain;
}

/* Whether the boundary may have this plain chain. An unknown key proves nothing, and its object is
 * refused where it is needed. */
static bool has_chain(struct boundary boundary, const struct archive_key *keys, uint64_t chain)
{
    const struct archive_key *key = archive_key_find(keys, boundary.key_id);
    return key == NULL || boundary.chain == archive_key_hide_chain(key, chain);
}

/* --- Detecting a fork --- */

void boundaries_collect(struct boundaries *boundaries, const struct listing *listing)
{
    struct buf *points = &boundaries->points;
    points->len = boundaries->next = 0;
    for (size_t i = 0; i < listing_count(listing); i++) {
        const struct listed *object = listing_at(listing, i);
        if (object->owner == OWNER_FOREIGN)
            continue;
        BUF_PUSH(struct boundary, points, begin_of(&object->name));
        if (object->usable_idx == object->name.last) /* Otherwise its end is of another history. */
            BUF_PUSH(struct boundary, points, end_of(&object->name));
    }
    if (points->len > 0)
        qsort(points->ptr, BUF_COUNT(struct boundary, points), sizeof(struct boundary),
              compare_points);
}

void boundaries_release(struct boundaries *boundaries)
{
    buf_release(&boundaries->points);
}

void boundaries_seek(struct boundaries *boundaries, uint64_t idx)
{
    const struct boundary *points = BUF_ITEMS(struct boundary, &boundaries->points);
    const size_t count = BUF_COUNT(struct boundary, &boundaries->points);
    while (boundaries->next > 0 && points[boundaries->next - 1].idx >= idx)
        boundaries->next--;
    while (boundaries->next < count && points[boundaries->next].idx < idx)
        boundaries->next++;
}

bool boundaries_match(struct boundaries *boundaries, const struct archive_key *keys,
                      const struct wal_point *point)
{
    const struct boundary *points = BUF_ITEMS(struct boundary, &boundaries->points);
    const size_t count = BUF_COUNT(struct boundary, &boundaries->points);
    bool matches = true;
    /* A reader that skipped an entry would leave all later boundaries unchecked. */
    ASSERT(boundaries->next == count || points[boundaries->next].idx >= point->idx);
    for (; boundaries->next < count && points[boundaries->next].idx == point->idx;
         boundaries->next++)
        matches &= has_chain(points[boundaries->next], keys, point->chain);
    return matches;
}

bool forks_show_in_names(const struct listing *listing)
{
    struct boundaries boundaries = {0};
    bool differ = false;
    boundaries_collect(&boundaries, listing);
    const struct boundary *points = BUF_ITEMS(struct boundary, &boundaries.points);
    for (size_t i = 1; i < BUF_COUNT(struct boundary, &boundaries.points); i++)
        differ |= contradict(points[i], points[i - 1]);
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
    const struct boundary *a = one;
    const struct boundary *b = other;
    if (a->idx == b->idx)
        return (int)(a->key_id > b->key_id) - (int)(a->key_id < b->key_id);
    return (int)(a->idx > b->idx) - (int)(a->idx < b->idx);
}

/* An object is a tip if no other one continues it. Of several with the same end, only the one with
 * the latest cut counts, so that each history is listed once. */
static bool is_tip(const struct listing *listing, const struct object_name *name)
{
    const size_t end = listing_first_from(listing, name->last + 1);
    for (size_t i = listing_first_reaching(listing, name->last - 1); i < end; i++) {
        const struct object_name *other = &listing_at(listing, i)->name;
        const bool has_same_end = is_same(end_of(other), end_of(name));
        const bool continues = other->last > name->last && other->after == name->last &&
                               !contradict(begin_of(other), end_of(name));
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

bool forks_select_again(const struct archive *archive, struct storage *storage, uint32_t bucket)
{
    for (size_t i = BUF_COUNT(struct selection, &archive->tips); i-- > 0;) {
        const struct selection *selection = &BUF_ITEMS(struct selection, &archive->tips)[i];
        if (selection->bucket == bucket)
            return select_history((struct walk){archive, storage, bucket, selection->tip});
    }
    return true;
}

/* Each bucket has its own chain, so a chain also tells its bucket. */
static bool select_by_chain(struct archive *archive, uint64_t chain)
{
    for (uint32_t bucket = 0; bucket < archive->bucket_count; bucket++) {
        const struct listing *listing = &archive->listings[bucket];
        for (size_t i = 0; i < listing_count(listing); i++) {
            const struct selection selection = {bucket, end_of(&listing_at(listing, i)->name)};
            if (selection.tip.chain != chain)
                continue;
            BUF_PUSH(struct selection, &archive->tips, selection);
            return forks_select_again(archive, archive->storage, bucket);
        }
    }
    fprintf(stderr, "sierradb: --end: no object ends with the chain %016" PRIx64 "\n", chain);
    return false;
}

static bool select_history(struct walk walk)
{
    const struct listing *listing = &walk.archive->listings[walk.bucket];
    for (size_t i = 0; i < listing_count(listing); i++)
        listing_at(listing, i)->owner = OWNER_FOREIGN;
    while (walk.point.idx > 0) {
        const struct listed *object = adopt_by_name(&walk);
        if (object == NULL)
            object = adopt_by_reading(&walk);
        if (object == NULL) {
            fprintf(stderr,
                    "sierradb: --end: bucket %" PRIu32 ": no object of that history has entry "
                    "%" PRIu64 "\n",
                    walk.bucket, walk.point.idx);
            return false;
        }
        ASSERT(object->name.after < walk.point.idx && object->usable_idx == walk.point.idx);
        walk.point = begin_of(&object->name);
    }
    return true;
}

/* Step 1. Returns one of these objects that has entries, or NULL. */
static const struct listed *adopt_by_name(const struct walk *walk)
{
    const struct listing *listing = &walk->archive->listings[walk->bucket];
    const uint64_t idx = walk->point.idx;
    const size_t end = listing_first_from(listing, idx + 1);
    const struct listed *found = NULL;
    for (size_t i = listing_first_reaching(listing, idx - 1); i < end; i++) {
        struct listed *object = listing_at(listing, i);
        if (!is_same(end_of(&object->name), walk->point))
            continue;
        object->owner = OWNER_THIS_LOG;
        object->usable_idx = idx;
        if (!object_is_empty(&object->name))
            found = object;
    }
    return found;
}

/* Step 2. Returns that object, or NULL. */
static const struct listed *adopt_by_reading(const struct walk *walk)
{
    const struct listing *listing = &walk->archive->listings[walk->bucket];
    const uint64_t idx = walk->point.idx;
    const size_t end = listing_first_from(listing, idx);
    for (size_t i = listing_first_reaching(listing, idx - 1); i < end; i++) {
        struct listed *object = listing_at(listing, i);
        if (object->name.last >= idx && !contradict(end_of(&object->name), walk->point) &&
            contains_point(walk, &object->name)) {
            object->owner = OWNER_THIS_LOG;
            object->usable_idx = idx;
            return object;
        }
    }
    return NULL;
}

static bool contains_point(const struct walk *walk, const struct object_name *name)
{
    const struct archive *archive = walk->archive;
    struct object_reader reader = {0};
    struct archive_text problem;
    struct wal_record record;
    enum err err = archive_fetch(archive, walk->storage, walk->bucket, name, &reader, &problem);
    while (err == ERR_OK && reader.point.idx < walk->point.idx)
        err = archive_next(archive, walk->bucket, &reader, &record, &problem);
    const uint64_t chain = reader.point.chain;
    object_reader_release(&reader);
    if (err != ERR_OK)
        fprintf(stderr, "sierradb: warning: %s\n", problem.text);
    return err == ERR_OK && has_chain(walk->point, &archive->access->key, chain);
}
