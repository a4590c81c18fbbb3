/* Finds a position by binary search. A search does this:
 *
 * 1. It takes the closest seek points from the caller's bracket and the bucket's cache. A client
 *    that pages through the log starts where its last chunk has ended, so this is often enough.
 * 2. It asks the segments' checkpoints which part has the position, and searches that part.
 * 3. If that part lacks a side, it bisects the parts by one event of each, and then searches the
 *    parts of the two sides.
 *
 * Within a part, the index lists offsets by partition (postings.h), and each list is bisected. The
 * search ends early when a side is exact: its position is adjacent or equal to the wanted one.
 *
 * Invariants:
 * 1. Both sides are events that were really read, and below.position < position <= above.position.
 *    A checkpoint is only a guess, so a corrupt one costs time, but can't give a wrong result.
 * 2. The bracket only narrows, and the caller keeps it. A search thus continues after ERR_AGAIN.
 * 3. A corrupt event is passed over, and never becomes a side. If the position may lie at one, it
 *    stays inside the bracket, and the scan that follows runs into it. */
#include "bucketd/core/scan/seek.h"

#include "bucketd/core/scan/postings.h"
#include "common/assert.h"

/* The cache holds at most this many seek points. Those of the last SEEK_POINTS_MAX / 2 insertions
 * are never evicted. Each chunk inserts two, its start and its end, so about a thousand paging
 * readers can take turns, and each still finds where it has stopped. */
#define SEEK_POINTS_MAX 4096u
/* A bracket of at most this size is read at once. Its bisection would take about ten more reads. */
#define WINDOW_BYTES_MAX (12u << 10)

struct kept_seek_point {
    struct seek_point point;
    uint64_t kept_at; /* the cache's `clock` when it was inserted */
};

struct search {
    struct scans *scans;
    uint64_t position;
    struct bracket *bracket;
    struct fetcher fetcher;
    bool has_window; /* The fetcher has read all bytes within the bracket. */
};

static void recall(struct search *search);
static void narrow(struct search *search, struct seek_point point);
static bool is_exact(const struct search *search);
static enum err search_log(struct search *search);
static enum err search_guessed(struct search *search, uint32_t *ret_guess);
static enum err search_parts(struct search *search, uint32_t guess);
static uint32_t pick_part(uint32_t guess, uint32_t from, uint32_t below);
static enum err search_part(struct search *search, uint32_t part, bool wants_one);
static enum err find_readable(struct search *search, uint32_t part, struct postings *list,
                              uint32_t end, bool *ret_is_below);
static enum err compare(struct search *search, uint32_t part, uint32_t offset, bool *ret_is_below);
static enum err read_window(struct search *search);
static enum err probe(struct scans *scans, struct fetcher *fetcher, uint32_t part, uint32_t offset,
                      struct seek_point *ret_seek_point);
static size_t find_kept(struct scans *scans, uint64_t position);
static void drop_old_seek_point(struct seek_points *seek_points);

enum err seek_position(struct scans *scans, uint64_t position, struct bracket *bracket)
{
    struct search search = {.scans = scans, .position = position, .bracket = bracket};
    recall(&search);
    const enum err err = is_exact(&search) ? ERR_OK : search_log(&search);
    fetcher_release(&search.fetcher);
    ASSERT(bracket->below.position == 0 || bracket->below.position < position);
    ASSERT(bracket->above.position == 0 || bracket->above.position >= position);
    return err;
}

static bool is_in_one_part(const struct bracket *bracket)
{
    return bracket->below.position != 0 && bracket->above.position != 0 &&
           bracket->below.part == bracket->above.part;
}

/* Steps 2 and 3. */
static enum err search_log(struct search *search)
{
    const struct bracket *bracket = search->bracket;
    if (is_in_one_part(bracket))
        return search_part(search, bracket->below.part, false);
    uint32_t guess = 0;
    enum err err = search_guessed(search, &guess);
    if (err != ERR_OK || (is_in_one_part(bracket) && bracket->below.part == guess))
        return err;
    err = search_parts(search, guess);
    if (err == ERR_OK && bracket->below.position != 0)
        err = search_part(search, bracket->below.part, false);
    if (err == ERR_OK && bracket->above.position != 0 && !is_in_one_part(bracket))
        err = search_part(search, bracket->above.part, false);
    return err;
}

/* Step 2. The guessed part usually has both sides, so no other index is opened. A guess of the
 * log's first part is left to search_parts, which needs just one read for a position before all
 * events. */
static enum err search_guessed(struct search *search, uint32_t *ret_guess)
{
    const struct bracket *bracket = search->bracket;
    struct segments *segments = search->scans->segments;
    const uint32_t first = bracket->below.position != 0 ? bracket->below.part : 0;
    const uint32_t last = bracket->above.position != 0 ? bracket->above.part : segments->count - 1;
    *ret_guess = first;
    const enum err err =
        first < last ? segments_guess_position(segments, search->position, ret_guess) : ERR_OK;
    if (err != ERR_OK || first == last || *ret_guess < max_u64(first, 1) || *ret_guess > last)
        return err;
    return search_part(search, *ret_guess, false);
}

/* Step 1. Seek points are dropped if parts have moved since they were taken. */
static void recall(struct search *search)
{
    struct scans *scans = search->scans;
    const struct bracket own = *search->bracket;
    *search->bracket = (struct bracket){.moves = scans->segments->moves};
    if (own.moves == scans->segments->moves) {
        narrow(search, own.below);
        narrow(search, own.above);
    }
    const size_t i = find_kept(scans, search->position);
    const struct kept_seek_point *kept =
        BUF_ITEMS(struct kept_seek_point, &scans->seek_points.list);
    if (i > 0)
        narrow(search, kept[i - 1].point);
    if (i < BUF_COUNT(struct kept_seek_point, &scans->seek_points.list))
        narrow(search, kept[i].point);
}

/* Replaces a side of the bracket if the seek point is closer. Old events all have the same position
 * here, so of two equal ones the later replaces the lower side. */
static void narrow(struct search *search, struct seek_point point)
{
    struct bracket *bracket = search->bracket;
    if (point.position == 0)
        return;
    if (point.position < search->position) {
        if (point.position >= bracket->below.position)
            bracket->below = point;
    } else if (bracket->above.position == 0 || point.position < bracket->above.position) {
        bracket->above = point;
    }
}

static bool is_exact(const struct search *search)
{
    return seek_is_right_below(search->bracket, search->position) ||
           seek_is_right_above(search->bracket, search->position);
}

/* Step 3. Reads one event in each of a few parts, until no part with readable events lies strictly
 * between those of the two sides. The parts from..below - 1 are still in question. */
static enum err search_parts(struct search *search, uint32_t guess)
{
    const struct bracket *bracket = search->bracket;
    const struct segments *segments = search->scans->segments;
    uint32_t from = bracket->below.position != 0 ? bracket->below.part + 1 : 0;
    uint32_t below = bracket->above.position != 0 ? bracket->above.part : segments->count;
    enum err err = ERR_OK;
    while (err == ERR_OK && from < below && !is_exact(search)) {
        const uint32_t picked = pick_part(guess, from, below);
        uint32_t part = picked;
        while ((err = search_part(search, part, true)) == ERR_NOTFOUND && part + 1 < below)
            part++;
        if (err == ERR_OK && bracket->below.position != 0 && bracket->below.part == part)
            from = part + 1;
        else
            below = picked;
        err = err == ERR_NOTFOUND ? ERR_OK : err;
    }
    return err;
}

/* Returns the next part to try. The guess and one neighbour usually settle the search. If the guess
 * is already refuted, its checkpoint was corrupt, and the parts are bisected. */
static uint32_t pick_part(uint32_t guess, uint32_t from, uint32_t below)
{
    if (guess + 1 < from || guess > below)
        return from + (below - from) / 2;
    return (uint32_t)min_u64(max_u64(guess, from), below - 1);
}

/* Bisects each partition's list of offsets in this part. Only events within the bracket are read,
 * so the first list takes most of the reads. With wants_one, the function stops at the first
 * readable event, and returns ERR_NOTFOUND if there is none. */
static enum err search_part(struct search *search, uint32_t part, bool wants_one)
{
    struct scans *scans = search->scans;
    for (uint32_t slot = 0; slot < postings_slot_count(scans) && !is_exact(search); slot++) {
        struct postings list = {0};
        enum err err = postings_find(scans, part, slot, 0, &list);
        for (uint32_t low = 0, high = list.events.count; err == ERR_OK && low < high;) {
            const uint32_t middle = wants_one ? low : low + (high - low) / 2;
            bool is_below = false;
            list.at = middle;
            err = find_readable(search, part, &list, high, &is_below);
            if (err == ERR_OK && (wants_one || is_exact(search)))
                return ERR_OK;
            if (is_below)
                low = list.at + 1;
            else
                high = err == ERR_OK ? list.at : middle;
            err = err == ERR_NOTFOUND ? ERR_OK : err;
        }
        if (err == ERR_AGAIN)
            return err;
        if (err != ERR_OK && postings_rebuilds(scans, part, err))
            return ERR_CHANGED;
        if (err != ERR_OK) /* The reader meets this error again if it needs the part. */
            break;
        scans_count_lookup(scans);
    }
    return wants_one ? ERR_NOTFOUND : ERR_OK;
}

/* Compares the list's event `at` with the position. If that event is corrupt, `at` moves on in
 * doubling steps, at most to end - 1. ERR_NOTFOUND: none of the tried events is readable. */
static enum err find_readable(struct search *search, uint32_t part, struct postings *list,
                              uint32_t end, bool *ret_is_below)
{
    for (uint64_t step = 1;; step *= 2) {
        uint32_t offset;
        enum err err = postings_offset(list, list->at, &offset);
        if (err != ERR_OK)
            return err;
        scans_count_lookup(search->scans);
        err = compare(search, part, offset, ret_is_below);
        if (err == ERR_OK || err == ERR_AGAIN)
            return err;
        if (list->at == end - 1)
            return ERR_NOTFOUND;
        list->at = (uint32_t)min_u64(list->at + step, end - 1);
    }
}

/* Tells whether the event at this offset is below the position. An event outside the bracket needs
 * no read, because the log is sorted. */
static enum err compare(struct search *search, uint32_t part, uint32_t offset, bool *ret_is_below)
{
    const struct seek_point *below = &search->bracket->below, *above = &search->bracket->above;
    struct seek_point met = {0};
    if (below->position != 0 && part == below->part && offset <= below->offset) {
        met = *below;
    } else if (above->position != 0 && part == above->part && offset >= above->offset) {
        met = *above;
    } else {
        enum err err = read_window(search);
        if (err == ERR_OK)
            err = probe(search->scans, &search->fetcher, part, offset, &met);
        if (err != ERR_OK)
            return err;
        narrow(search, met);
    }
    *ret_is_below = met.position < search->position;
    return ERR_OK;
}

/* Reads the whole bracket once it is small. Only ERR_AGAIN is returned: the reads of single events
 * meet any other error again. */
static enum err read_window(struct search *search)
{
    const struct seek_point *below = &search->bracket->below, *above = &search->bracket->above;
    if (search->has_window || !is_in_one_part(search->bracket) ||
        above->offset - below->offset > WINDOW_BYTES_MAX)
        return ERR_OK;
    const struct event_address place = {search->scans->segments->list[below->part].number,
                                        below->offset};
    search->has_window = true;
    const enum err err =
        fetch_window(search->scans, &search->fetcher, place, above->offset - below->offset);
    return err == ERR_AGAIN ? err : ERR_OK;
}

static enum err probe(struct scans *scans, struct fetcher *fetcher, uint32_t part, uint32_t offset,
                      struct seek_point *ret_seek_point)
{
    const struct event_address place = {scans->segments->list[part].number, offset};
    struct event_view event;
    fetcher->count = 1;
    const enum err err = fetch_event(scans, fetcher, place, &event);
    if (err == ERR_OK) {
        scans_note_progress(scans);
        *ret_seek_point = seek_point_of(&event, part, offset);
    }
    return err;
}

enum err seek_probe(struct scans *scans, uint32_t part, uint32_t offset,
                    struct seek_point *ret_seek_point)
{
    struct fetcher fetcher = {0};
    const enum err err = probe(scans, &fetcher, part, offset, ret_seek_point);
    fetcher_release(&fetcher);
    return err;
}

/* --- the bucket's cache of seek points: an array that is sorted by position --- */

void seek_remember(struct scans *scans, struct seek_point point)
{
    struct seek_points *seek_points = &scans->seek_points;
    struct buf *list = &seek_points->list;
    ASSERT(point.position >= POSITION_FLOOR && point.part < scans->segments->count);
    if (BUF_COUNT(struct kept_seek_point, list) == SEEK_POINTS_MAX)
        drop_old_seek_point(seek_points);
    const size_t i = find_kept(scans, point.position);
    const size_t count = BUF_COUNT(struct kept_seek_point, list);
    if (i == count || BUF_ITEMS(struct kept_seek_point, list)[i].point.position != point.position) {
        (void)buf_extend(list, sizeof(struct kept_seek_point));
        struct kept_seek_point *at = BUF_ITEMS(struct kept_seek_point, list) + i;
        memmove(at + 1, at, (count - i) * sizeof *at);
    }
    BUF_ITEMS(struct kept_seek_point, list)
    [i] = (struct kept_seek_point){point, ++seek_points->clock};
}

/* Returns the index of the first seek point at or above the position. Empties the cache first if
 * parts have moved. */
static size_t find_kept(struct scans *scans, uint64_t position)
{
    struct seek_points *seek_points = &scans->seek_points;
    if (seek_points->moves != scans->segments->moves)
        seek_points->list.len = 0;
    seek_points->moves = scans->segments->moves;
    size_t low = 0, high = BUF_COUNT(struct kept_seek_point, &seek_points->list);
    while (low < high) {
        const size_t middle = low + (high - low) / 2;
        if (BUF_ITEMS(struct kept_seek_point, &seek_points->list)[middle].point.position < position)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* Evicts one seek point from the full cache, by the clock algorithm: the hand goes round, and takes
 * the next one that isn't among the newest half. So old seek points thin out evenly over the
 * log. */
static void drop_old_seek_point(struct seek_points *seek_points)
{
    struct kept_seek_point *kept = BUF_ITEMS(struct kept_seek_point, &seek_points->list);
    do
        seek_points->hand = (seek_points->hand + 1) % SEEK_POINTS_MAX;
    while (seek_points->clock - kept[seek_points->hand].kept_at < SEEK_POINTS_MAX / 2);
    struct kept_seek_point *at = kept + seek_points->hand;
    memmove(at, at + 1, (SEEK_POINTS_MAX - 1 - seek_points->hand) * sizeof *at);
    seek_points->list.len -= sizeof *at;
}

void seek_check_invariants(const struct scans *scans)
{
    const struct seek_points *seek_points = &scans->seek_points;
    const struct kept_seek_point *kept = BUF_ITEMS(struct kept_seek_point, &seek_points->list);
    const size_t count = BUF_COUNT(struct kept_seek_point, &seek_points->list);
    ASSERT(count <= SEEK_POINTS_MAX);
    if (count == 0 || seek_points->moves != scans->segments->moves)
        return;
    const struct seek_point *last = &kept[count - 1].point;
    ASSERT(last->part < scans->segments->count);
    ASSERT(last->position <= wal_commit_reached(scans->wal) || scans->segments->holed);
    for (size_t i = 1; i < count; i++) {
        const struct seek_point *a = &kept[i - 1].point, *b = &kept[i].point;
        ASSERT(a->position < b->position);
        ASSERT(a->part != b->part ? a->part < b->part : a->offset < b->offset);
    }
}
