/* `sierradb restore`: makes a data directory for a single node of one or more backups. */
#include "supervisor/backup/restore.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/assert.h"
#include "common/data_format.h"
#include "common/layout.h"
#include "common/partition_map.h"
#include "supervisor/backup/adopt.h"
#include "supervisor/backup/copy.h"
#include "supervisor/backup/cut.h"
#include "supervisor/backup/divide.h"
#include "supervisor/backup/history.h"
#include "supervisor/backup/schedules.h"
#include "supervisor/backup/source.h"
#include "supervisor/backup/target.h"
#include "supervisor/backup/until.h"
#include "supervisor/files/sums.h"
#include "supervisor/node/datadir.h"
#include "supervisor/node/meta.h"
#include "supervisor/operator/json_text.h"
#include "supervisor/operator/time_text.h"

struct restore {
    struct config config;
    struct source *sources;
    size_t count;
    struct choice *buckets;
    uint64_t bucket_count;               /* of the restored node */
    uint64_t segments[BUCKET_COUNT_MAX]; /* of its logs; 0: there is none */
    struct until until;
    uint64_t high; /* the highest position or bound in the backups */
    struct log log;
    struct progress progress;
    char part[4096];   /* DIR/restoring */
    char copies[4200]; /* where logs are copied to and cut: there, or below it to be divided */
    struct buf sequences;
    struct schedule_count schedules;
    bool truncates[BUCKET_COUNT_MAX]; /* by bucket: --truncate names it */
    struct buf warnings;              /* lines */
};

/* A bucket's log. */
struct place {
    struct layout_path dir;
    struct wal_config wal; /* with the node that the backup's files name */
};

static bool check_config(const struct restore *restore);
static bool is_used(const struct restore *restore, const struct source *source);
static bool check_sources(struct restore *restore);
static bool choose(struct restore *restore);
static bool check_buckets(struct restore *restore);
static bool is_expected(const struct restore *restore, uint32_t bucket);
static bool check_count(struct restore *restore, bool is_given);
static bool is_divided(const struct restore *restore);
static bool check_until(struct restore *restore);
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
static bool adopt_bucket(struct restore *restore, uint32_t bucket);
static bool restore_files(struct restore *restore, uint32_t bucket);
static bool restore_file(struct restore *restore, uint32_t bucket, uint64_t segment,
                         const char *file);
static bool truncate_bucket(struct restore *restore, const struct place *place);
static void warn(struct restore *restore, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
static bool write_meta(struct restore *restore);
static void print_result(const struct restore *restore, bool json);
static void print_json(const struct restore *restore, uint64_t events);
static void release(struct restore *restore);

int restore_run(const struct options *options)
{
    struct restore restore = {.log = {.level = LOG_WARN, .proc = "restore"}};
    if (options->words_count < 2) {
        fprintf(stderr, "sierradb: expected a backup; see `sierradb restore --help`\n");
        return 2;
    }
    if (!cut_parse(options_get(options, "truncate"), restore.truncates) ||
        !divide_parse(options_get(options, "buckets"), &restore.bucket_count) ||
        !until_parse(&restore.until, options_get(options, "until")))
        return 2;
    restore.count = options->words_count - 1;
    restore.sources = calloc(restore.count, sizeof *restore.sources);
    ASSERT(restore.sources != NULL);
    for (size_t i = 0; i < restore.count; i++)
        restore.sources[i].store.dir = options->words[i + 1];
    umask(077);
    bool good = options_load_own(options, &restore.config) == ERR_OK && check_config(&restore);
    for (size_t i = 0; i < restore.count && good; i++)
        good = source_open(&restore.sources[i]);
    good = good && choose(&restore) && history_check(restore.sources, restore.count) &&
           check_buckets(&restore) &&
           check_count(&restore, options_get(options, "buckets") != NULL) &&
           check_until(&restore) && check_sources(&restore) && fill_dir(&restore);
    if (good) {
        print_result(&restore, options_get(options, "json") != NULL);
        fflush(stdout);
        until_warn(&restore.until);
    }
    if (good && restore.warnings.len > 0)
        fprintf(stderr, "%.*sThe restored data is incomplete.\n", (int)restore.warnings.len,
                (char *)restore.warnings.ptr);
    release(&restore);
    return good ? EXIT_SUCCESS : EXIT_FAILURE;
}

static void release(struct restore *restore)
{
    for (size_t i = 0; i < restore->count; i++)
        source_close(&restore->sources[i]);
    until_release(&restore->until);
    free(restore->sources);
    free(restore->buckets);
    buf_release(&restore->sequences);
    buf_release(&restore->warnings);
    config_release(&restore->config);
}

/* A replica with an old log can depose the leader of those that live, and newer events are lost. */
static bool check_config(const struct restore *restore)
{
    if (config_joins(&restore->config)) {
        fprintf(stderr, "sierradb: only a single node can be restored, and this one is to "
                        "join a cluster.\nIt needs no backup: the others send it everything.\n");
        return false;
    }
    if (restore->config.node.count == 1)
        return true;
    fprintf(stderr,
            "sierradb: node.count is %" PRIu32
            ": only a single node can be restored.\nA lost node of a cluster needs no "
            "backup: start it with an empty directory, and the others send it everything.\n",
            restore->config.node.count);
    return false;
}

/* --- the backups --- */

static bool is_used(const struct restore *restore, const struct source *source)
{
    for (uint32_t i = 0; i < restore->sources[0].meta->bucket_count; i++) {
        if (restore->buckets[i].source == source)
            return true;
    }
    return false;
}

/* Of several backups of one node, only the newest is read: it has all that the others have. */
static bool check_sources(struct restore *restore)
{
    struct buf error = {0};
    for (size_t i = 0; i < restore->count && error.len == 0; i++) {
        const struct source *source = &restore->sources[i];
        if (!is_used(restore, source))
            continue;
        progress_begin(&restore->progress, "check",
                       sums_bytes(buf_span(&source->store.sums), source->store.dir));
        if (sums_check(buf_span(&source->store.sums), source->store.dir, progress_told,
                       &restore->progress, &error))
            progress_end(&restore->progress);
    }
    bool good = error.len == 0;
    if (!good)
        source_refuse(&error);
    buf_release(&error);
    return good;
}

static bool choose(struct restore *restore)
{
    const struct meta *first = restore->sources[0].meta;
    restore->buckets = calloc(first->bucket_count, sizeof *restore->buckets);
    ASSERT(restore->buckets != NULL);
    for (size_t i = 0; i < restore->count; i++) {
        const struct source *source = &restore->sources[i];
        if (!uuid_equal(&source->meta->cluster_id, &first->cluster_id) ||
            source->meta->bucket_count != first->bucket_count ||
            source->meta->partition_count != first->partition_count) {
            fprintf(stderr, "sierradb: %s and %s are backups of different clusters\n",
                    restore->sources[0].store.dir, source->store.dir);
            return false;
        }
        for (uint32_t bucket = 0; bucket < first->bucket_count; bucket++) {
            const struct choice choice = choice_of(source, bucket);
            if (choice.idx > 0 && !choice_is_behind(&choice, &restore->buckets[bucket]))
                restore->buckets[bucket] = choice;
        }
    }
    return true;
}

/* No bucket is given up unless the operator names it. */
static bool check_buckets(struct restore *restore)
{
    const uint32_t count = restore->sources[0].meta->bucket_count;
    for (uint32_t i = count; i < BUCKET_COUNT_MAX; i++) {
        if (!restore->truncates[i])
            continue;
        fprintf(stderr, "sierradb: --truncate: there is no bucket %u; bucket.count is %u\n", i,
                count);
        return false;
    }
    bool all = true;
    for (uint32_t i = 0; i < count; i++) {
        const struct choice *choice = &restore->buckets[i];
        for (size_t k = 0; k < json_array_size(choice->warnings); k++) {
            const char *text = json_string_value(json_array_get(choice->warnings, k));
            warn(restore, "%s", text != NULL ? text : "");
        }
        if (choice->source != NULL || !is_expected(restore, i))
            continue;
        if (restore->truncates[i])
            warn(restore, "bucket %u is in none of the backups, and starts empty", i);
        else
            fprintf(stderr,
                    "sierradb: bucket %u is in none of these backups: name those of other nodes, "
                    "too. If there is none, --truncate %u starts it empty\n",
                    i, i);
        all = all && restore->truncates[i];
    }
    return all;
}

/* A node that was alone may have been told to run some buckets only. */
static bool is_expected(const struct restore *restore, uint32_t bucket)
{
    for (size_t i = 0; i < restore->count; i++) {
        const struct source *source = &restore->sources[i];
        bool incomplete = json_is_true(json_object_get(source->facts, "incomplete"));
        if (source->meta->node_count > 1 || source->meta->listed ||
            (incomplete && meta_had_log(source->meta, bucket)))
            return true;
    }
    return false;
}

static bool check_count(struct restore *restore, bool is_given)
{
    const struct meta *meta = restore->sources[0].meta;
    if (!is_given)
        restore->bucket_count = meta->bucket_count;
    else if (!divide_check(restore->bucket_count, meta))
        return false;
    bool all = true;
    for (uint32_t i = 0; i < meta->bucket_count && is_divided(restore); i++) {
        if (!restore->buckets[i].corrupt || restore->truncates[i])
            continue;
        fprintf(
            stderr,
            "sierradb: bucket %u is corrupt, and can't be divided. Leave out --buckets, or give "
            "up its events after its first corruption with --truncate %u\n",
            i, i);
        all = false;
    }
    return all;
}

static bool is_divided(const struct restore *restore)
{
    return restore->bucket_count != restore->sources[0].meta->bucket_count;
}

static bool check_until(struct restore *restore)
{
    for (size_t i = 0; i < restore->count; i++) {
        const struct source *source = &restore->sources[i];
        restore->high = max_u64(restore->high, source->position);
        if (is_used(restore, source))
            until_add_backup(&restore->until, source);
    }
    return until_check(&restore->until);
}

/* --- the directory --- */

static bool fill_dir(struct restore *restore)
{
    const char *dir = restore->config.dir;
    snprintf(restore->part, sizeof restore->part, "%s/" DATADIR_RESTORE_DIR, dir);
    snprintf(restore->copies, sizeof restore->copies, "%s%s", restore->part,
             is_divided(restore) ? "/undivided" : "");
    if (!target_take(dir, restore->part))
        return false;
    if (restore_buckets(restore) && write_meta(restore) && tree_give(restore->part, dir) &&
        tree_sync(restore->part))
        return target_publish(dir, restore->part);
    (void)tree_remove(restore->part); /* its room may be needed */
    fprintf(stderr, "Nothing was restored.\n");
    return false;
}

static bool restore_buckets(struct restore *restore)
{
    const uint32_t count = restore->sources[0].meta->bucket_count;
    uint64_t due = 0;
    for (uint32_t i = 0; i < count; i++) {
        if (restore->buckets[i].source != NULL)
            due += bucket_bytes(restore, i) * count_readings(restore, i);
    }
    progress_begin(&restore->progress, "restore", due);
    for (uint32_t i = 0; i < count && restore->until.position != 0; i++) {
        const struct choice *choice = &restore->buckets[i];
        if (choice->source == NULL)
            continue;
        const struct place place = place_of(restore, choice->source->store.dir, i);
        until_add_log(&restore->until, place.dir.text, &place.wal, choice, &restore->progress);
    }
    bool (*const steps[])(struct restore *, uint32_t) = {restore_bucket, decide_bucket,
                                                         finish_bucket};
    for (size_t step = 0; step < sizeof steps / sizeof steps[0]; step++) {
        for (uint32_t i = 0; i < count; i++) {
            if (restore->buckets[i].source != NULL && !steps[step](restore, i))
                return false;
        }
    }
    if (is_divided(restore) && !tree_remove(restore->copies))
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
    uint32_t readings = is_copied(restore, bucket) ? 1 : 0;
    if (restore->until.position != 0)
        readings++;
    if (is_divided(restore))
        readings += divide_passes((uint32_t)restore->bucket_count, restore->sources[0].meta);
    return readings;
}

/* A log that is divided whole is read where it is. */
static bool is_copied(const struct restore *restore, uint32_t bucket)
{
    const struct choice *choice = &restore->buckets[bucket];
    return !is_divided(restore) || restore->until.position != 0 || choice->warnings != NULL;
}

/* bucket: one of the backup's, or a child of one. */
static struct place place_of(const struct restore *restore, const char *root, uint32_t bucket)
{
    const uint32_t parent = bucket_of(bucket, restore->sources[0].meta->bucket_count);
    struct place place = {.wal = source_log(restore->buckets[parent].source, bucket)};
    place.wal.segment_bytes = restore->config.segment.size_bytes;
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
    if (is_copied(restore, bucket) && !restore_files(restore, bucket))
        return false;
    if (choice->source->meta->format >= DATA_FORMAT_ORDER)
        restore->high =
            max_u64(restore->high, adopt_read_high(place.dir.text, &place.wal, choice->segments));
    if (choice->corrupt && restore->truncates[bucket] && !truncate_bucket(restore, &place))
        return false;
    if (choice->source == NULL)
        return tree_remove(place.dir.text);
    return until_cut(&restore->until, place.dir.text, &place.wal, &restore->log, choice);
}

static bool decide_bucket(struct restore *restore, uint32_t bucket)
{
    const struct place place = log_of(restore, bucket);
    return until_decide(&restore->until, place.dir.text, &place.wal, &restore->buckets[bucket]);
}

static bool finish_bucket(struct restore *restore, uint32_t bucket)
{
    struct choice *choice = &restore->buckets[bucket];
    const struct place place = log_of(restore, bucket);
    if (!until_settle(&restore->until, place.dir.text, &place.wal, &restore->log, choice,
                      &restore->warnings))
        return false;
    restore->segments[bucket] = choice->segments;
    const struct divide divide = {.from = place.dir.text,
                                  .wal = &place.wal,
                                  .segments = choice->segments,
                                  .to = restore->part,
                                  .count = (uint32_t)restore->bucket_count,
                                  .log = &restore->log,
                                  .progress = &restore->progress};
    return !is_divided(restore) || (divide_bucket(&divide, restore->segments) &&
                                    (!is_copied(restore, bucket) || tree_remove(place.dir.text)));
}

static bool adopt_bucket(struct restore *restore, uint32_t bucket)
{
    struct place place = place_of(restore, restore->part, bucket);
    const struct choice *choice = &restore->buckets[bucket_of(bucket, place.wal.bucket_count)];
    place.wal.node = 0;
    place.wal.bucket_count = (uint32_t)restore->bucket_count;
    const struct adoption adoption = {.dir = place.dir.text,
                                      .config = &place.wal,
                                      .segments = restore->segments[bucket],
                                      .corrupt = choice->corrupt,
                                      .high = restore->high};
    bool read_only = false;
    if (!adopt_log(&adoption, &restore->log, &restore->sequences, &read_only))
        return false;
    if (choice->source->meta->format >= DATA_FORMAT_WORKERS)
        schedules_count(place.dir.text, &place.wal, adoption.segments, &restore->schedules);
    if (read_only)
        warn(restore,
             "bucket %u takes no appends, because its newest segment is corrupt. To give up all "
             "its events after the first corruption instead, restore with --truncate %u",
             bucket, bucket);
    return true;
}

static bool restore_files(struct restore *restore, uint32_t bucket)
{
    const struct choice *choice = &restore->buckets[bucket];
    const struct span sums = buf_span(&choice->source->store.sums);
    bool copied = true;
    for (uint64_t segment = 0; copied && segment < choice->segments; segment++) {
        const struct layout_name dir = layout_segment_file(bucket, segment, "");
        copied = tree_make(layout_path(restore->copies, dir.text).text) &&
                 restore_file(restore, bucket, segment, LAYOUT_LOG_FILE);
        if (!choice->corrupt || restore->truncates[bucket] ||
            !copy_is_corrupt(sums, bucket, segment))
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
    return !store_has(store, name.text) || store_get(store, name.text, restore->copies, &pace);
}

/* Where nothing is left, the bucket has no source any more. */
static bool truncate_bucket(struct restore *restore, const struct place *place)
{
    const uint32_t bucket = place->wal.bucket;
    struct choice *choice = &restore->buckets[bucket];
    struct log_end end = {.last.idx = choice->idx, .events = choice->events};
    for (uint64_t segment = 0; segment < choice->segments; segment++) {
        if (copy_is_corrupt(buf_span(&choice->source->store.sums), bucket, segment) &&
            !cut_log(place->dir.text, &place->wal, &restore->log, segment, &choice->segments, &end))
            return false;
    }
    warn(restore,
         "bucket %u is truncated: it keeps its first %" PRIu64 " events, of at least %" PRIu64,
         bucket, end.events, max_u64(end.events, choice->events));
    choice->idx = end.last.idx;
    choice->events = end.events;
    choice->corrupt = false;
    if (end.last.idx < LOG_BEGUN_IDX)
        choice->source = NULL;
    return true;
}

/* It is told at the end, where nobody overlooks it. */
static void warn(struct restore *restore, const char *format, ...)
{
    char text[400];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    buf_printf(&restore->warnings, "sierradb: warning: %s\n", text);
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
    roster_release(&meta->roster);
    meta_on_roster(meta);
    json_object_set_new(meta->json, "node", json_pack("{s:i, s:i}", "count", 1, "index", 0));
    json_object_set_new(meta->json, "replication", json_pack("{s:i}", "factor", 1));
    json_object_set_new(meta->json, "logs", logs);
    for (size_t i = 0; i < restore->count; i++)
        meta_raise_format(meta, restore->sources[i].meta->format);
    meta->dir = restore->part;
    bool written = meta_save(meta, &error) == ERR_OK;
    if (!written)
        fprintf(stderr, "sierradb: %.*s", (int)error.len, (char *)error.ptr);
    buf_release(&error);
    return written;
}

static void print_result(const struct restore *restore, bool json)
{
    const struct meta *meta = restore->sources[0].meta;
    uint64_t events = 0;
    for (uint32_t i = 0; i < meta->bucket_count; i++)
        events += restore->buckets[i].events;
    if (json) {
        print_json(restore, events);
        return;
    }
    printf("%s: restored %" PRIu64 " events (bucket.count %" PRIu64 ", partition.count %" PRIu32
           ")\n",
           restore->config.dir, events, restore->bucket_count, meta->partition_count);
    if (is_divided(restore))
        printf("The backup had bucket.count %" PRIu32 ". Set it to %" PRIu64
               " for this node: in its "
               "configuration file, or with SIERRADB_BUCKET_COUNT.\n",
               meta->bucket_count, restore->bucket_count);
    until_print(&restore->until, events);
    if (restore->schedules.waiting > 0)
        printf("Scheduled events that wait: %" PRIu64 ". Of these, %" PRIu64
               " are due, and fire as soon as the node starts.\n",
               restore->schedules.waiting, restore->schedules.due);
    if (restore->sequences.len > 0)
        printf("The last sequence of each partition:%.*s\n"
               "Subscribers with a later checkpoint are ahead of this data.\n",
               (int)restore->sequences.len, (char *)restore->sequences.ptr);
}

static void print_json(const struct restore *restore, uint64_t events)
{
    const struct meta *meta = restore->sources[0].meta;
    struct buf out = {0};
    buf_printf(&out, "{\"dir\":");
    json_text_quote_any(span_str(restore->config.dir), &out);
    buf_printf(&out,
               ",\"events\":%" PRIu64 ",\"bucket_count\":%" PRIu64 ",\"partition_count\":%" PRIu32
               ",\"last_sequences\":{",
               events, restore->bucket_count, meta->partition_count);
    /* " 4:17 20:3" becomes "4":17,"20":3. */
    for (size_t i = 0; i < restore->sequences.len; i++) {
        char c = (char)restore->sequences.ptr[i];
        if (c == ' ')
            buf_printf(&out, i > 0 ? ",\"" : "\"");
        else
            buf_printf(&out, c == ':' ? "\"%c" : "%c", c);
    }
    buf_printf(&out, "}");
    if (restore->schedules.waiting > 0)
        buf_printf(&out, ",\"schedules\":%" PRIu64 ",\"schedules_due\":%" PRIu64,
                   restore->schedules.waiting, restore->schedules.due);
    char asked[TIME_TEXT_LEN];
    if (restore->until.position != 0)
        buf_printf(&out,
                   ",\"position\":\"%" PRIu64 "\",\"undone_erasures\":%" PRIu64 ",\"until\":\"%s\"",
                   restore->until.position, restore->until.erasure_count,
                   time_text_print_zoned(restore->until.asked / POSITIONS_PER_MS, asked));
    printf("%.*s%s}\n", (int)out.len, (char *)out.ptr,
           restore->warnings.len > 0 ? ",\"incomplete\":true" : "");
    buf_release(&out);
}
