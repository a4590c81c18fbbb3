/* The first half of `sierradb restore URL`: turns an archive into an ordinary backup in task->dir,
 * which the supervisor's restore then cuts and installs.
 *
 * 1. It chooses the generation, and refuses a bucket with two histories, or with a gap unless
 *    --truncate names it.
 * 2. It finds the latest cut that all buckets have. Without --until or --all, it refuses to drop
 *    events that lie far beyond that.
 * 3. THREADS threads rebuild the logs (rebuild.c). Each log gets all its entries, because settling
 *    a transaction at the cut may need later ones. If a log is truncated, its later objects are
 *    searched for the deletions that this undoes.
 * 4. It writes backup.json and meta.json. ARCHIVE_TASK_DESCRIBE skips step 3 and backup.json.
 *
 * A resumed restore decides all of this again. Only the logs are kept (journal.h). */
#include <jansson.h>

#include "archived/tools/forks.h"
#include "archived/tools/rebuild.h"
#include "archived/tools/tools.h"
#include "common/cli/progress.h"
#include "common/datadir_write.h"
#include "common/hex.h"
#include "common/layout.h"

#define THREADS 4U
/* Less than this is downloaded again in moments, so a refusal leaves none of it behind. */
#define WORTH_KEEPING_BYTES_MIN (16U << 20)

struct unpacking {
    struct archive *archive;
    const struct msg_archive_task *task;
    const struct log *log;
    char *dir;
    uint64_t cut; /* 0: with --all, or if every bucket has a gap */
    struct rebuilding *buckets;
    bool is_interrupted;  /* The storage or the disk has failed. */
    pthread_mutex_t lock; /* guards the remaining fields */
    uint32_t next_bucket;
    struct progress progress;
};

static bool list_served(struct archive *archive);
static bool check_buckets(const struct unpacking *unpacking);
static bool find_cut(struct unpacking *unpacking);
static bool check_beyond(const struct unpacking *unpacking, uint32_t bucket, uint64_t reached);
static uint64_t peek_reached(const struct archive *archive, uint32_t bucket);
static bool rebuild_all(struct unpacking *unpacking);
static bool check_results(struct unpacking *unpacking);
static bool write_meta(const struct unpacking *unpacking);
static bool write_facts(const struct unpacking *unpacking);

static bool truncates(const struct unpacking *unpacking, uint32_t bucket)
{
    const struct span flags = unpacking->task->truncates;
    return bucket < flags.len && flags.ptr[bucket] != 0;
}

int unpack_run(struct archive *archive, const struct log *log)
{
    const struct msg_archive_task *task = archive->task;
    struct unpacking unpacking = {.archive = archive,
                                  .task = task,
                                  .log = log,
                                  .dir = strndup((const char *)task->dir.ptr, task->dir.len)};
    pthread_mutex_init(&unpacking.lock, NULL);
    bool is_done = archive_choose(archive) && list_served(archive) &&
                   forks_select(archive, task->end) && archive_identify(archive) &&
                   check_buckets(&unpacking) && find_cut(&unpacking);
    if (is_done && task->task == ARCHIVE_TASK_UNPACK)
        is_done = rebuild_all(&unpacking) && write_facts(&unpacking);
    is_done = is_done && write_meta(&unpacking);
    for (uint32_t i = 0; unpacking.buckets != NULL && i < archive->head.bucket_count; i++)
        buf_release(&unpacking.buckets[i].dropped);
    free(unpacking.buckets);
    free(unpacking.dir);
    if (is_done)
        return EXIT_SUCCESS;
    return unpacking.is_interrupted || unpacking.progress.done >= WORTH_KEEPING_BYTES_MIN
               ? EXIT_NOT_RUN
               : EXIT_FAILURE;
}

/* --- Before anything is downloaded --- */

/* Lists the generation, and refuses one that never served clients: that of a split into more
 * buckets which hasn't been finished. */
static bool list_served(struct archive *archive)
{
    struct generation_facts facts;
    if (!archive_read_facts(archive, archive->generation, &facts))
        return false;
    if (succession_is_staged(&facts))
        fprintf(stderr, "sierradb: %s is of an unfinished split: restore the generation %s\n",
                archive_name(archive).text, generation_name(facts.predecessor).text);
    return !succession_is_staged(&facts);
}

static void refuse_fork(void)
{
    fprintf(stderr,
            "Two stores have written to this generation. Choose one end of each such bucket "
            "with --end CHAIN,CHAIN,..., beside those that you have given. Further buckets may "
            "turn up once their objects are read.\n");
}

static bool refuse_damage(const char *problem, uint32_t bucket)
{
    fprintf(stderr,
            "sierradb: %s\nTo give up the bucket's events from there on, add --truncate %" PRIu32
            "\n",
            problem, bucket);
    return false;
}

static bool check_buckets(const struct unpacking *unpacking)
{
    const struct archive *archive = unpacking->archive;
    bool has_fork = false;
    bool is_whole = true;
    for (uint32_t i = 0; i < archive->head.bucket_count; i++) {
        struct archive_text gap;
        if (forks_show_in_names(&archive->listings[i])) {
            forks_print_tips(archive, i);
            has_fork = true;
        } else if (archive_find_gap(archive, i, &gap) && !truncates(unpacking, i)) {
            is_whole = refuse_damage(gap.text, i);
        }
    }
    if (has_fork)
        refuse_fork();
    return is_whole && !has_fork;
}

/* Step 2. A bucket with a gap, which --truncate gives up in part, doesn't hold the others back. */
static bool find_cut(struct unpacking *unpacking)
{
    const struct archive *archive = unpacking->archive;
    const uint64_t until = unpacking->task->until;
    uint64_t cut = UINT64_MAX;
    uint32_t lowest = 0;
    struct archive_text gap;
    if (unpacking->task->all)
        return true;
    for (uint32_t i = 0; i < archive->head.bucket_count; i++) {
        if (!archive_find_gap(archive, i, &gap) && archive_bucket_cut(archive, i) < cut) {
            cut = archive_bucket_cut(archive, i);
            lowest = i;
        }
    }
    if (cut == UINT64_MAX && until == 0)
        return true;
    unpacking->cut = cut;
    if (cut == 0 || cut == UINT64_MAX) {
        fprintf(stderr,
                "sierradb: %s has no consistent cut of bucket %" PRIu32
                ": its events have no positions, or its first upload wasn't finished. --all "
                "restores every entry that it has\n",
                archive_name(archive).text, lowest);
        return false;
    }
    if (until > cut) {
        fprintf(stderr, "sierradb: --until is %s, ", archive_position_text(until).text);
        fprintf(stderr, "but the archive ends at %s. Leave out --until to restore all of that\n",
                archive_position_text(cut).text);
        return false;
    }
    for (uint32_t i = 0; i < archive->head.bucket_count && until == 0; i++) {
        if (!check_beyond(unpacking, i, peek_reached(archive, i)))
            return false;
    }
    return true;
}

/* Returns how far the bucket reaches, from at most one download: the position of its latest cut, or
 * of a later event in its last object. */
static uint64_t peek_reached(const struct archive *archive, uint32_t bucket)
{
    const struct listing *listing = &archive->listings[bucket];
    const uint64_t end = listing_gapless_idx(listing);
    const struct listed *latest = listing_latest_cut(listing, end);
    uint64_t last;
    const struct listed *object = listing_choose(listing, end - 1, &last);
    uint64_t reached = latest != NULL ? latest->name.position : 0;
    if (object == NULL || (latest != NULL && latest->name.last == end))
        return reached;
    struct object_reader reader = {0};
    struct archive_text problem;
    struct wal_record record;
    enum err err =
        archive_fetch(archive, archive->storage, bucket, &object->name, &reader, &problem);
    while (err == ERR_OK && reader.point.idx < end) {
        err = archive_next(archive, bucket, &reader, &record, &problem);
        if (err == ERR_OK && record.kind == ENTRY_TX)
            reached = max_u64(reached, record.position);
    }
    object_reader_release(&reader);
    return reached;
}

/* Refuses if the bucket's last event lies more than BEYOND_POSITIONS_MAX after the cut. Positions
 * are about nanoseconds, and that is a minute. */
static bool check_beyond(const struct unpacking *unpacking, uint32_t bucket, uint64_t reached)
{
    const uint64_t cut = unpacking->cut;
    if (cut == 0 || unpacking->task->until != 0 || reached <= cut + BEYOND_POSITIONS_MAX)
        return true;
    fprintf(stderr, "sierradb: the archive's last consistent cut is at %s, ",
            archive_position_text(cut).text);
    fprintf(stderr, "but bucket %" PRIu32 " goes on to %s.\n", bucket,
            archive_position_text(reached).text);
    if (cut >= POSITION_FLOOR)
        fprintf(stderr, "--until %" PRIu64 " restores that cut, and drops the later events. ", cut);
    fprintf(stderr, "--all restores every event, but transactions may be restored in part.\n");
    return false;
}

/* --- The logs --- */

/* Bytes that an earlier run has downloaded would spoil the rate, so they leave the total
 * instead. */
static void on_progress(void *ctx, uint64_t bytes, bool is_kept)
{
    struct unpacking *unpacking = ctx;
    struct progress *progress = &unpacking->progress;
    pthread_mutex_lock(&unpacking->lock);
    if (is_kept)
        progress->total -= min_u64(bytes, progress->total);
    else
        progress_add(progress, bytes);
    pthread_mutex_unlock(&unpacking->lock);
}

static bool is_acceptable(const struct unpacking *unpacking, const struct rebuilding *bucket)
{
    return bucket->err == ERR_OK ||
           (bucket->err == ERR_CORRUPT && truncates(unpacking, bucket->bucket));
}

/* Returns true if the archive has or had entries beyond the rebuilt log, and then says why. */
static bool ends_early(const struct unpacking *unpacking, const struct rebuilding *bucket,
                       struct archive_text *ret_problem)
{
    *ret_problem = bucket->problem;
    return bucket->err != ERR_OK ||
           archive_find_gap(unpacking->archive, bucket->bucket, ret_problem);
}

static void *rebuild_some(void *ctx)
{
    struct unpacking *unpacking = ctx;
    const uint32_t count = unpacking->archive->head.bucket_count;
    struct storage *storage = archive_open_storage(unpacking->archive);
    pthread_mutex_lock(&unpacking->lock);
    while (unpacking->next_bucket < count) {
        struct rebuilding *bucket = &unpacking->buckets[unpacking->next_bucket++];
        pthread_mutex_unlock(&unpacking->lock);
        rebuild_log(bucket, storage, unpacking->log);
        struct archive_text problem;
        if (is_acceptable(unpacking, bucket) && bucket->log.events > 0 &&
            ends_early(unpacking, bucket, &problem))
            rebuild_find_dropped(bucket, storage);
        pthread_mutex_lock(&unpacking->lock);
        if (!is_acceptable(unpacking, bucket))
            unpacking->next_bucket = count;
    }
    pthread_mutex_unlock(&unpacking->lock);
    storage_close(storage);
    return NULL;
}

/* Returns the entry up to which the restore keeps the log even after its last event, such as
 * changes of consumer groups. Those are kept only if a cut vouches for them, and not with an
 * earlier --until: they may be the mistake that is to be undone. */
static uint64_t find_kept_idx(const struct unpacking *unpacking, uint32_t bucket)
{
    const struct listing *listing = &unpacking->archive->listings[bucket];
    const uint64_t until = unpacking->task->until;
    const uint64_t end = listing_gapless_idx(listing);
    uint64_t idx = 0;
    for (size_t i = 0; i < listing_count(listing) && (until == 0 || until == unpacking->cut); i++) {
        const struct listed *object = listing_at(listing, i);
        const struct object_name *name = &object->name;
        if (object->owner != OWNER_FOREIGN && name->position != 0 &&
            name->position <= unpacking->cut && name->last <= min_u64(end, object->usable_idx))
            idx = max_u64(idx, name->last);
    }
    return idx;
}

static uint64_t count_bytes(const struct listing *listing)
{
    uint64_t bytes = 0;
    uint64_t last = 0;
    const struct listed *object;
    for (uint64_t idx = 0; (object = listing_choose(listing, idx, &last)) != NULL; idx = last)
        bytes += object->name.size * (last - idx) / (object->name.last - object->name.after);
    return bytes;
}

static bool rebuild_all(struct unpacking *unpacking)
{
    const struct archive *archive = unpacking->archive;
    const uint32_t count = archive->head.bucket_count;
    struct fetcher *fetcher = fetcher_new(archive);
    pthread_t threads[THREADS];
    uint64_t bytes = 0;
    unpacking->buckets = calloc(count, sizeof *unpacking->buckets);
    ASSERT(unpacking->buckets != NULL);
    for (uint32_t i = 0; i < count; i++) {
        unpacking->buckets[i] = (struct rebuilding){.archive = archive,
                                                    .fetcher = fetcher,
                                                    .bucket = i,
                                                    .dir = unpacking->dir,
                                                    .undoes_deletions = unpacking->task->until != 0,
                                                    .kept_idx = find_kept_idx(unpacking, i),
                                                    .on_progress = on_progress,
                                                    .ctx = unpacking};
        bytes += count_bytes(&archive->listings[i]);
    }
    progress_begin(&unpacking->progress, "download", bytes);
    for (unsigned i = 0; i < THREADS; i++)
        ASSERT(pthread_create(&threads[i], NULL, rebuild_some, unpacking) == 0);
    for (unsigned i = 0; i < THREADS; i++)
        pthread_join(threads[i], NULL);
    fetcher_free(fetcher);
    progress_end(&unpacking->progress);
    return check_results(unpacking);
}

/* An error of the storage usually hits all buckets, and is printed once. */
static bool check_results(struct unpacking *unpacking)
{
    const struct archive *archive = unpacking->archive;
    bool is_whole = true;
    for (uint32_t i = 0; i < archive->head.bucket_count; i++) {
        const struct rebuilding *bucket = &unpacking->buckets[i];
        if (is_acceptable(unpacking, bucket)) {
            is_whole = is_whole && check_beyond(unpacking, i, bucket->log.reached);
            continue;
        }
        is_whole = false;
        if (bucket->err == ERR_EXISTS) {
            forks_print_tips(archive, i);
            refuse_fork();
        } else if (bucket->err == ERR_CORRUPT) {
            (void)refuse_damage(bucket->problem.text, i);
        } else if (!unpacking->is_interrupted) {
            unpacking->is_interrupted = true;
            fprintf(stderr, "sierradb: %s\n", bucket->problem.text);
        }
    }
    return is_whole;
}

/* --- What the rest of the restore is told --- */

/* Writes the file, and releases `json`. */
static bool write_json(const struct unpacking *unpacking, const char *name, json_t *json)
{
    struct buf error = {0};
    char *text = json_dumps(json, JSON_INDENT(2));
    ASSERT(text != NULL);
    const bool is_written =
        datadir_write_file(unpacking->dir, name, span_str(text), &error) == ERR_OK;
    if (!is_written)
        fprintf(stderr, "sierradb: %.*s", (int)error.len, (char *)error.ptr);
    buf_release(&error);
    free(text);
    json_decref(json);
    return is_written;
}

static bool write_meta(const struct unpacking *unpacking)
{
    const struct object_head *head = &unpacking->archive->head;
    uint64_t format = max_u64(head->data_format, 1);
    const bool may_be_split = unpacking->archive->generation != GENERATION_INITIAL;
    json_t *logs = json_array();
    char id[UUID_TEXT_LEN];
    uuid_format(&head->cluster_id, id);
    for (uint32_t i = 0; i < head->bucket_count; i++) {
        json_array_append_new(logs, json_integer(i));
        format = max_u64(
            format, unpacking->buckets != NULL ? unpacking->buckets[i].provenance.data_format : 0);
    }
    return write_json(unpacking, "meta.json",
                      json_pack("{s:I, s:b, s:s%, s:{s:i}, s:{s:i}, s:{s:i, s:i}, s:{s:i}, s:o}",
                                "format", (json_int_t)format, "was_split", may_be_split,
                                "cluster_id", id, sizeof id, "bucket", "count",
                                (int)head->bucket_count, "partition", "count",
                                (int)head->partition_count, "node", "count", 1, "index", 0,
                                "replication", "factor", 1, "logs", logs));
}

/* Words the note for a log that came in part from an older object, because a newer one was
 * unreadable. The erasure of content that such a copy still has is itself an entry, at or before
 * unerased_idx. */
static json_t *note_on_older_copy(const struct rebuilding *bucket)
{
    const bool has_erasures = bucket->provenance.unerased_idx <= bucket->log.last.idx;
    return json_sprintf("bucket %" PRIu32 " is in part from an older copy, which may have content "
                        "that was erased since. %s",
                        bucket->bucket,
                        has_erasures ? "The restored node erases it again"
                                     : "The restored log may end before those erasures: repeat "
                                       "the latest ones before clients connect");
}

/* Returns the bucket's warnings, each of which makes the restored data incomplete. */
static json_t *warnings_of(const struct unpacking *unpacking, const struct rebuilding *bucket)
{
    struct archive_text problem;
    json_t *warnings = json_array();
    if (ends_early(unpacking, bucket, &problem))
        json_array_append_new(warnings,
                              json_sprintf("bucket %" PRIu32 " is truncated, and keeps its "
                                           "first %" PRIu64 " events: %s",
                                           bucket->bucket, bucket->log.events, problem.text));
    if (bucket->provenance.lacks_undo)
        json_array_append_new(warnings,
                              json_sprintf("bucket %" PRIu32 " may lack the content of events that "
                                           "were deleted after --until: their older copy is "
                                           "corrupt or missing",
                                           bucket->bucket));
    if (unpacking->task->all && bucket->bucket == 0)
        json_array_append_new(warnings,
                              json_string("with --all, the buckets end at different times"));
    return warnings;
}

static json_t *hex_of(struct span bytes)
{
    struct buf text = {0};
    hex_append(&text, bytes);
    json_t *hex = json_stringn((const char *)text.ptr, text.len);
    buf_release(&text);
    return hex;
}

static json_t *facts_of(const struct unpacking *unpacking, const struct rebuilding *bucket)
{
    const struct log_facts *log = &bucket->log;
    /* A log that lacks its first leader's entry counts as none, which the idx 0 says. */
    const bool is_begun = log->last.idx >= LOG_BEGUN_IDX;
    json_t *facts =
        json_pack("{s:i, s:I, s:I, s:I, s:I, s:b, s:b, s:{s:I, s:I, s:I}}", "bucket",
                  (int)bucket->bucket, "idx", (json_int_t)(is_begun ? log->last.idx : 0), "term",
                  (json_int_t)log->last.term, "events", (json_int_t)log->events, "reached",
                  (json_int_t)log->reached, "has_groups", log->has_groups, "has_emptied_prepares",
                  log->has_emptied_prepares, "kept", "idx", (json_int_t)log->kept.idx, "chain",
                  (json_int_t)log->kept.chain, "segment", (json_int_t)log->kept_segment);
    json_t *warnings = warnings_of(unpacking, bucket);
    if (json_array_size(warnings) > 0)
        json_object_set(facts, "warnings", warnings);
    json_decref(warnings);
    struct archive_text problem;
    json_object_set_new(facts, "end_lost", json_boolean(ends_early(unpacking, bucket, &problem)));
    if (bucket->dropped.len > 0)
        json_object_set_new(facts, "dropped_deletions", hex_of(buf_span(&bucket->dropped)));
    if (bucket->provenance.is_from_older_copy)
        json_object_set_new(facts, "note", note_on_older_copy(bucket));
    return facts;
}

static bool write_facts(const struct unpacking *unpacking)
{
    json_t *buckets = json_array();
    for (uint32_t i = 0; i < unpacking->archive->head.bucket_count; i++)
        json_array_append_new(buckets, facts_of(unpacking, &unpacking->buckets[i]));
    return write_json(unpacking, DATADIR_BACKUP_FILE,
                      json_pack("{s:s, s:o, s:b, s:o}", "generation",
                                generation_name(unpacking->archive->generation).text, "position",
                                json_sprintf("%" PRIu64, unpacking->cut), "incomplete", true,
                                "buckets", buckets));
}
