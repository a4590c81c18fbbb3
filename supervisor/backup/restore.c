/* `sierradb restore`: makes a data directory for a single node of backups, or of an archive. */
#include "supervisor/backup/restore.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "common/assert.h"
#include "common/data_format.h"
#include "common/layout.h"
#include "common/partition_map.h"
#include "proto/lineage.h"
#include "supervisor/backup/adopt.h"
#include "supervisor/backup/copy.h"
#include "supervisor/backup/cut.h"
#include "supervisor/backup/divide.h"
#include "supervisor/backup/partial.h"
#include "supervisor/backup/restoring.h"
#include "supervisor/node/upgrade.h"
#include "supervisor/backup/target.h"
#include "supervisor/node/datadir.h"
#include "supervisor/node/meta.h"
#include "supervisor/operator/tasks.h"

/* A bucket's log. */
struct place {
    struct layout_path dir;
    struct wal_config wal; /* with the node that the backup's files name */
};

static bool parse(struct restore *restore, char *const *words, unsigned count);
static bool run(struct restore *restore, const char *dir);
static bool unpack(struct restore *restore);
static bool may_replace(struct restore *restore);
static bool fill_dir(struct restore *restore);
static bool restore_buckets(struct restore *restore);
static uint64_t bucket_bytes(const struct restore *restore, uint32_t bucket);
static uint32_t count_readings(const struct restore *restore, uint32_t bucket);
static bool is_copied(const struct restore *restore, uint32_t bucket);
static struct place place_of(const struct restore *restore, const char *root, uint32_t bucket);
static struct place log_of(const struct restore *restore, uint32_t bucket);
static bool restore_bucket(struct restore *restore, uint32_t bucket);
static bool decide_bucket(struct restore *restore, uint32_t bucket);
static bool finish_bucket(struct restore *restore, uint32_t bucket);
static bool list_partial(struct restore *restore);
static bool adopt_bucket(struct restore *restore, uint32_t bucket);
static bool restore_files(struct restore *restore, uint32_t bucket);
static bool restore_file(struct restore *restore, uint32_t bucket, uint64_t segment,
                         const char *file);
static bool truncate_bucket(struct restore *restore, const struct place *place,
                            struct log_end *ret_end);
static bool write_meta(struct restore *restore);
static void release(struct restore *restore);

int restore_run(const struct options *options)
{
    struct config config = {0};
    struct restore restore = {.options = options, .config = &config};
    int status = 2;
    if (parse(&restore, options->words + 1, options->words_count - 1))
        status = options_load_own(options, &config) == ERR_OK && target_check_config(&config) &&
                         run(&restore, config.dir)
                     ? EXIT_SUCCESS
                     : EXIT_FAILURE;
    release(&restore);
    config_release(&config);
    return status;
}

int restore_member(const struct options *options, struct config *config, struct member *member)
{
    struct restore restore = {.options = options, .config = config, .member = member};
    int status = 2;
    if (parse(&restore, member->words, member->words_count))
        status = run(&restore, member->dir) ? EXIT_SUCCESS : EXIT_FAILURE;
    member->has_begun = restore.is_taken;
    member->keeps_download = restore.keeps_download;
    release(&restore);
    return status;
}

static bool parse(struct restore *restore, char *const *words, unsigned count)
{
    const struct options *options = restore->options;
    const bool all = options_get(options, "all") != NULL;
    bool has_archive = false;
    for (unsigned i = 0; i < count; i++)
        has_archive |= tasks_is_archive(words[i]);
    const char *wrong = NULL;
    if (count == 0)
        wrong = "a backup";
    else if (has_archive && count > 1)
        wrong = "one archive, and no backup beside it";
    else if (!has_archive && (all || options_get(options, "end") != NULL))
        wrong = "an archive with --all or --end";
    else if (all && options_get(options, "until") != NULL)
        wrong = "--all or --until, but not both";
    if (wrong != NULL) {
        fprintf(stderr, "sierradb: expected %s; see `sierradb restore --help`\n", wrong);
        return false;
    }
    restore->log = (struct log){.level = LOG_WARN, .proc = "restore"};
    restore->count = count;
    restore->intact_position = POSITION_MAX;
    restore->sources = calloc(count, sizeof *restore->sources);
    ASSERT(restore->sources != NULL);
    for (size_t i = 0; i < count; i++)
        restore->sources[i] = (struct source){.store.dir = words[i], .is_unpacked = has_archive};
    return cut_parse("truncate", options_get(options, "truncate"), restore->truncates) &&
           cut_parse("accept-loss", options_get(options, "accept-loss"), restore->accepts) &&
           divide_parse(options_get(options, "buckets"), &restore->bucket_count) &&
           until_parse(&restore->until, options_get(options, "until"));
}

static bool run(struct restore *restore, const char *dir)
{
    umask(077);
    restore->dir = dir;
    snprintf(restore->part, sizeof restore->part, "%s/" DATADIR_RESTORE_DIR, dir);
    snprintf(restore->unpacked, sizeof restore->unpacked, "%s/" TARGET_DOWNLOAD_DIR, restore->part);
    bool good = (!restore->sources[0].is_unpacked || unpack(restore)) && choosing_run(restore) &&
                (restore->sources[0].is_unpacked || may_replace(restore)) && fill_dir(restore);
    if (!good && restore->is_taken)
        unpacking_abandon(restore);
    struct member *member = restore->member;
    good = good && target_publish(dir, restore->part) &&
           (member == NULL || member->hand_over(restore->config, member));
    if (good && member == NULL) /* A member removes it when it takes the data. */
        (void)tree_remove(restore->part);
    if (good)
        result_print(restore);
    return good;
}

static bool take_dir(struct restore *restore)
{
    restore->is_taken = restore->is_taken || target_take(restore->dir, restore->part);
    return restore->is_taken;
}

/* Numbers that don't fit are refused before the download. */
static bool unpack(struct restore *restore)
{
    struct source *source = &restore->sources[0];
    const char *url = source->store.dir;
    restore->members.url = url;
    source->store.dir = restore->unpacked;
    if (!take_dir(restore))
        return false;
    unpacking_resume(restore);
    if (restore->member == NULL && options_get(restore->options, "buckets") == NULL)
        return unpacking_run(restore, url, false);
    struct buf error = {0};
    struct meta *meta;
    bool fits =
        unpacking_run(restore, url, true) && meta_read(restore->unpacked, &meta, &error) == ERR_OK;
    if (fits) {
        fits = choosing_check_count(restore, meta);
        meta_close(meta);
    }
    if (error.len > 0)
        fprintf(stderr, "sierradb: %.*s", (int)error.len, (char *)error.ptr);
    buf_release(&error);
    return fits && may_replace(restore) && unpacking_run(restore, url, false);
}

/* `sierradb restore` always makes a copy, for a node that doesn't run. */
static bool may_replace(struct restore *restore)
{
    return restore->member == NULL ||
           members_check(&restore->members, restore->member, restore->config, restore->sources,
                         restore->count);
}

static void release(struct restore *restore)
{
    for (size_t i = 0; i < restore->count; i++)
        source_close(&restore->sources[i]);
    until_release(&restore->until);
    roster_release(&restore->members.awaited);
    free(restore->sources);
    free(restore->buckets);
    for (uint32_t i = 0; i < BUCKET_COUNT_MAX; i++)
        buf_release(&restore->losses[i].obscured);
    json_decref(restore->shared_groups);
    buf_release(&restore->broken);
    buf_release(&restore->sequences);
    buf_release(&restore->lineage.bytes);
    buf_release(&restore->warnings);
}

/* --- the directory --- */

static bool fill_dir(struct restore *restore)
{
    snprintf(restore->copies, sizeof restore->copies, "%s%s", restore->part,
             restore_is_divided(restore) ? "/undivided" : "");
    return take_dir(restore) &&
           (restore->sources[0].is_unpacked || tree_remove(restore->unpacked)) &&
           /* --truncate may leave no log that makes this directory. */
           tree_make(layout_path(restore->part, "buckets").text) && restore_buckets(restore) &&
           may_replace(restore) && write_meta(restore) && tree_give(restore->part, restore->dir) &&
           tree_sync(restore->part);
}

static bool restore_buckets(struct restore *restore)
{
    const uint32_t count = restore->sources[0].meta->bucket_count;
    uint64_t due = 0, total = 0;
    for (uint32_t i = 0; i < count; i++) {
        const uint64_t bytes = restore->buckets[i].source != NULL ? bucket_bytes(restore, i) : 0;
        due += bytes > 0 ? bytes * count_readings(restore, i) : 0;
        total += bytes;
    }
    restore_begin_history(restore);
    unpacking_plan_division(restore, total);
    progress_begin(&restore->progress, "restore", due);
    for (uint32_t i = 0; i < count && restore->until.position != 0; i++) {
        const struct choice *choice = &restore->buckets[i];
        if (choice->source == NULL)
            continue;
        const struct place place = place_of(restore, choice->source->store.dir, i);
        if (!until_add_log(&restore->until, place.dir.text, &place.wal, choice, &restore->progress))
            return false;
    }
    bool (*const steps[])(struct restore *, uint32_t) = {restore_bucket, decide_bucket,
                                                         finish_bucket};
    for (size_t step = 0; step < sizeof steps / sizeof steps[0]; step++) {
        for (uint32_t i = 0; i < count; i++) {
            if (restore->buckets[i].source != NULL && !steps[step](restore, i))
                return false;
        }
    }
    for (uint32_t i = 0; i < count; i++) {
        if (restore->buckets[i].source == NULL && !restore_limit_history(restore, i, NULL, NULL))
            return false;
    }
    restore_end_history(restore);
    reconcile_list_groups(restore);
    if ((restore_is_divided(restore) && !tree_remove(restore->copies)) || !list_partial(restore))
        return false;
    for (uint32_t i = 0; i < restore->bucket_count; i++) { /* now that `high` is known */
        if (restore->segments[i] > 0 && !adopt_bucket(restore, i))
            return false;
    }
    progress_end(&restore->progress);
    return true;
}

static uint64_t bucket_bytes(const struct restore *restore, uint32_t bucket)
{
    const struct choice *choice = &restore->buckets[bucket];
    uint64_t bytes = 0;
    for (uint64_t segment = 0; segment < choice->segments; segment++)
        bytes += store_data_bytes(&choice->source->store,
                                  layout_segment_file(bucket, segment, LAYOUT_LOG_FILE).text);
    return bytes;
}

static uint32_t count_readings(const struct restore *restore, uint32_t bucket)
{
    const struct choice *choice = &restore->buckets[bucket];
    uint32_t readings = is_copied(restore, bucket) && !choice->source->is_unpacked;
    if (restore->until.position != 0 && !choice->lacks_groups)
        readings++;
    if (restore_is_divided(restore))
        readings += divide_passes((uint32_t)restore->bucket_count, restore->sources[0].meta);
    return readings;
}

/* A log that is divided whole is read where it is. */
static bool is_copied(const struct restore *restore, uint32_t bucket)
{
    const struct choice *choice = &restore->buckets[bucket];
    return !restore_is_divided(restore) || restore->until.position != 0 || choice->warnings != NULL;
}

/* bucket: one of the backup's, or a child of one. */
static struct place place_of(const struct restore *restore, const char *root, uint32_t bucket)
{
    const uint32_t parent = bucket_of(bucket, restore->sources[0].meta->bucket_count);
    struct place place = {.wal = source_log(restore->buckets[parent].source, bucket)};
    place.wal.segment_bytes = restore->config->segment.size_bytes;
    place.dir = layout_bucket(root, bucket);
    return place;
}

static struct place log_of(const struct restore *restore, uint32_t bucket)
{
    const char *backup = restore->buckets[bucket].source->store.dir;
    return place_of(restore, is_copied(restore, bucket) ? restore->copies : backup, bucket);
}

static bool restore_bucket(struct restore *restore, uint32_t bucket)
{
    struct choice *choice = &restore->buckets[bucket];
    const struct place place = log_of(restore, bucket);
    if (choice->corrupt && restore->accepts[bucket]) {
        const uint64_t bytes = bucket_bytes(restore, bucket);
        if (!accept_loss(restore, place.dir.text, &place.wal))
            return false;
        progress_add(&restore->progress, bytes);
    } else if (is_copied(restore, bucket) && !restore_files(restore, bucket)) {
        return false;
    }
    struct log_end end;
    if (!adopt_read_end(place.dir.text, &place.wal, choice->segments, &end) ||
        !choice_check_events(choice, bucket, end.events))
        return false;
    for (uint32_t i = 0; i < end.voters.count; i++) {
        if (end.voters.list[i].node < NODE_COUNT_MAX)
            restore->members.voters[end.voters.list[i].node] = true;
    }
    restore->high = max_u64(restore->high, end.high);
    if (choice->corrupt && restore->truncates[bucket] && !truncate_bucket(restore, &place, &end))
        return false;
    if (choice->source == NULL)
        return tree_remove(place.dir.text);
    reconcile_note_end(restore, bucket, end.reached);
    return until_cut(&restore->until, place.dir.text, &place.wal, &restore->log, choice);
}

static bool decide_bucket(struct restore *restore, uint32_t bucket)
{
    const struct place place = log_of(restore, bucket);
    return restore_limit_history(restore, bucket, place.dir.text, &place.wal) &&
           until_decide(&restore->until, place.dir.text, &place.wal, &restore->buckets[bucket]);
}

static bool finish_bucket(struct restore *restore, uint32_t bucket)
{
    struct choice *choice = &restore->buckets[bucket];
    const struct place place = log_of(restore, bucket);
    if (!until_settle(&restore->until, place.dir.text, &place.wal, &restore->log, choice,
                      &restore->warnings) ||
        !reconcile_bucket(restore, place.dir.text, &place.wal))
        return false;
    restore->segments[bucket] = choice->segments;
    const struct divide divide = {.from = place.dir.text,
                                  .wal = &place.wal,
                                  .segments = choice->segments,
                                  .to = restore->part,
                                  .count = (uint32_t)restore->bucket_count,
                                  .log = &restore->log,
                                  .progress = &restore->progress};
    return !restore_is_divided(restore) ||
           (divide_bucket(&divide, restore->segments) && unpacking_release(restore, bucket) &&
            (!is_copied(restore, bucket) || tree_remove(place.dir.text)));
}

/* A consistent cut has every transaction whole. */
static bool list_partial(struct restore *restore)
{
    const struct until *until = &restore->until;
    const bool is_cut =
        until->position != 0 || (until->lowest != 0 && until->lowest == until->highest);
    if (restore->broken.len == 0 &&
        (!until->has_prepares || (is_cut && restore->warnings.len == 0)))
        return true;
    struct buf logs = {0};
    for (uint32_t i = 0; i < restore->bucket_count; i++) {
        if (restore->segments[i] == 0)
            continue;
        struct place place = place_of(restore, restore->part, i);
        place.wal.bucket_count = (uint32_t)restore->bucket_count;
        BUF_PUSH(struct partial_log, &logs,
                 ((struct partial_log){place.dir, place.wal, restore->segments[i]}));
    }
    const bool is_listed =
        partial_list(buf_span(&logs), min_u64(restore->history.shared, restore->intact_position),
                     buf_span(&restore->broken), &restore->warnings, &restore->partial_count);
    buf_release(&logs);
    return is_listed;
}

static bool adopt_bucket(struct restore *restore, uint32_t bucket)
{
    struct place place = place_of(restore, restore->part, bucket);
    const struct choice *choice = &restore->buckets[bucket_of(bucket, place.wal.bucket_count)];
    place.wal.node = restore->member != NULL ? restore->member->node : 0;
    place.wal.bucket_count = (uint32_t)restore->bucket_count;
    const struct span lineage = buf_span(&restore->lineage.bytes), none = {0};
    const struct adoption adoption = {.dir = place.dir.text,
                                      .config = &place.wal,
                                      .segments = restore->segments[bucket],
                                      .corrupt = choice->corrupt,
                                      .high = restore->high,
                                      .changes = bucket == LINEAGE_BUCKET ? lineage : none};
    bool read_only = false;
    if (!adopt_log(&adoption, &restore->log, &restore->sequences, &read_only))
        return false;
    if (!schedules_count(place.dir.text, &place.wal, adoption.segments, &restore->schedules))
        return false;
    if (read_only)
        result_warn(
            restore,
            "bucket %u takes no appends, because its newest segment is corrupt. To keep all that "
            "is intact and go on, restore with --accept-loss %u. To give up all its events after "
            "the first corruption instead, restore with --truncate %u",
            bucket, bucket, bucket);
    else if (choice->corrupt)
        result_warn(restore,
                    "bucket %u stays corrupt, so whatever needs its lost events fails. To keep all "
                    "that is intact and give those up, restore with --accept-loss %u",
                    bucket, bucket);
    return true;
}

static bool restore_files(struct restore *restore, uint32_t bucket)
{
    const struct choice *choice = &restore->buckets[bucket];
    bool copied = true;
    for (uint64_t segment = 0; copied && segment < choice->segments; segment++) {
        const struct layout_name dir = layout_segment_file(bucket, segment, "");
        copied = tree_make(layout_path(restore->copies, dir.text).text) &&
                 restore_file(restore, bucket, segment, LAYOUT_LOG_FILE);
        if (!choice->corrupt || restore->truncates[bucket])
            continue;
        for (unsigned i = 0; copied && i < COPY_DERIVED_FILES; i++)
            copied = restore_file(restore, bucket, segment, copy_derived_file(i));
    }
    return copied;
}

/* If the backup has it. */
static bool restore_file(struct restore *restore, uint32_t bucket, uint64_t segment,
                         const char *file)
{
    const struct store *store = &restore->buckets[bucket].source->store;
    const struct layout_name name = layout_segment_file(bucket, segment, file);
    struct pace pace = {.on_copied = progress_told, .ctx = &restore->progress};
    if (store_find(store, name.text) == ERR_NOTFOUND)
        return true;
    if (restore->sources[0].is_unpacked) /* so the space is needed only once */
        return store_share(store, name.text, restore->copies);
    return store_get(store, name.text, restore->copies, &pace);
}

/* Sets *ret_end only if entries are dropped. Where nothing is left, the bucket has no source any
 * more. */
static bool truncate_bucket(struct restore *restore, const struct place *place,
                            struct log_end *ret_end)
{
    const uint32_t bucket = place->wal.bucket;
    struct choice *choice = &restore->buckets[bucket];
    struct loss *loss = &restore->losses[bucket];
    struct log_end end = {.last.idx = UINT64_MAX, .events = choice->events};
    for (uint64_t segment = 0; segment < choice->segments; segment++) {
        if (copy_is_corrupt(buf_span(&choice->source->store.sums), bucket, segment) &&
            !cut_log(place->dir.text, &place->wal, &restore->log, segment, &choice->segments, &end))
            return false;
    }
    loss->lacks_end = loss->is_truncated = end.last.idx != UINT64_MAX;
    if (loss->is_truncated) {
        choice->idx = end.last.idx;
        *ret_end = end;
    }
    result_warn(restore,
                "bucket %u is truncated: it keeps its first %" PRIu64
                " events, of at least %" PRIu64,
                bucket, end.events, max_u64(end.events, choice->events));
    choice->events = end.events;
    choice->corrupt = false;
    if (choice->idx < LOG_BEGUN_IDX)
        choice->source = NULL;
    return true;
}

/* --- its end --- */

static bool write_meta(struct restore *restore)
{
    struct buf error = {0};
    struct meta *meta = restore->sources[0].meta;
    json_t *logs = json_array();
    for (uint32_t i = 0; i < restore->bucket_count; i++) {
        if (restore->segments[i] > 0)
            json_array_append_new(logs, json_integer(i));
    }
    json_object_set_new(meta->json, "bucket",
                        json_pack("{s:i}", "count", (int)restore->bucket_count));
    json_object_del(meta->json, "cluster");
    members_put_list(&restore->members, meta);
    json_object_set_new(meta->json, "node", json_pack("{s:i, s:i}", "count", 1, "index", 0));
    json_object_set_new(meta->json, "replication", json_pack("{s:i}", "factor", 1));
    json_object_set_new(meta->json, "logs", logs);
    for (size_t i = 0; i < restore->count; i++)
        meta->format = (uint32_t)max_u64(meta->format, restore->sources[i].meta->format);
    meta_raise_format(meta, DATA_FORMAT);
    meta_set_generation(meta, restore->generation);
    meta->dir = restore->part;
    upgrade_buckets(meta, (uint32_t)restore->bucket_count, &restore->log);
    bool written = meta_save(meta, &error) == ERR_OK;
    if (!written)
        fprintf(stderr, "sierradb: %.*s", (int)error.len, (char *)error.ptr);
    buf_release(&error);
    return written;
}
