/* `sierradb verify [DIR]` reads meta.json, checks a backup's SHA256SUMS, and lets verify_bucket
 * check each bucket's files. If there are problems, it says what each bucket would do after a
 * start. The check can't be made if a split has switched to more buckets meanwhile. */
#include "supervisor/operator/verify.h"

#include <dirent.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "common/assert.h"
#include "common/cli/progress.h"
#include "common/cli/table.h"
#include "common/cli/terminal.h"
#include "common/datadir_write.h"
#include "common/generation.h"
#include "common/layout.h"
#include "supervisor/files/aside.h"
#include "supervisor/files/sums.h"
#include "supervisor/node/datadir.h"
#include "supervisor/node/meta.h"
#include "supervisor/node/swap.h"
#include "supervisor/files/tree.h"
#include "supervisor/files/verify_bucket.h"
#include "supervisor/operator/explain.h"

enum { BUCKET, SEGMENTS, ENTRIES, EVENTS, STREAMS, BYTES, INDEXES, PROBLEMS, COLUMNS };

struct verify {
    bool json;
    const char *dir;
    struct meta *meta;
    char *refused; /* why no node would start on the directory, or NULL */
    struct verify_bucket *buckets;
    size_t buckets_count;
    uint64_t bytes;
    struct progress progress;
    struct timespec started;
};

static int verify_dir(const char *dir, bool json);
static bool read_meta(struct verify *verify);
static void check_sums(struct verify *verify);
static bool find_buckets(struct verify *verify);
static uint64_t bucket_bytes(const char *dir);
static bool check_buckets(struct verify *verify);
static void print_table(const struct verify *verify);
static void fill_row(const struct verify_bucket *bucket, char row[COLUMNS][TABLE_CELL_LEN]);
static void print_problems(const struct verify_bucket *bucket);
static void print_set_aside(const struct verify_bucket *bucket);
static void print_effects(const struct verify *verify);
static const char *effect_of(const struct verify_bucket *bucket);
static void print_json(const struct verify *verify);
static json_t *json_of_bucket(const struct verify_bucket *bucket);
static double seconds_since(const struct timespec *from);

int verify_run(const struct options *options)
{
    struct config config = {0};
    if (options->words_count > 2) {
        fprintf(stderr, "sierradb: expected one directory; see `sierradb verify --help`\n");
        return 2;
    }
    if (options->words_count == 2)
        return verify_dir(options->words[1], options_get(options, "json") != NULL);
    int status = 2;
    if (options_load_config(options, &config) == ERR_OK)
        status = verify_dir(config.dir, options_get(options, "json") != NULL);
    config_release(&config);
    return status;
}

static int verify_dir(const char *dir, bool json)
{
    struct verify verify = {.json = json, .dir = dir};
    int status = 2;
    clock_gettime(CLOCK_MONOTONIC, &verify.started);
    const bool is_checked = read_meta(&verify) && find_buckets(&verify) && check_buckets(&verify);
    if (verify.meta != NULL && swap_read_count(dir) > verify.meta->bucket_count) {
        fprintf(stderr, "sierradb: the store has switched to more buckets meanwhile, so these "
                        "results are void: run the command again\n");
    } else if (is_checked) {
        status = verify.refused != NULL;
        for (size_t i = 0; i < verify.buckets_count; i++)
            status |= verify.buckets[i].problems > 0;
        if (verify.json)
            print_json(&verify);
        else
            print_table(&verify);
    }
    for (size_t i = 0; i < verify.buckets_count; i++) {
        free((char *)(uintptr_t)verify.buckets[i].dir);
        verify_bucket_release(&verify.buckets[i]);
    }
    free(verify.buckets);
    free(verify.refused);
    if (verify.meta != NULL)
        meta_close(verify.meta);
    return status;
}

/* --- what there is to check --- */

static bool read_meta(struct verify *verify)
{
    struct buf error = {0};
    if (!explain_dir(verify->dir, false))
        return false;
    enum err err = meta_read(verify->dir, &verify->meta, &error);
    if (err == ERR_OK)
        err = swap_check_complete(verify->meta, &error);
    fprintf(stderr, "%.*s", (int)error.len, (char *)error.ptr);
    buf_clear(&error, 0);
    if (err == ERR_OK && datadir_check_numbers(verify->dir, &error) != ERR_OK)
        verify->refused = strndup((char *)error.ptr, error.len - 1); /* The newline is dropped. */
    buf_release(&error);
    if (err == ERR_OK && verify->refused == NULL)
        check_sums(verify);
    return err == ERR_OK;
}

/* Checks the files against SHA256SUMS, which only a backup has. Its last line is that of
 * backup.json, so a file without that line is cut short. */
static void check_sums(struct verify *verify)
{
    struct buf sums = {0}, wrong = {0};
    char sum[SUM_TEXT_SIZE];
    const enum err err = sums_read(verify->dir, &sums);
    if (err == ERR_OK && sums_find(buf_span(&sums), DATADIR_BACKUP_FILE, sum)) {
        progress_begin(&verify->progress, "check of sums",
                       sums_bytes(buf_span(&sums), verify->dir));
        (void)sums_check(buf_span(&sums), verify->dir, progress_told, &verify->progress, &wrong);
        progress_end(&verify->progress);
    } else if (err == ERR_OK ||
               tree_find(layout_path(verify->dir, DATADIR_BACKUP_FILE).text) == ERR_OK) {
        buf_printf(&wrong, "%s/" SUMS_FILE ": %s, so the backup may lack files", verify->dir,
                   err == ERR_NOTFOUND ? "missing" : "damaged");
    }
    if (wrong.len > 0)
        verify->refused = strndup((char *)wrong.ptr, wrong.len);
    buf_release(&sums);
    buf_release(&wrong);
}

/* Finds the buckets that have a directory, or have had a log. Other nodes hold the rest. */
static bool find_buckets(struct verify *verify)
{
    const struct meta *meta = verify->meta;
    verify->buckets = calloc(meta->bucket_count, sizeof *verify->buckets);
    ASSERT(verify->buckets != NULL);
    for (uint32_t i = 0; i < meta->bucket_count; i++) {
        const struct layout_path path = layout_bucket(verify->dir, i);
        const char *dir = path.text;
        struct stat stat_of;
        bool exists = stat(dir, &stat_of) == 0 && S_ISDIR(stat_of.st_mode);
        if (!exists && !meta_had_log(meta, i))
            continue;
        verify->buckets[verify->buckets_count++] = (struct verify_bucket){
            .bucket = i,
            .bucket_count = meta->bucket_count,
            .partition_count = meta->partition_count,
            .cluster_id = meta->cluster_id,
            .dir = strdup(dir),
            .node = meta->node_index,
            .replica_count = (uint32_t)min_u64(meta->node_count, meta->replication_factor),
            .listed = meta->listed,
            .had_log = meta_had_log(meta, i),
            .is_backup = access(layout_path(verify->dir, DATADIR_BACKUP_FILE).text, F_OK) == 0,
            .is_original = meta->generation == GENERATION_INITIAL,
            .on_read = progress_told,
            .ctx = &verify->progress,
        };
        verify->bytes += bucket_bytes(dir);
    }
    /* A node of a cluster may hold no replica, and `restore --truncate` may leave no log. */
    const bool is_restored =
        meta->generation != GENERATION_NONE && meta->generation != GENERATION_INITIAL;
    if (verify->buckets_count > 0 || meta->listed || meta->node_count > meta->replication_factor ||
        is_restored)
        return true;
    fprintf(stderr, "%s/buckets: no bucket's directory there\n", verify->dir);
    return false;
}

static uint64_t bucket_bytes(const char *dir)
{
    char path[8192];
    uint64_t bytes = 0;
    snprintf(path, sizeof path, "%s/segments", dir);
    DIR *segments = opendir(path);
    for (struct dirent *entry; segments != NULL && (entry = readdir(segments)) != NULL;) {
        snprintf(path, sizeof path, "%s/segments/%s/data.evts", dir, entry->d_name);
        bytes += tree_data_end(path);
    }
    if (segments != NULL)
        closedir(segments);
    return bytes;
}

static bool check_buckets(struct verify *verify)
{
    progress_begin(&verify->progress, "verify", verify->bytes);
    for (size_t i = 0; i < verify->buckets_count; i++) {
        struct verify_bucket *bucket = &verify->buckets[i];
        enum err err = verify_bucket(bucket);
        if (err != ERR_OK) {
            fprintf(stderr, "%s: %s\n", bucket->dir, err_text(err));
            return false;
        }
    }
    progress_end(&verify->progress);
    return true;
}

/* --- the report --- */

static void print_table(const struct verify *verify)
{
    static const char *const titles[COLUMNS] = {"BUCKET",  "SEGMENTS", "ENTRIES", "EVENTS",
                                                "STREAMS", "BYTES",    "INDEXES", "PROBLEMS"};
    static const uint8_t spare[] = {ENTRIES, INDEXES, SEGMENTS};
    struct verify_bucket sum = {0};
    struct table table;
    struct buf out = {0};
    table_init(&table, titles, COLUMNS, 0);
    table.spare = spare;
    table.spare_count = sizeof spare;
    for (size_t i = 0; i < verify->buckets_count; i++) {
        const struct verify_bucket *bucket = &verify->buckets[i];
        char (*row)[TABLE_CELL_LEN] = table_row(&table);
        fill_row(bucket, row);
        snprintf(row[BUCKET], TABLE_CELL_LEN, "%" PRIu32, bucket->bucket);
        sum.segments += bucket->segments;
        sum.entries += bucket->entries;
        sum.events += bucket->events;
        sum.streams += bucket->streams;
        sum.bytes += bucket->bytes;
        sum.indexes += bucket->indexes;
        sum.torn += bucket->torn;
        sum.running |= bucket->running;
        sum.problems += bucket->problems;
    }
    char (*last)[TABLE_CELL_LEN] = table_row(&table);
    fill_row(&sum, last);
    snprintf(last[BUCKET], TABLE_CELL_LEN, "all");
    table_print(&table, terminal_columns(STDOUT_FILENO), &out);
    fwrite(out.ptr, 1, out.len, stdout);
    table_release(&table);
    buf_release(&out);
    for (size_t i = 0; i < verify->buckets_count; i++)
        print_problems(&verify->buckets[i]);
    if (sum.running)
        printf("A node runs on it: what came meanwhile was not checked\n");
    if (sum.torn > 0)
        printf("%" PRIu64
               " newest segments end with an unfinished write; the next start removes it\n",
               sum.torn);
    for (size_t i = 0; i < verify->buckets_count; i++)
        print_set_aside(&verify->buckets[i]);
    if (verify->refused != NULL)
        printf("%s\n", verify->refused);
    bool well = sum.problems == 0 && verify->refused == NULL;
    printf("%s (%.1f s)\n", well ? "All is well." : "CORRUPTION found.",
           seconds_since(&verify->started));
    if (!well)
        print_effects(verify);
}

static void fill_row(const struct verify_bucket *bucket, char row[COLUMNS][TABLE_CELL_LEN])
{
    const uint64_t numbers[COLUMNS] = {
        [SEGMENTS] = bucket->segments, [ENTRIES] = bucket->entries, [EVENTS] = bucket->events,
        [STREAMS] = bucket->streams,   [BYTES] = bucket->bytes,     [INDEXES] = bucket->indexes,
        [PROBLEMS] = bucket->problems,
    };
    for (unsigned c = SEGMENTS; c < COLUMNS; c++)
        snprintf(row[c], TABLE_CELL_LEN, "%" PRIu64 "%s", numbers[c],
                 c == INDEXES && bucket->indexes_missing > 0 ? " (some missing)" : "");
}

/* Mentions quarantined logs. They don't count as problems of the bucket any more. */
static void print_set_aside(const struct verify_bucket *bucket)
{
    struct aside aside = aside_find(bucket->dir);
    if (aside.count > 0)
        printf("bucket %" PRIu32 ": %u corrupt logs were quarantined (%s/damaged-*, %.1f MB): not "
               "checked, and no start reads them\n",
               bucket->bucket, aside.count, bucket->dir, (double)aside.bytes / 1e6);
}

static void print_effects(const struct verify *verify)
{
    if (verify->refused != NULL)
        printf("No node starts on this directory.\n");
    for (size_t i = 0; i < verify->buckets_count; i++) {
        const struct verify_bucket *bucket = &verify->buckets[i];
        if (bucket->problems > 0)
            printf("After a start, bucket %" PRIu32 ": %s.\n", bucket->bucket, effect_of(bucket));
        /* Nothing tells a later record from a log that has lost its end. */
        if (bucket->is_behind_record)
            printf("If nothing was lost, and only %s/segments/newest is from a later copy of the "
                   "directory, stop the node and remove that file.\n",
                   bucket->dir);
    }
}

/* Returns what the bucket will do when a node starts on these files. */
static const char *effect_of(const struct verify_bucket *bucket)
{
    if (bucket->problems == 0)
        return "all is well";
    if (bucket->problems == bucket->harmless)
        return "no event is lost";
    if (bucket->has_outside_link)
        return "it can't read what the links point to";
    if (bucket->has_lost_content)
        return "events that it never deleted read as $erased";
    if (bucket->foreign)
        return "it doesn't start, since its log belongs to another one";
    if (bucket->replica_count > 1)
        return "intact data can be read, the rest comes from the other nodes";
    if (bucket->end_damaged)
        return "intact data can be read, the rest gives errors, and it takes no appends";
    return "intact data can be read, the rest gives errors";
}

static void print_problems(const struct verify_bucket *bucket)
{
    for (size_t i = 0; i < bucket->list_count; i++) {
        const struct verify_problem *problem = &bucket->list[i];
        char dir[32];
        if (strcmp(problem->file, VERIFY_LINK) == 0)
            printf("%s\n", problem->what);
        else if (strcmp(problem->file, VERIFY_RUNS) == 0)
            printf("%s/segments/%s: %s\n", bucket->dir, problem->file, problem->what);
        else
            printf("%s/%s/%s, offset %" PRIu64 ": %s\n", bucket->dir,
                   wal_segment_dir(problem->segment, dir), problem->file, problem->offset,
                   problem->what);
    }
    if (bucket->problems > bucket->list_count)
        printf("bucket %" PRIu32 ": and %" PRIu64 " more\n", bucket->bucket,
               bucket->problems - bucket->list_count);
    if (bucket->blanks > 0)
        printf("note: bucket %" PRIu32 ": %" PRIu64 " events, from segment %" PRIu64
               " on, read as $erased, though no deletion in this log covers them. %s a segment is "
               "from another copy of the store: put the right one back, from a backup or a "
               "replica\n",
               bucket->bucket, bucket->blanks, bucket->blanks_segment,
               bucket->has_lost_content ? "So"
                                        : "A rescue, a restore, a replica's lag or a deletion "
                                          "during a backup or this check explains that. Otherwise");
}

static void print_json(const struct verify *verify)
{
    json_t *buckets = json_array();
    bool ok = verify->refused == NULL, running = false;
    for (size_t i = 0; i < verify->buckets_count; i++) {
        json_t *bucket = json_of_bucket(&verify->buckets[i]);
        json_object_set_new(bucket, "after_start", json_string(effect_of(&verify->buckets[i])));
        json_array_append_new(buckets, bucket);
        ok = ok && verify->buckets[i].problems == 0;
        running |= verify->buckets[i].running;
    }
    json_t *root = json_pack("{s:b, s:b, s:o?, s:f, s:o}", "running", running, "ok", (int)ok, "dir",
                             json_string(verify->dir), "seconds", seconds_since(&verify->started),
                             "buckets", buckets);
    ASSERT(root != NULL);
    if (verify->refused != NULL)
        json_object_set_new(root, "refused", json_string(verify->refused));
    json_dumpf(root, stdout, JSON_INDENT(2));
    putchar('\n');
    json_decref(root);
}

static json_t *json_of_bucket(const struct verify_bucket *bucket)
{
    json_t *problems = json_array();
    for (size_t i = 0; i < bucket->list_count; i++) {
        const struct verify_problem *problem = &bucket->list[i];
        json_array_append_new(problems,
                              json_pack("{s:s, s:I, s:I, s:s}", "file", problem->file, "segment",
                                        (json_int_t)problem->segment, "offset",
                                        (json_int_t)problem->offset, "what", problem->what));
    }
    struct aside aside = aside_find(bucket->dir);
    return json_pack(
        "{s:I, s:I, s:I, s:I, s:I, s:I, s:I, s:I, s:I, s:I, s:o, s:i, s:I}", "bucket",
        (json_int_t)bucket->bucket, "segments", (json_int_t)bucket->segments, "entries",
        (json_int_t)bucket->entries, "events", (json_int_t)bucket->events, "streams",
        (json_int_t)bucket->streams, "bytes", (json_int_t)bucket->bytes, "indexes",
        (json_int_t)bucket->indexes, "indexes_missing", (json_int_t)bucket->indexes_missing, "torn",
        (json_int_t)bucket->torn, "problem_count", (json_int_t)bucket->problems, "problems",
        problems, "set_aside", (int)aside.count, "unexplained_erased", (json_int_t)bucket->blanks);
}

static double seconds_since(const struct timespec *from)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)(now.tv_sec - from->tv_sec) + (double)(now.tv_nsec - from->tv_nsec) / 1e9;
}
