/* The search for a position, and the landmarks that shorten it (seek.h). */
#include "bucketd/core/scan/seek.h"

#include "bucketd/core/scan/share.h"

/* Half of them are sure to be the newest ones. A chunk leaves two, so a thousand readers can take
 * turns. */
#define LANDMARKS_MAX 4096u
/* A bracket of this size is read at once. Its bisection would take ten more reads. */
#define WINDOW_BYTES_MAX (12u << 10)

struct kept_landmark {
    struct landmark landmark;
    uint64_t kept_at; /* by the clock of the landmarks */
};

struct search {
    struct scans *scans;
    uint64_t position;
    struct bracket *bracket;
    struct fetcher fetcher;
    bool has_window; /* the fetcher has read all that lies within the bracket */
};

static void recall(struct search *search);
static void narrow(struct search *search, struct landmark landmark);
static bool is_exact(const struct search *search);
static enum err search_log(struct search *search);
static enum err search_guessed(struct search *search, uint32_t *ret_guess);
static enum err search_parts(struct search *search, uint32_t guess);
static uint32_t pick_part(uint32_t guess, uint32_t from, uint32_t below);
static enum err search_part(struct search *search, uint32_t part, bool wants_one);
static enum err find_readable(struct search *search, uint32_t part, struct share *share,
                              uint32_t end, bool *ret_is_below);
static enum err compare(struct search *search, uint32_t part, uint32_t offset, bool *ret_is_below);
static enum err read_window(struct search *search);
static enum err probe(struct scans *scans, struct fetcher *fetcher, uint32_t part, uint32_t offset,
                      struct landmark *ret_landmark);
static size_t find_kept(struct scans *scans, uint64_t position);
static void drop_old_landmark(struct landmarks *landmarks);

enum err seek_position(struct scans *scans, uint64_t position, struct bracket *bracket)
{
    struct search search = {.scans = scans, .position = position, .bracket = bracket};
    recall(&search);
    const enum err err = is_exact(&search) ? ERR_OK : search_log(&search);
    fetcher_release(&search.fetcher);
    return err;
}

static bool is_in_one_part(const struct bracket *bracket)
{
    return bracket->below.position != 0 && bracket->above.position != 0 &&
           bracket->below.part == bracket->above.part;
}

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

/* The checkpoints name the part. It usually has both sides, so no other index is opened. The first
 * part is left to search_parts, which needs one read for a position before all events. */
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

/* Begins with the closest of the landmarks that the bracket and the bucket have. */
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
    const struct kept_landmark *kept = BUF_ITEMS(struct kept_landmark, &scans->landmarks.list);
    if (i > 0)
        narrow(search, kept[i - 1].landmark);
    if (i < BUF_COUNT(struct kept_landmark, &scans->landmarks.list))
        narrow(search, kept[i].landmark);
}

static void narrow(struct search *search, struct landmark landmark)
{
    struct bracket *bracket = search->bracket;
    if (landmark.position == 0)
        return;
    if (landmark.position < search->position) {
        if (landmark.position >= bracket->below.position)
            bracket->below = landmark;
    } else if (bracket->above.position == 0 || landmark.position < bracket->above.position) {
        bracket->above = landmark;
    }
}

static bool is_exact(const struct search *search)
{
    return seek_is_right_below(search->bracket, search->position) ||
           seek_is_right_above(search->bracket, search->position);
}

/* Reads one event in each of a few parts, until no part with events lies within the bracket. */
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

/* The guess and a neighbour prove each other, unless a checkpoint is damaged. */
static uint32_t pick_part(uint32_t guess, uint32_t from, uint32_t below)
{
    if (guess + 1 < from || guess > below)
        return from + (below - from) / 2;
    return (uint32_t)min_u64(max_u64(guess, from), below - 1);
}

/* Bisects the list of each partition. Only events within the bracket are read, so the first list
 * takes most of the reads. wants_one: it ends with the first event that can be read, or with
 * ERR_NOTFOUND. */
static enum err search_part(struct search *search, uint32_t part, bool wants_one)
{
    struct scans *scans = search->scans;
    for (uint32_t slot = 0; slot < share_slot_count(scans) && !is_exact(search); slot++) {
        struct share share = {0};
        enum err err = share_find(scans, part, slot, 0, &share);
        for (uint32_t low = 0, high = share.events.count; err == ERR_OK && low < high;) {
            const uint32_t middle = wants_one ? low : low + (high - low) / 2;
            bool is_below = false;
            share.at = middle;
            err = find_readable(search, part, &share, high, &is_below);
            if (err == ERR_OK && (wants_one || is_exact(search)))
                return ERR_OK;
            if (is_below)
                low = share.at + 1;
            else
                high = err == ERR_OK ? share.at : middle;
            err = err == ERR_NOTFOUND ? ERR_OK : err;
        }
        if (err == ERR_AGAIN)
            return err;
        if (err != ERR_OK && share_rebuilds(scans, part, err))
            return ERR_CHANGED;
        if (err != ERR_OK) /* the reader meets it again if it needs this part */
            break;
        scans_count_lookup(scans);
    }
    return wants_one ? ERR_NOTFOUND : ERR_OK;
}

/* Compares the share's event with the position. Where it is damaged, `at` moves on in growing
 * steps, up to the last one before `end`. ERR_NOTFOUND: none of these can be read. */
static enum err find_readable(struct search *search, uint32_t part, struct share *share,
                              uint32_t end, bool *ret_is_below)
{
    for (uint64_t step = 1;; step *= 2) {
        uint32_t offset;
        enum err err = share_offset(share, share->at, &offset);
        if (err != ERR_OK)
            return err;
        scans_count_lookup(search->scans);
        err = compare(search, part, offset, ret_is_below);
        if (err == ERR_OK || err == ERR_AGAIN)
            return err;
        if (share->at == end - 1)
            return ERR_NOTFOUND;
        share->at = (uint32_t)min_u64(share->at + step, end - 1);
    }
}

static enum err compare(struct search *search, uint32_t part, uint32_t offset, bool *ret_is_below)
{
    const struct landmark *below = &search->bracket->below, *above = &search->bracket->above;
    struct landmark met = {0};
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

/* Reads the whole bracket once it is small. ERR_AGAIN; the probes meet any other error again. */
static enum err read_window(struct search *search)
{
    const struct landmark *below = &search->bracket->below, *above = &search->bracket->above;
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
                      struct landmark *ret_landmark)
{
    const struct event_address place = {scans->segments->list[part].number, offset};
    struct event_view event;
    fetcher->count = 1;
    const enum err err = fetch_event(scans, fetcher, place, &event);
    if (err == ERR_OK) {
        scans_note_progress(scans);
        *ret_landmark = landmark_of(&event, part, offset);
    }
    return err;
}

enum err seek_probe(struct scans *scans, uint32_t part, uint32_t offset,
                    struct landmark *ret_landmark)
{
    struct fetcher fetcher = {0};
    const enum err err = probe(scans, &fetcher, part, offset, ret_landmark);
    fetcher_release(&fetcher);
    return err;
}

/* --- the bucket's landmarks --- */

void seek_remember(struct scans *scans, struct landmark landmark)
{
    struct landmarks *landmarks = &scans->landmarks;
    struct buf *list = &landmarks->list;
    if (BUF_COUNT(struct kept_landmark, list) == LANDMARKS_MAX)
        drop_old_landmark(landmarks);
    const size_t i = find_kept(scans, landmark.position);
    const size_t count = BUF_COUNT(struct kept_landmark, list);
    if (i == count ||
        BUF_ITEMS(struct kept_landmark, list)[i].landmark.position != landmark.position) {
        (void)buf_extend(list, sizeof(struct kept_landmark));
        struct kept_landmark *at = BUF_ITEMS(struct kept_landmark, list) + i;
        memmove(at + 1, at, (count - i) * sizeof *at);
    }
    BUF_ITEMS(struct kept_landmark, list)[i] = (struct kept_landmark){landmark, ++landmarks->clock};
}

/* The first one at or above the position. All are dropped first if parts have moved. */
static size_t find_kept(struct scans *scans, uint64_t position)
{
    struct landmarks *landmarks = &scans->landmarks;
    if (landmarks->moves != scans->segments->moves)
        landmarks->list.len = 0;
    landmarks->moves = scans->segments->moves;
    size_t low = 0, high = BUF_COUNT(struct kept_landmark, &landmarks->list);
    while (low < high) {
        const size_t middle = low + (high - low) / 2;
        if (BUF_ITEMS(struct kept_landmark, &landmarks->list)[middle].landmark.position < position)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* The hand goes round, so the old ones thin out evenly over the log. */
static void drop_old_landmark(struct landmarks *landmarks)
{
    struct kept_landmark *kept = BUF_ITEMS(struct kept_landmark, &landmarks->list);
    do
        landmarks->hand = (landmarks->hand + 1) % LANDMARKS_MAX;
    while (landmarks->clock - kept[landmarks->hand].kept_at < LANDMARKS_MAX / 2);
    struct kept_landmark *at = kept + landmarks->hand;
    memmove(at, at + 1, (LANDMARKS_MAX - 1 - landmarks->hand) * sizeof *at);
    landmarks->list.len -= sizeof *at;
}
