/* Computes terms, and looks them up in a segment's index, which is in memory (term_table.h) or in
 * the file tag.tidx. Both forms give a term's positions by number, so one galloping search,
 * index_seek_term, serves both. */
#include "bucketd/core/index/terms.h"

#include "bucketd/core/index/file.h"
#include "bucketd/core/index/term_table.h"
#include "common/assert.h"
#include "common/event_tags.h"
#include "common/name_hash.h"
#include "common/stream_name.h"

/* A cluster whose id begins with these bytes has narrow terms (term_space_narrow). */
#define NARROW_MARK "8bitterm"
#define NARROW_MASK (0xffULL << 56)
/* A walk outside the index cache keeps the pages of so many terms in memory. */
#define WALK_TERMS_MAX 16384U
/* Keeps names apart from tags with the same text. */
#define NAME_SEED_STEP 0x9e3779b97f4a7c15U

static enum err position_at(struct index *index, const struct term_list *list, uint32_t i,
                            uint32_t *ret_position);

struct term_space term_space_of(const struct format_salt *salt)
{
    const bool narrow = memcmp(salt->cluster_id.bytes, NARROW_MARK, sizeof NARROW_MARK - 1) == 0;
    return (struct term_space){index_file_seed(salt), narrow ? NARROW_MASK : UINT64_MAX};
}

void term_space_narrow(struct uuid *cluster_id)
{
    memcpy(cluster_id->bytes, NARROW_MARK, sizeof NARROW_MARK - 1);
}

uint64_t term_of_tag(const struct term_space *space, const struct uuid *partition_key,
                     struct span tag)
{
    uint64_t seed = space->seed;
    if (partition_key != NULL)
        seed = name_hash_id(seed, partition_key);
    return name_hash(seed, tag) & space->mask;
}

uint64_t term_of_name(const struct term_space *space, struct span name)
{
    return name_hash(space->seed + NAME_SEED_STEP, name) & space->mask;
}

struct event_terms event_terms_begin(const struct term_space *space,
                                     const struct index_event *event)
{
    if (event->event_tags.len == 0)
        return (struct event_terms){.named = true};
    return (struct event_terms){
        .space = space,
        .partition_key = stream_name_key(&event->partition_key, event->stream),
        .name = event->name,
        .rest = event->event_tags,
    };
}

bool event_terms_next(struct event_terms *terms, uint64_t *ret_term)
{
    if (!terms->named) {
        *ret_term = term_of_name(terms->space, terms->name);
        terms->named = true;
    } else if (terms->tag.len > 0) {
        *ret_term = term_of_tag(terms->space, &terms->partition_key, terms->tag);
        terms->tag.len = 0;
    } else if (event_tags_next(&terms->rest, &terms->tag)) {
        *ret_term = term_of_tag(terms->space, NULL, terms->tag);
    } else {
        return false;
    }
    return true;
}

void index_add_term(struct index *index, uint64_t term, uint32_t position)
{
    ASSERT(index->memory != NULL);
    term_table_add(index->terms, term, position);
}

uint32_t index_term_count(const struct index *index)
{
    return index->memory != NULL ? term_table_count(index->terms)
                                 : index->files->file[INDEX_EVENTS]->header.terms;
}

static struct term_list list_of(uint32_t count, uint32_t list)
{
    return (struct term_list){.count = count, .list = list, .at = UINT32_MAX};
}

enum err index_find_term(struct index *index, uint64_t term, struct term_list *ret_list)
{
    if (index->memory != NULL) {
        uint32_t number;
        if (!term_table_find(index->terms, term, &number))
            return ERR_NOTFOUND;
        *ret_list = list_of(term_table_at(index->terms, number).count, number);
        return ERR_OK;
    }
    enum err err = index_files_need(index->files, INDEX_EVENTS);
    if (err == ERR_OK)
        err = index_term_count(index) > 0 ? index_files_need(index->files, INDEX_TERMS)
                                          : ERR_NOTFOUND;
    struct index_file *file = index->files->file[INDEX_TERMS];
    struct tidx_entry entry;
    if (err == ERR_OK)
        err = index_file_outcome(file, index_file_find_term(file, term, &entry));
    if (err == ERR_OK)
        *ret_list = list_of(entry.count, entry.list);
    return err;
}

enum err index_term_at(struct index *index, uint32_t number, uint64_t *ret_term,
                       struct term_list *ret_list)
{
    ASSERT(index->files != NULL);
    enum err err = index_files_need(index->files, INDEX_TERMS);
    struct index_file *file = index->files->file[INDEX_TERMS];
    struct tidx_entry entry;
    if (err == ERR_OK && file->memory != NULL && number % WALK_TERMS_MAX == WALK_TERMS_MAX - 1)
        index_file_forget(file);
    if (err == ERR_OK)
        err = index_file_outcome(file, index_file_term(file, number, &entry));
    if (err == ERR_OK) {
        *ret_term = entry.term;
        *ret_list = list_of(entry.count, entry.list);
    }
    return err;
}

/* The steps double until one passes `bound`. The range [low, high) is then halved instead. */
enum err index_seek_term(struct index *index, struct term_list *list, uint32_t from, bool backward,
                         uint32_t *ret_position)
{
    const uint64_t bound = (uint64_t)from + backward;
    int64_t low = 0, high = list->count, step = 1;
    int64_t i = list->at != UINT32_MAX ? list->at : backward ? high - 1 : 0;
    uint32_t below = 0, above = 0; /* the positions before `low` and at `high` */
    while (low < high) {
        uint32_t position;
        if (i < low || i >= high)
            i = low + (high - low) / 2;
        const enum err err = position_at(index, list, (uint32_t)i, &position);
        if (err != ERR_OK)
            return err;
        list->steps++;
        if (position < bound) {
            below = position;
            low = i + 1;
            i += step;
        } else {
            above = position;
            high = i;
            i -= step;
        }
        step *= step < list->count ? 2 : 1;
    }
    if (backward ? low == 0 : low == list->count)
        return ERR_NOTFOUND;
    list->at = (uint32_t)(low - backward);
    *ret_position = backward ? below : above;
    return ERR_OK;
}

bool index_term_has(struct index *index, uint64_t term, uint32_t position)
{
    struct term_list list;
    uint32_t found;
    return index_find_term(index, term, &list) == ERR_OK &&
           index_seek_term(index, &list, position, false, &found) == ERR_OK && found == position;
}

static enum err position_at(struct index *index, const struct term_list *list, uint32_t i,
                            uint32_t *ret_position)
{
    if (index->memory != NULL) {
        const struct term_view view = term_table_at(index->terms, list->list);
        ASSERT(i < view.count);
        *ret_position = view.positions[i];
        return ERR_OK;
    }
    const enum err err = index_files_need(index->files, INDEX_TERMS);
    if (err != ERR_OK)
        return err;
    struct index_file *file = index->files->file[INDEX_TERMS];
    return index_file_outcome(file,
                              index_file_position(file, list->list, list->count, i, ret_position));
}
