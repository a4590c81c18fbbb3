/* Opens a generation, and fetches its objects. */
#include "archived/tools/archive.h"

#include <inttypes.h>

#include "common/data_format.h"
#include "supervisor/operator/time_text.h"

/* A listing in pages may miss both a merged object and its parts. */
#define LISTINGS_MAX 3U

static bool list_bucket(struct archive *archive, uint32_t bucket);
static bool check_keys(const struct archive *archive);
static const char *check_head(const struct archive *archive, const struct object_head *head);
static void set_bucket_count(struct archive *archive, uint32_t count);

bool archive_choose(struct archive *archive)
{
    const char *url = archive->access->config->archive.url;
    const uint64_t wanted = archive->task->generation;
    struct buf found = {0};
    if (storage_read_generations(archive->storage, &found) != ERR_OK) {
        buf_release(&found);
        return archive_fail(archive);
    }
    const uint64_t *all = BUF_ITEMS(uint64_t, &found);
    const size_t count = BUF_COUNT(uint64_t, &found);
    archive->generation = GENERATION_NONE;
    for (size_t i = 0; i < count; i++) {
        if (all[i] == wanted || (wanted == GENERATION_NONE && count == 1))
            archive->generation = all[i];
    }
    if (count == 0)
        fprintf(stderr, "sierradb: %s has no archive: check the URL\n", url);
    else if (archive->generation == GENERATION_NONE)
        fprintf(stderr,
                "sierradb: %s has %s. Name one of these; `sierradb archive list` has more:\n", url,
                wanted == GENERATION_NONE ? "several generations" : "no such generation");
    for (size_t i = 0; i < count && archive->generation == GENERATION_NONE; i++)
        fprintf(stderr, "  %s/%s\n", url, generation_name(all[i]).text);
    buf_release(&found);
    return archive->generation != GENERATION_NONE;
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
        is_listed = bucket >= BUCKET_COUNT_MAX || list_bucket(archive, bucket);
    }
    buf_release(&folders);
    return is_listed || archive_fail(archive);
}

static bool list_bucket(struct archive *archive, uint32_t bucket)
{
    struct archive_text gap;
    unsigned listings = 0;
    do {
        if (storage_read_listing(archive->storage, archive->generation, bucket,
                                 &archive->listings[bucket]) != ERR_OK)
            return false;
    } while (++listings < LISTINGS_MAX && archive_find_gap(archive, bucket, &gap));
    return true;
}

static void set_bucket_count(struct archive *archive, uint32_t count)
{
    archive->listings = reallocarray(archive->listings, count, sizeof *archive->listings);
    ASSERT(archive->listings != NULL);
    while (archive->bucket_count < count)
        archive->listings[archive->bucket_count++] = (struct listing){0};
}

/* From the newest objects, which are small. One that can't be read is named when it is needed. */
bool archive_identify(struct archive *archive)
{
    struct object_reader reader = {0};
    struct archive_text problem = {"it has no objects"};
    enum err err = ERR_NOTFOUND;
    if (!check_keys(archive))
        return false;
    for (uint32_t bucket = 0; bucket < archive->bucket_count; bucket++) {
        const struct listing *listing = &archive->listings[bucket];
        for (size_t i = listing_count(listing);
             i-- > 0 && (err == ERR_NOTFOUND || err == ERR_CORRUPT);) {
            if (listing_at(listing, i)->lineage != LINEAGE_FOREIGN)
                err = archive_fetch(archive, archive->storage, bucket,
                                    &listing_at(listing, i)->name, &reader, &problem);
        }
    }
    archive->head = reader.head;
    object_reader_release(&reader);
    if (err != ERR_OK)
        fprintf(stderr, "sierradb: %s: %s\n", archive_name(archive).text, problem.text);
    else if (archive->head.bucket_count > archive->bucket_count)
        set_bucket_count(archive, archive->head.bucket_count);
    return err == ERR_OK;
}

/* With a key, an object without one could be anybody's. */
static bool check_keys(const struct archive *archive)
{
    const uint64_t own = archive->access->key.id;
    for (uint32_t bucket = 0; bucket < archive->bucket_count; bucket++) {
        for (size_t i = 0; i < listing_count(&archive->listings[bucket]); i++) {
            const uint64_t id = listing_at(&archive->listings[bucket], i)->name.key_id;
            if (id == own)
                continue;
            fprintf(stderr, "sierradb: %s: bucket %" PRIu32 " %s\n", archive_name(archive).text,
                    bucket,
                    own == 0  ? "is encrypted: set archive.key_file (SIERRADB_ARCHIVE_KEY_FILE)"
                    : id == 0 ? "has objects that aren't encrypted, but archive.key_file is set"
                              : "is encrypted with another key than that of archive.key_file");
            return false;
        }
    }
    return true;
}

void archive_forget(struct archive *archive)
{
    for (uint32_t i = 0; i < archive->bucket_count; i++)
        listing_release(&archive->listings[i]);
    free(archive->listings);
    archive->listings = NULL;
    archive->bucket_count = 0;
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
        if (listing_at(listing, i)->lineage == LINEAGE_FOREIGN)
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

enum err archive_fetch(const struct archive *archive, struct storage *storage, uint32_t bucket,
                       const struct object_name *name, struct object_reader *reader,
                       struct archive_text *ret_problem)
{
    const struct storage_key key = storage_object_key(archive->generation, bucket, name);
    const enum err err = storage_get(storage, key.text, object_bytes_max(name), &reader->bytes);
    if (err != ERR_OK) {
        (void)blame(archive, bucket, name, err == ERR_NOTFOUND ? "it is missing" : storage->error,
                    ret_problem);
        return err;
    }
    const char *wrong = object_open(reader, &archive->access->key, bucket, name,
                                    archive->task->task == ARCHIVE_TASK_VERIFY);
    return blame(archive, bucket, name, wrong != NULL ? wrong : check_head(archive, &reader->head),
                 ret_problem);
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
