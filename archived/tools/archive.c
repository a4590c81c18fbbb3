/* The command line's tasks on an archive share these steps:
 *
 * 1. archive_choose picks the generation.
 * 2. archive_list lists each bucket's objects. Their names alone show gaps, and the latest cut that
 *    all buckets have.
 * 3. archive_identify checks the keys, and reads the store's id and counts from one object's
 *    header.
 * 4. archive_fetch downloads and authenticates an object, and archive_next reads its entries. */
#include "archived/tools/archive.h"

#include <inttypes.h>
#include <xxhash.h>

#include "common/cli/time_text.h"
#include "common/data_format.h"

/* A listing with a gap is repeated, because one in pages may miss both a merged object and those
 * that it replaces. */
#define LISTINGS_MAX 3U
/* The storage may refuse single objects, but after this many refusals it is taken to refuse all. */
#define REFUSALS_MAX  4U
#define DOWNLOADS_MAX 5U

static bool choose_among_splits(struct archive *archive, const uint64_t *all, size_t count,
                                uint64_t *ret_chosen);
static enum err read_any_head(struct archive *archive, struct archive_text *ret_problem);
static bool check_keys(const struct archive *archive);
static const char *check_head(const struct archive *archive, const struct object_head *head);
static void set_bucket_count(struct archive *archive, uint32_t count);

bool archive_choose(struct archive *archive)
{
    const char *url = archive->access->config->archive.url;
    const uint64_t wanted = archive->task->generation;
    struct buf found = {0};
    const bool is_read =
        storage_read_generations(archive->storage, &found) == ERR_OK || archive_fail(archive);
    const uint64_t *all = BUF_ITEMS(uint64_t, &found);
    const size_t count = BUF_COUNT(uint64_t, &found);
    uint64_t chosen = GENERATION_NONE;
    for (size_t i = 0; i < count; i++) {
        if (all[i] == wanted || (wanted == GENERATION_NONE && count == 1))
            chosen = all[i];
    }
    if (!is_read || (count > 1 && wanted == GENERATION_NONE &&
                     !choose_among_splits(archive, all, count, &chosen))) {
        buf_release(&found);
        return false;
    }
    if (count == 0)
        fprintf(stderr, "sierradb: %s has no archive: check the URL\n", url);
    else if (chosen == GENERATION_NONE)
        fprintf(stderr,
                "sierradb: %s has %s. Name one of these; `sierradb archive list` has more:\n", url,
                wanted == GENERATION_NONE ? "several generations" : "no such generation");
    for (size_t i = 0; i < count && chosen == GENERATION_NONE; i++)
        fprintf(stderr, "  %s/%s\n", url, generation_name(all[i]).text);
    buf_release(&found);
    archive->generation = chosen;
    return chosen != GENERATION_NONE;
}

/* Chooses among several generations, if they are all of one store. The newest then comes from a
 * split; if it doesn't, the others needn't be listed. */
static bool choose_among_splits(struct archive *archive, const uint64_t *all, size_t count,
                                uint64_t *ret_chosen)
{
    const struct msg_archive_task *task = archive->task;
    uint64_t predecessor;
    if (storage_read_predecessor(archive->storage, all[count - 1], &predecessor) != ERR_OK)
        return archive_fail(archive);
    if (predecessor == GENERATION_NONE)
        return true;
    struct buf facts = {0};
    const bool is_read = archive_read_succession(archive, &facts);
    if (is_read)
        *ret_chosen =
            succession_choose(BUF_ITEMS(struct generation_facts, &facts),
                              BUF_COUNT(struct generation_facts, &facts), task->until, task->all);
    if (*ret_chosen != GENERATION_NONE && *ret_chosen != all[count - 1] &&
        task->task != ARCHIVE_TASK_DESCRIBE)
        fprintf(stderr, "sierradb: taking the generation %s, from before a split\n",
                generation_name(*ret_chosen).text);
    buf_release(&facts);
    return is_read;
}

bool archive_read_succession(struct archive *archive, struct buf *facts)
{
    struct buf found = {0};
    bool is_read =
        storage_read_generations(archive->storage, &found) == ERR_OK || archive_fail(archive);
    const size_t count = is_read ? BUF_COUNT(uint64_t, &found) : 0;
    buf_append_zeros(facts, count * sizeof(struct generation_facts));
    struct generation_facts *all = BUF_ITEMS(struct generation_facts, facts);
    for (size_t i = 0; i < count && is_read; i++)
        is_read = archive_read_facts(archive, BUF_ITEMS(uint64_t, &found)[i], &all[i]);
    if (is_read)
        succession_bridge(all, count);
    archive_forget(archive);
    buf_release(&found);
    return is_read;
}

bool archive_read_facts(struct archive *archive, uint64_t generation,
                        struct generation_facts *ret_facts)
{
    struct generation_facts facts = {.generation = generation};
    archive_forget(archive);
    archive->generation = generation;
    if (storage_read_predecessor(archive->storage, generation, &facts.predecessor) != ERR_OK)
        return archive_fail(archive);
    if (!archive_list(archive))
        return false;
    facts.cut = archive_cut(archive);
    facts.bucket_count = archive->bucket_count;
    for (uint32_t bucket = 0; bucket < archive->bucket_count; bucket++) {
        const struct listing *listing = &archive->listings[bucket];
        for (size_t i = 0; i < listing_count(listing); i++)
            facts.highest_cut = max_u64(facts.highest_cut, listing_at(listing, i)->name.position);
    }
    *ret_facts = facts;
    return true;
}

bool archive_list(struct archive *archive)
{
    struct buf folders = {0};
    bool is_listed =
        storage_read_buckets(archive->storage, archive->generation, &folders) == ERR_OK;
    for (size_t i = 0; i < BUF_COUNT(uint32_t, &folders) && is_listed; i++) {
        const uint32_t bucket = BUF_ITEMS(uint32_t, &folders)[i];
        while (archive->bucket_count <= bucket && bucket < BUCKET_COUNT_MAX)
            set_bucket_count(archive, (uint32_t)max_u64(2ULL * archive->bucket_count, 1));
        is_listed = bucket >= BUCKET_COUNT_MAX ||
                    archive_list_bucket(archive, archive->storage, bucket) == ERR_OK;
    }
    buf_release(&folders);
    return is_listed || archive_fail(archive);
}

enum err archive_list_bucket(const struct archive *archive, struct storage *storage,
                             uint32_t bucket)
{
    struct archive_text gap;
    unsigned listings = 0;
    enum err err;
    do
        err =
            storage_read_listing(storage, archive->generation, bucket, &archive->listings[bucket]);
    while (err == ERR_OK && ++listings < LISTINGS_MAX && archive_find_gap(archive, bucket, &gap));
    return err;
}

static void set_bucket_count(struct archive *archive, uint32_t count)
{
    archive->listings = reallocarray(archive->listings, count, sizeof *archive->listings);
    ASSERT(archive->listings != NULL);
    while (archive->bucket_count < count)
        archive->listings[archive->bucket_count++] = (struct listing){0};
}

bool archive_identify(struct archive *archive)
{
    struct archive_text problem = {"it has no objects"};
    if (!check_keys(archive))
        return false;
    enum err err = read_any_head(archive, &problem);
    /* Leaders may have merged all objects since the listing. */
    if (err == ERR_NOTFOUND && archive->tips.len == 0) {
        if (!archive_list(archive))
            return false;
        err = read_any_head(archive, &problem);
    }
    if (err != ERR_OK)
        fprintf(stderr, "sierradb: %s: %s\n", archive_name(archive).text, problem.text);
    else if (archive->head.bucket_count > archive->bucket_count)
        set_bucket_count(archive, archive->head.bucket_count);
    return err == ERR_OK;
}

/* The newest objects come first, because they are small. One that can't be read is skipped here,
 * and named when it is needed. */
static enum err read_any_head(struct archive *archive, struct archive_text *ret_problem)
{
    struct object_reader reader = {0};
    enum err err = ERR_NOTFOUND;
    unsigned refusals = 0;
    bool goes_on = true;
    for (uint32_t bucket = 0; bucket < archive->bucket_count; bucket++) {
        const struct listing *listing = &archive->listings[bucket];
        for (size_t i = listing_count(listing); goes_on && i-- > 0;) {
            if (listing_at(listing, i)->owner == OWNER_FOREIGN)
                continue;
            err = archive_fetch(archive, archive->storage, bucket, &listing_at(listing, i)->name,
                                &reader, ret_problem);
            refusals += err == ERR_COLD || err == ERR_IO;
            goes_on = err != ERR_OK && err != ERR_AGAIN && refusals < REFUSALS_MAX;
        }
    }
    if (err == ERR_OK)
        archive->head = reader.head;
    object_reader_release(&reader);
    return err;
}

/* Checks that each object's key is configured. With a key, an unencrypted object is refused,
 * because anybody could have written it. */
static bool check_keys(const struct archive *archive)
{
    const uint64_t own = archive->access->key.id;
    bool needs_comments = false;
    for (uint32_t bucket = 0; bucket < archive->bucket_count; bucket++) {
        for (size_t i = 0; i < listing_count(&archive->listings[bucket]); i++) {
            const uint64_t id = listing_at(&archive->listings[bucket], i)->name.key_id;
            const struct archive_key *key = archive_key_find(&archive->access->key, id);
            needs_comments |= key != NULL && key->is_misread;
            if (key != NULL)
                continue;
            fprintf(stderr, "sierradb: %s: bucket %" PRIu32 " %s\n", archive_name(archive).text,
                    bucket,
                    own == 0  ? "is encrypted: set archive.key_file (SIERRADB_ARCHIVE_KEY_FILE)"
                    : id == 0 ? "has objects that aren't encrypted, but archive.key_file is set"
                              : "is encrypted with another key than those of archive.key_file and "
                                "archive.old_keys_file: see `sierradb archive list`. If the key's "
                                "file had comments, give it with them");
            return false;
        }
    }
    if (needs_comments)
        fprintf(stderr,
                "sierradb: warning: %s is encrypted with a key file's whole text, so the key "
                "without its comments restores nothing: keep a copy of that file\n",
                archive_name(archive).text);
    return true;
}

void archive_forget(struct archive *archive)
{
    for (uint32_t i = 0; i < archive->bucket_count; i++)
        listing_release(&archive->listings[i]);
    free(archive->listings);
    archive->listings = NULL;
    archive->bucket_count = 0;
    buf_release(&archive->tips);
    buf_release(&archive->members);
}

struct storage *archive_open_storage(const struct archive *archive)
{
    struct storage *storage = storage_open(archive->access);
    storage->is_patient = true;
    return storage;
}

/* --- What the names say --- */

uint64_t archive_bucket_cut(const struct archive *archive, uint32_t bucket)
{
    const struct listing *listing = &archive->listings[bucket];
    const struct listed *latest = listing_latest_cut(listing, listing_gapless_idx(listing));
    return latest != NULL ? latest->name.position : 0;
}

uint64_t archive_cut(const struct archive *archive)
{
    uint64_t cut = archive->bucket_count > 0 ? UINT64_MAX : 0;
    for (uint32_t i = 0; i < archive->bucket_count; i++)
        cut = min_u64(cut, archive_bucket_cut(archive, i));
    return cut;
}

bool archive_find_gap(const struct archive *archive, uint32_t bucket,
                      struct archive_text *ret_problem)
{
    const struct listing *listing = &archive->listings[bucket];
    const uint64_t idx = listing_gapless_idx(listing);
    for (size_t i = listing_first_from(listing, idx + 1); i < listing_count(listing); i++) {
        if (listing_at(listing, i)->owner == OWNER_FOREIGN)
            continue;
        (void)snprintf(ret_problem->text, sizeof ret_problem->text,
                       "bucket %" PRIu32 ": no object has the entries %" PRIu64 " to %" PRIu64,
                       bucket, idx + 1, listing_at(listing, i)->name.after);
        return true;
    }
    (void)snprintf(ret_problem->text, sizeof ret_problem->text, "bucket %" PRIu32 " has no objects",
                   bucket);
    return idx == 0;
}

uint64_t archive_bytes(const struct archive *archive)
{
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < archive->bucket_count; i++)
        bytes += listing_bytes(&archive->listings[i]);
    return bytes;
}

/* --- Objects --- */

static enum err blame(const struct archive *archive, uint32_t bucket,
                      const struct object_name *name, const char *wrong,
                      struct archive_text *ret_problem)
{
    if (wrong == NULL)
        return ERR_OK;
    (void)snprintf(ret_problem->text, sizeof ret_problem->text,
                   "bucket %" PRIu32 ", entries %" PRIu64 " to %" PRIu64 ", object %s: %s", bucket,
                   name->after + 1, name->last,
                   storage_object_key(archive->generation, bucket, name).text, wrong);
    return ERR_CORRUPT;
}

/* Bytes may be corrupted on their way, so an object is corrupt only if two downloads agree. */
enum err archive_fetch(const struct archive *archive, struct storage *storage, uint32_t bucket,
                       const struct object_name *name, struct object_reader *reader,
                       struct archive_text *ret_problem)
{
    const struct storage_key path = storage_object_key(archive->generation, bucket, name);
    const struct archive_key *key = archive_key_find(&archive->access->key, name->key_id);
    const char *wrong = "it is encrypted with a key that isn't configured";
    if (key == NULL) { /* Only a later listing can have such an object. */
        (void)blame(archive, bucket, name, wrong, ret_problem);
        return ERR_IO;
    }
    uint64_t last_hash = 0;
    for (unsigned downloads = 0; downloads < DOWNLOADS_MAX; downloads++) {
        const enum err err =
            storage_get(storage, path.text, object_bytes_max(name), &reader->bytes);
        if (err != ERR_OK) {
            (void)blame(archive, bucket, name,
                        err == ERR_NOTFOUND ? "it is missing" : storage->error, ret_problem);
            return err;
        }
        wrong = object_open(reader, key, bucket, name, archive->task->task == ARCHIVE_TASK_VERIFY);
        if (wrong == NULL)
            return blame(archive, bucket, name, check_head(archive, &reader->head), ret_problem);
        const uint64_t hash = XXH3_64bits(reader->bytes.ptr, reader->bytes.len);
        if (hash == last_hash)
            break;
        last_hash = hash;
    }
    return blame(archive, bucket, name, wrong, ret_problem);
}

static const char *check_head(const struct archive *archive, const struct object_head *head)
{
    const struct object_head *first = &archive->head;
    const uint32_t count = head->bucket_count;
    if (head->data_format > DATA_FORMAT)
        return "its data format is that of a newer version: upgrade this program";
    if (count == 0 || count > BUCKET_COUNT_MAX || (count & (count - 1)) != 0 ||
        head->partition_count < count || head->partition_count > PARTITION_COUNT_MAX ||
        head->segment_bytes < SEGMENT_SIZE_MIN || head->segment_bytes > SEGMENT_SIZE_MAX)
        return "its header is invalid";
    const bool is_same = uuid_equal(&head->cluster_id, &first->cluster_id) &&
                         count == first->bucket_count &&
                         head->partition_count == first->partition_count;
    return first->bucket_count == 0 || is_same ? NULL : "it belongs to another store";
}

enum err archive_next(const struct archive *archive, uint32_t bucket, struct object_reader *reader,
                      struct wal_record *ret_record, struct archive_text *ret_problem)
{
    return blame(archive, bucket, &reader->name, object_next(reader, ret_record), ret_problem);
}

/* --- Texts --- */

struct archive_text archive_name(const struct archive *archive)
{
    struct archive_text name;
    (void)snprintf(name.text, sizeof name.text, "%.1000s/%s", archive->access->config->archive.url,
                   generation_name(archive->generation).text);
    return name;
}

struct archive_text archive_position_text(uint64_t position)
{
    struct archive_text text;
    char time[TIME_TEXT_LEN];
    (void)snprintf(text.text, sizeof text.text, "position %" PRIu64 " (%s)", position,
                   position >= POSITION_FLOOR
                       ? time_text_print_zoned(position / POSITIONS_PER_MS, time)
                       : "before the first event with a position");
    return text;
}

bool archive_fail(const struct archive *archive)
{
    fprintf(stderr, "sierradb: %s\n", archive->storage->error);
    return false;
}
