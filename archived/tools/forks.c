/* Names have the chains at both ends of an object, so most links are known without reading. */
#include "archived/tools/forks.h"

#include <inttypes.h>

#include "common/clock.h"
#include "supervisor/operator/time_text.h"

#define CHAIN_DIGITS 16U

static bool follow(struct archive *archive, uint32_t bucket, struct wal_point end);
static struct listed *find_previous(struct archive *archive, uint32_t bucket,
                                    const struct wal_point *point);

static int compare_points(const void *one, const void *other)
{
    const struct wal_point *a = one;
    const struct wal_point *b = other;
    return (int)(a->idx > b->idx) - (int)(a->idx < b->idx);
}

void ends_init(struct ends *ends, const struct listing *listing)
{
    *ends = (struct ends){0};
    for (size_t i = 0; i < listing_count(listing); i++) {
        const struct listed *object = listing_at(listing, i);
        const struct wal_point end = {.idx = object->name.last, .chain = object->name.last_chain};
        const struct wal_point begin = {.idx = object->name.after,
                                        .chain = object->name.after_chain};
        if (object->lineage == LINEAGE_FOREIGN)
            continue;
        BUF_PUSH(struct wal_point, &ends->points, begin);
        if (object->usable_idx == end.idx)
            BUF_PUSH(struct wal_point, &ends->points, end);
    }
    if (ends->points.len > 0)
        qsort(ends->points.ptr, BUF_COUNT(struct wal_point, &ends->points),
              sizeof(struct wal_point), compare_points);
}

void ends_release(struct ends *ends)
{
    buf_release(&ends->points);
}

void ends_seek(struct ends *ends, uint64_t idx)
{
    const struct wal_point *points = BUF_ITEMS(struct wal_point, &ends->points);
    while (ends->next > 0 && points[ends->next - 1].idx >= idx)
        ends->next--;
    while (ends->next < BUF_COUNT(struct wal_point, &ends->points) && points[ends->next].idx < idx)
        ends->next++;
}

bool ends_agree(struct ends *ends, const struct archive_key *key, const struct wal_point *point)
{
    const struct wal_point *points = BUF_ITEMS(struct wal_point, &ends->points);
    bool agree = true;
    for (; ends->next < BUF_COUNT(struct wal_point, &ends->points) &&
           points[ends->next].idx == point->idx;
         ends->next++)
        agree &= points[ends->next].chain == archive_key_hide_chain(key, point->chain);
    return agree;
}

bool forks_are_evident(const struct listing *listing)
{
    struct ends ends;
    bool differ = false;
    ends_init(&ends, listing);
    const struct wal_point *points = BUF_ITEMS(struct wal_point, &ends.points);
    for (size_t i = 1; i < BUF_COUNT(struct wal_point, &ends.points); i++)
        differ |= points[i].idx == points[i - 1].idx && points[i].chain != points[i - 1].chain;
    ends_release(&ends);
    return differ;
}

/* No other object begins where it ends, or has the same end and a later cut. */
static bool is_last(const struct listing *listing, const struct object_name *name)
{
    const size_t end = listing_first_from(listing, name->last + 1);
    for (size_t i = listing_first_reaching(listing, name->last - 1); i < end; i++) {
        const struct object_name *other = &listing_at(listing, i)->name;
        if (other->last == name->last
                ? other->last_chain == name->last_chain && object_has_later_cut(other, name)
                : other->after == name->last && other->after_chain == name->last_chain)
            return false;
    }
    return true;
}

void forks_explain(const struct archive *archive, uint32_t bucket)
{
    const struct listing *listing = &archive->listings[bucket];
    fprintf(stderr, "sierradb: bucket %" PRIu32 " has more than one history. They end here:\n",
            bucket);
    for (size_t i = 0; i < listing_count(listing); i++) {
        const struct listed *object = listing_at(listing, i);
        const int64_t age_ms = (int64_t)clock_monotonic_ms() - object->stored_ms;
        char time[TIME_TEXT_LEN];
        if (is_last(listing, &object->name))
            fprintf(stderr, "  %016" PRIx64 ": entry %" PRIu64 ", written %s, %s\n",
                    object->name.last_chain, object->name.last,
                    time_text_print_zoned(clock_wall_ms() - (uint64_t)age_ms, time),
                    object->name.position != 0 ? archive_position_text(object->name.position).text
                                               : "no cut");
    }
}

/* --- Choosing one --- */

static bool follow_chain(struct archive *archive, uint64_t chain)
{
    for (uint32_t bucket = 0; bucket < archive->bucket_count; bucket++) {
        const struct listing *listing = &archive->listings[bucket];
        for (size_t i = 0; i < listing_count(listing); i++) {
            const struct object_name *name = &listing_at(listing, i)->name;
            if (name->last_chain == chain)
                return follow(archive, bucket,
                              (struct wal_point){.idx = name->last, .chain = chain});
        }
    }
    fprintf(stderr, "sierradb: --end: no object ends with the chain %016" PRIx64 "\n", chain);
    return false;
}

bool forks_follow(struct archive *archive, struct span list)
{
    for (size_t at = 0; at < list.len; at += CHAIN_DIGITS + 1) {
        char text[CHAIN_DIGITS + 2] = "";
        memcpy(text, list.ptr + at, min_u64(list.len - at, CHAIN_DIGITS + 1));
        if (strspn(text, "0123456789abcdef") != CHAIN_DIGITS ||
            strchr(",", text[CHAIN_DIGITS]) == NULL) {
            fprintf(stderr, "sierradb: expected chains of 16 hexadecimal digits after --end, with "
                            "commas between\n");
            return false;
        }
        if (!follow_chain(archive, strtoull(text, NULL, 16)))
            return false;
    }
    return true;
}

static bool follow(struct archive *archive, uint32_t bucket, struct wal_point end)
{
    const struct listing *listing = &archive->listings[bucket];
    for (size_t i = 0; i < listing_count(listing); i++)
        listing_at(listing, i)->lineage = LINEAGE_FOREIGN;
    while (end.idx > 0) {
        const struct listed *previous = find_previous(archive, bucket, &end);
        if (previous == NULL) {
            fprintf(stderr,
                    "sierradb: --end: bucket %" PRIu32 ": no object of that history has entry "
                    "%" PRIu64 "\n",
                    bucket, end.idx);
            return false;
        }
        end = (struct wal_point){.idx = previous->name.after, .chain = previous->name.after_chain};
    }
    return true;
}

static bool has_point(struct archive *archive, uint32_t bucket, const struct object_name *name,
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

/* Marks the objects that end at this point, and returns one with entries. Without one, the other
 * store may have merged the entries with its own. */
static struct listed *find_previous(struct archive *archive, uint32_t bucket,
                                    const struct wal_point *point)
{
    const struct listing *listing = &archive->listings[bucket];
    const size_t first = listing_first_reaching(listing, point->idx - 1);
    const size_t end = listing_first_from(listing, point->idx + 1);
    struct listed *previous = NULL;
    for (size_t i = first; i < end; i++) {
        struct listed *object = listing_at(listing, i);
        if (object->name.last != point->idx || object->name.last_chain != point->chain)
            continue;
        object->lineage = LINEAGE_OWN;
        if (!object_is_empty(&object->name))
            previous = object;
    }
    for (size_t i = first; i < end && previous == NULL; i++) {
        struct listed *object = listing_at(listing, i);
        if (object->name.after < point->idx && point->idx < object->name.last &&
            has_point(archive, bucket, &object->name, point)) {
            object->lineage = LINEAGE_OWN;
            object->usable_idx = point->idx;
            previous = object;
        }
    }
    return previous;
}
