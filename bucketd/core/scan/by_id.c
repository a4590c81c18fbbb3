/* The search for an id goes from the newest segment to the oldest:
 *
 * 1. Segments that no lookup table covers are asked through their summaries and indexes.
 * 2. A table (tables/tables.h) names the segments that may have the id's hash, and rules out all
 *    others that it covers.
 * 3. In such a segment, the table's offsets are tried if the segment wasn't rewritten since. Unless
 *    one of them leads to the event, the segment's own index decides.
 *
 * A wrong "not found" would store an event twice. So a table rules a segment out only by an intact
 * page or filter without the hash, and never by what an offset leads to.
 *
 * Tables are used only while corruption has split no segment (`holed`), so their segment numbers
 * are also indexes of parts. */
#include "bucketd/core/scan/by_id.h"

#include "bucketd/core/index/format.h"
#include "bucketd/core/log/event.h"

struct id_search {
    struct scans *scans;
    struct fetcher *fetcher;
    struct id_query query;
    uint32_t left; /* The parts from this index on don't have the id. */
    /* A page must come from the disk. The search continues, to request more missing pages for the
     * same round trip, but its result is void. */
    bool waits;
};

static enum err search_all(struct id_search *search, struct event_view *ret_event);
static enum err search_table(struct id_search *search, struct lookup_table *table,
                             struct event_view *ret_event);
static enum err try_offsets(struct id_search *search, const struct table_hit *hit,
                            struct event_view *ret_event);
static enum err search_segments(struct id_search *search, uint32_t from,
                                struct event_view *ret_event);
static enum err try_address(struct id_search *search, struct event_address place,
                            struct event_view *ret_event);

/* A rebuilt index may reveal a corrupt stretch. The parts then have other numbers, and no table is
 * used, so the search begins again. */
enum err by_id_find(struct scans *scans, struct fetcher *fetcher, struct id_query query,
                    struct event_view *ret_event)
{
    struct id_search search = {.scans = scans, .fetcher = fetcher, .query = query};
    const bool was_holed = scans->segments->holed;
    enum err err = search_all(&search, ret_event);
    if (err != ERR_OK && !search.waits && scans->segments->holed != was_holed)
        err = search_all(&search, ret_event);
    return search.waits ? ERR_AGAIN : err;
}

static enum err search_all(struct id_search *search, struct event_view *ret_event)
{
    const struct scans *scans = search->scans;
    enum err err = ERR_NOTFOUND;
    search->left = scans->segments->count;
    while (err == ERR_NOTFOUND && search->left > search->query.from &&
           !(search->waits && pager_is_full(scans->pager))) {
        struct lookup_table *table = tables_covering(scans->ids, search->left - 1);
        err = table != NULL
                  ? search_table(search, table, ret_event)
                  : search_segments(search, tables_end_before(scans->ids, search->left - 1),
                                    ret_event);
    }
    search->waits |= err == ERR_AGAIN;
    return err;
}

/* Searches the table's next hit, and lowers `left` past it. ERR_NOTFOUND: the search goes on. */
static enum err search_table(struct id_search *search, struct lookup_table *table,
                             struct event_view *ret_event)
{
    struct scans *scans = search->scans;
    const uint64_t hash = index_hash_event(index_file_seed(&scans->salt), search->query.event_id);
    struct table_hit hit;
    enum err err = tables_seek(scans->ids, table, hash, search->left - 1, true, &hit);
    /* The table was unreadable and is dropped, so the next iteration asks its segments. */
    if (err == ERR_CHANGED)
        return ERR_NOTFOUND;
    if (err != ERR_OK || hit.segment < search->query.from) {
        search->waits |= err == ERR_AGAIN;
        search->left = table_range_of(table).from;
        return ERR_NOTFOUND;
    }
    if (search->waits)
        return ERR_AGAIN;
    search->left = hit.segment + 1;
    err = try_offsets(search, &hit, ret_event);
    if (err == ERR_NOTFOUND)
        err = search_segments(search, hit.segment, ret_event);
    return err;
}

/* Step 3. An offset that can't be read also gives ERR_NOTFOUND: the segment's index then tells
 * whether that matters. */
static enum err try_offsets(struct id_search *search, const struct table_hit *hit,
                            struct event_view *ret_event)
{
    if (hit->count == 0)
        return ERR_NOTFOUND;
    /* A rewrite of the segment's file changes its edition. */
    uint64_t edition = 0;
    enum err err = segments_edition(search->scans->segments, hit->segment, &edition);
    if (err == ERR_AGAIN) {
        const struct event_address place = {.segment = hit->segment, .position = hit->offsets[0]};
        fetch_alone_ahead(search->scans, place, search->query.count);
        return err;
    }
    if (err != ERR_OK || (uint32_t)edition != hit->edition)
        return ERR_NOTFOUND;
    for (uint32_t i = 0; i < hit->count; i++) {
        const struct event_address place = {.segment = hit->segment, .position = hit->offsets[i]};
        err = try_address(search, place, ret_event);
        if (err == ERR_OK || err == ERR_AGAIN)
            return err;
    }
    return ERR_NOTFOUND;
}

/* Step 1. Searches the parts from..left - 1, and lowers `left`. Returns as search_table does. */
static enum err search_segments(struct id_search *search, uint32_t from,
                                struct event_view *ret_event)
{
    struct event_search parts = {.from = (uint32_t)max_u64(from, search->query.from),
                                 .left = search->left};
    struct event_address place;
    enum err err;
    search->left = from;
    while ((err = segments_find_event(search->scans->segments, search->query.event_id, &parts,
                                      &place.segment, &place.position)) == ERR_OK) {
        err = try_address(search, place, ret_event);
        if (err != ERR_NOTFOUND)
            return err;
    }
    search->waits |= err == ERR_AGAIN;
    return err == ERR_AGAIN ? ERR_NOTFOUND : err;
}

/* Returns ERR_NOTFOUND if another event is at this address. */
static enum err try_address(struct id_search *search, struct event_address place,
                            struct event_view *ret_event)
{
    const enum err err =
        fetch_alone(search->scans, search->fetcher, place, search->query.count, ret_event);
    return err == ERR_OK && !uuid_equal(&ret_event->event_id, search->query.event_id) ? ERR_NOTFOUND
                                                                                      : err;
}
