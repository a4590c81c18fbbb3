/* The table of all segments and their indexes. An index that is missing or damaged is built again
 * from the data. */
#include "bucketd/core/index/catalog.h"

#include <stdlib.h>

#include "bucketd/core/index/term_table.h"
#include "common/assert.h"

/* Of a segment that can't be read. */
#define SCAN_TRIES 3u
/* While reads wait for the disk, indexes may hold so much beyond their bound. Otherwise a small
 * cache would lose the first pages of a lookup before its last one arrives. */
#define WAITING_BYTES_MAX (1u << 20)
/* In a full cache, the headers of open files may take one part in so many. */
#define PINNED_PART 2u

static void mark_holes(struct segments *segments, const struct wal_recovery *recovery);
static struct index *new_index(const struct segments *segments);
static struct segment *add_segment(struct segments *segments, uint64_t number, struct index *index);
static bool take_dead(struct buf *recovered, uint64_t from_idx, struct recovered_entry *ret_dead);
static enum err build_index(struct segments *segments, uint32_t i, bool despite_io);
static bool has_files(struct segments *segments, struct segment *segment,
                      const struct segment_inventory *found);
static void on_foreign(const struct segments *segments, uint64_t number);
static bool pick_to_close(struct segments *segments, const struct segment *keep);

void segments_init(struct segments *segments, const struct segments_config *config)
{
    const struct wal_config *settings = wal_settings(config->wal);
    *segments = (struct segments){
        .config = *config,
        .salt = {.cluster_id = settings->cluster_id, .bucket = settings->bucket},
        .cache.bytes_max = config->index_bytes_max,
    };
    segments->term_space = term_space_of(&segments->salt);
}

void segments_release(struct segments *segments)
{
    for (uint32_t i = 0; i < segments->count; i++) {
        if (segments->list[i].index != NULL)
            index_free(segments->list[i].index);
    }
    summaries_release(segments);
    index_cache_release(&segments->cache);
    buf_release(&segments->wanted);
    free(segments->list);
    free(segments->starts);
    buf_release(&segments->recovered);
    *segments = (struct segments){0};
}

uint64_t segments_term_growth(struct segments *segments)
{
    const uint32_t terms = index_term_count(segments_open_index(segments));
    if (terms != segments->terms_seen) {
        segments->terms_added = terms > segments->terms_seen ? terms - segments->terms_seen : 0;
        segments->terms_seen = terms;
    }
    return (uint64_t)segments->terms_added * TERM_BYTES;
}

void segments_on_entry(struct segments *segments, const struct wal_entry *entry)
{
    bool gap = segments->recovered_idx != 0 && entry->head->idx != segments->recovered_idx + 1;
    if (segments->count == 0)
        segments->first_offset = entry->offset;
    segments->last_offset = entry->offset;
    if (segments->count == 0 || gap) {
        if (segments->count > 0)
            segments->list[segments->count - 1].kept = true;
        add_segment(segments, entry->segment, new_index(segments))->hole_before = gap;
        segments->holed |= gap;
    }
    segments->recovered_idx = entry->head->idx;
    /* On a single node too: its log may be restored from a replica's, with cuts in it. */
    struct recovered_entry recovered = {
        .idx = entry->head->idx, .part = segments->count - 1, .events = entry->head->count};
    buf_append(&segments->recovered, &recovered, sizeof recovered);
    if (entry->head->kind == ENTRY_TX)
        index_add_entry(segments_open_index(segments), entry);
    segments->terms_seen = index_term_count(segments_open_index(segments));
}

void segments_on_cut(struct segments *segments, uint64_t from_idx)
{
    struct recovered_entry dead;
    while (take_dead(&segments->recovered, from_idx, &dead)) {
        for (uint32_t i = 0; i < dead.events; i++)
            index_pop(segments->list[dead.part].index);
    }
    for (uint32_t i = 0; i < segments->count; i++)
        index_end_cut(segments->list[i].index);
    segments->recovered_idx = from_idx - 1;
}

/* The newest of the entries from this idx on; false: there is none (any more). */
static bool take_dead(struct buf *recovered, uint64_t from_idx, struct recovered_entry *ret_dead)
{
    if (recovered->len == 0)
        return false;
    size_t at = recovered->len - sizeof *ret_dead;
    memcpy(ret_dead, recovered->ptr + at, sizeof *ret_dead);
    if (ret_dead->idx < from_idx)
        return false;
    recovered->len = at;
    return true;
}

enum err segments_open(struct segments *segments, const struct wal_recovery *recovery)
{
    buf_release(&segments->recovered);
    if (recovery->damaged)
        mark_holes(segments, recovery);
    uint32_t newest_parts = segments->count;
    uint64_t older = recovery->segment;
    ASSERT(older < UINT32_MAX - newest_parts);
    if (newest_parts == 0) {
        add_segment(segments, recovery->segment, new_index(segments));
        newest_parts = 1;
    }
    /* The newest one's parts came first; the older ones go in front of them. */
    for (uint32_t i = 0; i < older; i++)
        add_segment(segments, 0, NULL);
    memmove(segments->list + older, segments->list, newest_parts * sizeof *segments->list);
    for (uint32_t i = 0; i < older; i++)
        segments->list[i] = (struct segment){.number = i};
    segments->unchecked = (uint32_t)recovery->unchecked;
    for (uint32_t i = segments->unchecked; i < older; i++) {
        const struct format_salt salt = segments_salt(segments, segments->list[i].number);
        const struct segment_inventory found = segment_inventory_take(
            segments->config.env->disk, &salt, wal_settings(segments->config.wal)->node);
        if (has_files(segments, &segments->list[i], &found))
            continue;
        log_info(segments->config.env->log, "index.rebuild", "segment=%lu remaining=%lu",
                 segments->list[i].number, older - i);
        uint32_t count = segments->count;
        enum err err = build_index(segments, i, true);
        if (err != ERR_OK)
            return err;
        older += segments->count - count;
        i += segments->count - count;
        /* After a crash the newest sealed segment has no index files: a job writes them while the
         * bucket works. Where more are missing, each is written at once: together they might not
         * fit in memory. */
        if (i + 1 < older && !segments->list[i].kept)
            seal_at_once(segments, &segments->list[i]);
    }
    if (older > 0)
        segments->list[older - 1].ends_at =
            max_u64(wal_checkpoint_reached(segments->config.wal), POSITION_OLD_END);
    segments_seal(segments, recovery->segment);
    summaries_open(segments);
    return ERR_OK;
}

/* A lookup may have rebuilt the index since the inventory was taken. */
void segments_adopt(struct segments *segments, uint64_t number,
                    const struct segment_inventory *found)
{
    uint32_t i;
    const bool is_listed = segments_find_part(segments, number, &i);
    ASSERT(is_listed);
    struct segment *segment = &segments->list[i];
    if ((segment->index != NULL && !index_in_files(segment->index)) ||
        has_files(segments, segment, found))
        return;
    log_info(segments->config.env->log, "index.rebuild", "segment=%lu remaining=%u", number,
             segments->unchecked);
    index_free(segment->index);
    segment->index = NULL;
    /* A failed read may be a passing fault. The next lookup there tries again. */
    if (build_index(segments, i, false) != ERR_OK)
        segments->config.on_damage(segments->config.ctx, number);
    else if (!segments->list[i].kept)
        seal_at_once(segments, &segments->list[i]);
}

/* Entries before the first or behind the last of those that recovery could deliver. */
static void mark_holes(struct segments *segments, const struct wal_recovery *recovery)
{
    uint64_t offset = recovery->damage_offset;
    if (segments->count > 0 && offset >= recovery->data_start && offset < segments->first_offset)
        segments->list[0].hole_before = segments->holed = true;
    if (segments->count > 0 && recovery->damage_last < segments->last_offset)
        return;
    if (segments->count > 0)
        segments->list[segments->count - 1].kept = true;
    add_segment(segments, recovery->segment, new_index(segments))->hole_before = true;
    segments->holed = true;
}

void segments_roll(struct segments *segments, uint64_t number)
{
    segments->list[segments->count - 1].ends_at =
        max_u64(wal_reached(segments->config.wal), POSITION_OLD_END);
    add_segment(segments, number, new_index(segments));
}

void segments_seal(struct segments *segments, uint64_t number)
{
    /* All but the newest few have been sealed long ago. */
    for (uint32_t i = segments->count - 1; i-- > 0;) {
        struct segment *segment = &segments->list[i];
        if (segment->index == NULL || index_in_files(segment->index))
            break;
        if (segment->number < number && segment_awaits_seal(segment))
            seal_start(segments, segment);
    }
}

enum err segments_index(struct segments *segments, uint32_t i, struct index **ret_index)
{
    struct segment *segment = &segments->list[i];
    segment->is_used = true;
    if (segment->index == NULL)
        segment->index = seal_attach_files(segments, segment);
    if (segments_are_full(segments))
        segments_trim(segments, segment);
    *ret_index = segment->index;
    return ERR_OK;
}

void segments_trim(struct segments *segments, const struct segment *keep)
{
    const struct pager *pager = segments->config.pager;
    const uint64_t more = pager->attempt != NULL || pager_busy(pager) ? WAITING_BYTES_MAX : 0;
    struct index_cache *cache = &segments->cache;
    const uint64_t most = cache->bytes_max + more;
    while (cache->bytes > most && cache->pinned_bytes > most / PINNED_PART &&
           pick_to_close(segments, keep))
        continue;
    index_cache_evict(cache, most);
}

enum err segments_rebuild(struct segments *segments, uint32_t i, uint32_t *ret_i)
{
    struct segment *segment = &segments->list[i];
    uint32_t count = segments->count;
    const struct format_salt salt = segments_salt(segments, segment->number);
    seal_waiting(segments);
    if (index_find_origin(segments->config.env->disk, &salt) == ORIGIN_FOREIGN)
        on_foreign(segments, segment->number);
    log_warn(segments->config.env->log, "index.rebuild",
             "segment=%lu reason=\"missing or damaged\"", segment->number);
    if (segment->index != NULL) {
        ASSERT(index_in_files(segment->index));
        index_free(segment->index);
        segment->index = NULL;
    }
    enum err err = build_index(segments, i, false);
    if (err == ERR_OK) {
        *ret_i = i + (segments->count - count);
        segment = &segments->list[*ret_i];
        if (!segment->kept)
            seal_soon(segments, segment);
    }
    return err;
}

void segments_replace(struct segments *segments, uint64_t number, struct index *index)
{
    uint32_t first = 0;
    while (segments->list[first].number != number)
        ASSERT(++first < segments->count);
    uint32_t behind = first;
    for (; behind < segments->count && segments->list[behind].number == number; behind++) {
        struct segment *part = &segments->list[behind];
        ASSERT(!part->sealing);
        if (part->index != NULL)
            index_free(part->index);
    }
    segments_forget_files(segments, number);
    segments->moves++;
    segments->may_have_trims = true;
    ASSERT(behind < segments->count); /* the open one isn't replaced */
    segments->list[first] = (struct segment){
        .number = number,
        .index = index,
        .hole_before = first > 0 && segments->list[first - 1].damaged,
    };
    memmove(segments->list + first + 1, segments->list + behind,
            (segments->count - behind) * sizeof *segments->list);
    segments->count -= behind - first - 1;
    /* Nothing is missing between this one and the next, unless that may have lost its beginning. */
    if (!segments->list[first + 1].damaged)
        segments->list[first + 1].hole_before = false;
    segments->holed = false;
    for (uint32_t i = 0; i < segments->count; i++)
        segments->holed |= segments->list[i].hole_before;
    free(segments->starts); /* what was read of the old file may be wrong */
    segments->starts = NULL;
    if (index == NULL) {
        const enum err err = build_index(segments, first, true);
        ASSERT(err == ERR_OK); /* what can't be read is a hole */
    }
    if (!segments->list[first].kept)
        seal_start(segments, &segments->list[first]);
}

struct index *segments_open_index(struct segments *segments)
{
    ASSERT(segments->count > 0);
    return segments->list[segments->count - 1].index;
}

static struct index *new_index(const struct segments *segments)
{
    return index_new(segments->config.hash_seed, &segments->salt);
}

static struct segment *add_segment(struct segments *segments, uint64_t number, struct index *index)
{
    if (segments->count == segments->cap) {
        segments->cap = segments->cap == 0 ? 16 : segments->cap * 2;
        segments->list = realloc(segments->list, segments->cap * sizeof *segments->list);
        ASSERT(segments->list != NULL);
    }
    struct segment *segment = &segments->list[segments->count++];
    *segment = (struct segment){.number = number, .index = index};
    return segment;
}

void index_add_entry(struct index *index, const struct wal_entry *entry)
{
    struct event_view event;
    uint64_t at = 0;
    uint32_t position;
    while (wal_entry_event(entry, &at, NULL, &event, &position) == ERR_OK) {
        index_add(index, &(struct index_event){.event_id = event.event_id,
                                               .partition = event.partition,
                                               .sequence = event.sequence,
                                               .version = event.version,
                                               .partition_key = event.partition_key,
                                               .stream = event.stream,
                                               .name = event.name,
                                               .event_tags = event.tags,
                                               .position = position});
        struct deletion deletion = {.stream = event.stream, .first = event.first};
        if (event.first > 0)
            index_trim(index, event.partition, &deletion);
        while (deletion_next(&event.deletes, &deletion)) {
            if (deletion.first > deletion.first_before)
                index_trim(index, event.partition, &deletion);
        }
    }
}

/* Builds the index of a sealed segment in memory. Rot in it splits it into parts, which stay in
 * memory. */
struct rebuild {
    struct segments *segments;
    uint64_t last_idx;
    struct index **parts;
    uint32_t count;
    struct buf recovered; /* struct recovered_entry: what a cut may take back */
};

static bool keeps_index(const struct segments *segments, uint64_t number);
static bool is_stray(const struct segments *segments, uint64_t number);
static void rebuild_drop(struct rebuild *rebuild);
static void rebuild_entry(void *ctx, const struct wal_entry *entry);
static void rebuild_cut(void *ctx, uint64_t from_idx);

/* A read that fails may succeed the next time. No entry of a stray segment is believed. */
static enum err scan_for_index(struct rebuild *rebuild, uint64_t number,
                               struct wal_scan_result *ret_result)
{
    struct segments *segments = rebuild->segments;
    struct format_salt salt = segments_salt(segments, number);
    struct wal_scan scan = {.ctx = rebuild, .on_entry = rebuild_entry, .on_cut = rebuild_cut};
    enum err err = is_stray(segments, number) ? ERR_CORRUPT : ERR_IO;
    for (unsigned tries = 0; err == ERR_IO && tries < SCAN_TRIES; tries++) {
        rebuild_drop(rebuild);
        err = wal_scan_segment(segments->config.env->disk, number, &salt, &scan, ret_result);
    }
    buf_release(&rebuild->recovered);
    return err;
}

/* despite_io: what can't be read is a hole too. A start does with what there is; later the segment
 * stays without an index until it can be read. */
static enum err build_index(struct segments *segments, uint32_t i, bool despite_io)
{
    uint64_t number = segments->list[i].number;
    bool hole_before = segments->list[i].hole_before; /* known from the segment before */
    struct rebuild rebuild = {.segments = segments};
    struct wal_scan_result result;
    enum err err = scan_for_index(&rebuild, number, &result);
    if (err != ERR_OK || result.problems > 0)
        log_error(segments->config.env->log, "segment.damaged", "segment=%lu problems=%lu error=%s",
                  number, err == ERR_OK ? result.problems : 1, err_name(err));
    if (err == ERR_IO && !despite_io) {
        rebuild_drop(&rebuild);
        return err;
    }
    if (rebuild.count == 0) {
        rebuild.parts = realloc(rebuild.parts, sizeof *rebuild.parts);
        ASSERT(rebuild.parts != NULL);
        rebuild.parts[rebuild.count++] = new_index(segments);
    }
    /* The scan lets a missing footer pass if the next segment is missing, too. */
    bool whole = err == ERR_OK && result.problems == 0 && result.sealed && rebuild.count == 1;
    if (!whole)
        segments->config.on_damage(segments->config.ctx, number);
    if (!whole && !despite_io && keeps_index(segments, number)) {
        rebuild_drop(&rebuild);
        return ERR_CORRUPT;
    }
    for (uint32_t part = 1; part < rebuild.count; part++)
        add_segment(segments, 0, NULL);
    memmove(segments->list + i + rebuild.count, segments->list + i + 1,
            (segments->count - i - rebuild.count) * sizeof *segments->list);
    for (uint32_t part = 0; part < rebuild.count; part++)
        segments->list[i + part] = (struct segment){.number = number,
                                                    .index = rebuild.parts[part],
                                                    .kept = !whole,
                                                    .damaged = !whole,
                                                    .hole_before = !whole};
    segments->list[i].hole_before |= hole_before;
    /* Nobody knows whether the damage reaches to the segment's end. */
    if (!whole && i + rebuild.count < segments->count)
        segments->list[i + rebuild.count].hole_before = true;
    segments->holed |= !whole;
    segments->moves++;
    free(rebuild.parts);
    return ERR_OK;
}

/* A caller may have taken corrupt data for a corrupt index. On a single node, intact index files
 * then know more than the data does, and a hole in their place would stop every new stream. */
static bool keeps_index(const struct segments *segments, uint64_t number)
{
    char dir[32];
    const struct format_salt salt = segments_salt(segments, number);
    struct index *index = NULL;
    const bool is_kept =
        !wal_config_replicated(wal_settings(segments->config.wal)) && !is_stray(segments, number) &&
        index_open(segments->config.env->disk, wal_segment_dir(number, dir), &salt, &index) ==
            ERR_OK &&
        index_check_all(index) == ERR_OK;
    index_free(index);
    return is_kept;
}

static bool is_stray(const struct segments *segments, uint64_t number)
{
    const struct format_salt salt = segments_salt(segments, number);
    return segment_is_stray(segments->config.env->disk, &salt,
                            wal_settings(segments->config.wal)->node);
}

static void rebuild_drop(struct rebuild *rebuild)
{
    for (uint32_t part = 0; part < rebuild->count; part++)
        index_free(rebuild->parts[part]);
    free(rebuild->parts);
    buf_release(&rebuild->recovered);
    *rebuild = (struct rebuild){.segments = rebuild->segments};
}

static void rebuild_entry(void *ctx, const struct wal_entry *entry)
{
    struct rebuild *rebuild = ctx;
    if (rebuild->count == 0 || entry->head->idx != rebuild->last_idx + 1) {
        rebuild->parts = realloc(rebuild->parts, (rebuild->count + 1) * sizeof *rebuild->parts);
        ASSERT(rebuild->parts != NULL);
        rebuild->parts[rebuild->count++] = new_index(rebuild->segments);
    }
    rebuild->last_idx = entry->head->idx;
    struct recovered_entry recovered = {
        .idx = entry->head->idx, .part = rebuild->count - 1, .events = entry->head->count};
    buf_append(&rebuild->recovered, &recovered, sizeof recovered);
    if (entry->head->kind == ENTRY_TX)
        index_add_entry(rebuild->parts[rebuild->count - 1], entry);
}

static void rebuild_cut(void *ctx, uint64_t from_idx)
{
    struct rebuild *rebuild = ctx;
    struct recovered_entry dead;
    while (take_dead(&rebuild->recovered, from_idx, &dead)) {
        for (uint32_t i = 0; i < dead.events; i++)
            index_pop(rebuild->parts[dead.part]);
    }
    for (uint32_t part = 0; part < rebuild->count; part++)
        index_end_cut(rebuild->parts[part]);
    rebuild->last_idx = from_idx - 1;
}

/* Whether its data and its index are there; notes what their heads say. If the index is damaged,
 * that is noticed when it is used: it counts no streams before.
 *
 * A single node keeps the index of missing data, which still tells exactly which ids and streams
 * the loss concerns. A replica gets both anew from the others. */
static bool has_files(struct segments *segments, struct segment *segment,
                      const struct segment_inventory *found)
{
    segments->may_have_trims |= found->is_stray || found->origin == ORIGIN_FOREIGN ||
                                !found->has_counts || found->counts.has_trims;
    if (found->is_stray)
        return false;
    if (found->has_edition) {
        segment->edition = found->edition;
        segment->has_edition = true;
    }
    if (found->has_counts) {
        segment->begun = found->counts.begun;
        segment->untagged = found->counts.terms == 0;
    }
    segment->has_own_index = found->origin == ORIGIN_OWN;
    if (found->origin == ORIGIN_FOREIGN) {
        on_foreign(segments, segment->number);
        return false;
    }
    if (found->data_err == ERR_NOTFOUND && found->has_counts &&
        !wal_config_replicated(wal_settings(segments->config.wal))) {
        log_error(segments->config.env->log, "segment.damaged", "segment=%lu problems=1 error=%s",
                  segment->number, err_name(found->data_err));
        segments->lacks_data = true;
        return true;
    }
    return found->data_err == ERR_OK && found->has_index && !found->lacks_terms;
}

/* The data may be the older of the two, as when it was put back from a backup, and have erased
 * content again. Without the file that says what is erased, a start looks at all deletions. */
static void on_foreign(const struct segments *segments, uint64_t number)
{
    struct env *env = segments->config.env;
    log_warn(env->log, "index.foreign",
             "segment=%lu why=\"it was made from another data.evts\" effect=\"built anew\"",
             number);
    if (env->disk->ops->unlink(env->disk, "segments/" ERASED_FILE) != ERR_OK)
        return;
    const enum err err = env->disk->ops->sync_dir(env->disk, "segments");
    if (err != ERR_OK || segments->is_serving)
        env->ops->fatal(env, err, "a segment's file was replaced: all deletions are read");
}

/* Picks an index in files at random, as the cache picks a page, and frees it unless it was used
 * since it was last picked. False: there is none. */
static bool pick_to_close(struct segments *segments, const struct segment *keep)
{
    uint32_t i = index_cache_pick(&segments->cache, segments->count);
    for (uint32_t passed = 0; passed < segments->count; passed++, i = (i + 1) % segments->count) {
        struct segment *segment = &segments->list[i];
        if (segment == keep || segment->index == NULL || !index_in_files(segment->index))
            continue;
        if (!segment->is_used) {
            index_free(segment->index);
            segment->index = NULL;
        }
        segment->is_used = false;
        return true;
    }
    return false;
}
