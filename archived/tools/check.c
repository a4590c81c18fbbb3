/* Runs `sierradb verify URL`, which downloads and checks every object of one generation.
 *
 * It reports an object that is corrupt or missing, a gap in a bucket's entries, a bucket with two
 * histories, one that ends long before the others, and an unreadable list of members. A leader may
 * merge objects meanwhile, so a missing one is a problem only if a new listing still has it. A
 * failure of the storage proves nothing about the archive, and exits with EXIT_NOT_RUN. */
#include <jansson.h>
#include <unistd.h>

#include "archived/storage/members.h"
#include "archived/tools/fetcher.h"
#include "archived/tools/forks.h"
#include "archived/tools/tools.h"
#include "common/cli/progress.h"
#include "common/cli/table.h"
#include "common/cli/terminal.h"
#include "common/clock.h"
#include "common/layout.h"

/* All leaders ship a cut within this time after one of them has. */
#define CUT_MS_MAX 60000

struct checking {
    struct archive *archive;
    struct fetch_queue queue;
    struct progress progress;
    json_t *problems;
};

static enum err check_objects(struct checking *checking, uint32_t bucket);
static void check_cuts(struct checking *checking);
static enum err check_members(struct checking *checking);
static void print_text(const struct checking *checking);
static void print_json(const struct checking *checking);

int check_run(struct archive *archive)
{
    if (!archive_choose(archive) || !archive_list(archive) || !archive_identify(archive))
        return EXIT_NOT_RUN;
    struct checking checking = {.archive = archive, .problems = json_array()};
    enum err err = check_members(&checking);
    fetch_queue_init(&checking.queue, fetcher_new(archive));
    check_cuts(&checking);
    progress_begin(&checking.progress, "verify", archive_bytes(archive));
    for (uint32_t i = 0; i < archive->bucket_count && err == ERR_OK; i++)
        err = check_objects(&checking, i);
    if (err == ERR_OK) {
        progress_end(&checking.progress);
        (archive->task->json ? print_json : print_text)(&checking);
    }
    const bool is_intact = json_array_size(checking.problems) == 0;
    json_decref(checking.problems);
    fetcher_free(checking.queue.fetcher);
    return err != ERR_OK ? EXIT_NOT_RUN : is_intact ? EXIT_SUCCESS : EXIT_FAILURE;
}

/* Reports a bucket that lacks its newest objects, which only the other buckets can show: `due` is
 * the latest cut that some bucket uploaded so long ago that all should have it. */
static void check_cuts(struct checking *checking)
{
    const struct archive *archive = checking->archive;
    const uint64_t interval_ms = archive->access->config->archive.interval_ms;
    const int64_t due_ms = (int64_t)clock_monotonic_ms() - CUT_MS_MAX - (int64_t)interval_ms;
    uint64_t due = 0;
    for (uint32_t bucket = 0; bucket < archive->bucket_count; bucket++) {
        for (size_t i = 0; i < listing_count(&archive->listings[bucket]); i++) {
            const struct listed *object = listing_at(&archive->listings[bucket], i);
            due = max_u64(due, object->stored_ms < due_ms ? object->name.position : 0);
        }
    }
    struct archive_text gap;
    for (uint32_t i = 0; i < archive->bucket_count; i++) {
        if (!archive_find_gap(archive, i, &gap) &&
            archive_bucket_cut(archive, i) + (CUT_MS_MAX * POSITIONS_PER_MS) < due)
            json_array_append_new(checking->problems,
                                  json_sprintf("bucket %" PRIu32
                                               " ends over a minute before another "
                                               "one: objects are missing, or aren't shipped",
                                               i));
    }
}

static enum err check_members(struct checking *checking)
{
    const struct archive *archive = checking->archive;
    struct members_folder folder = {0};
    const enum err err = members_read(archive->storage, archive->generation, &folder);
    if (err != ERR_OK)
        (void)archive_fail(archive);
    else if (folder.problem[0] != '\0')
        json_array_append_new(checking->problems, json_string(folder.problem));
    members_folder_release(&folder);
    return err;
}

/* Unpacks and checks all entries of a downloaded object. Returns ERR_EXISTS if its hash chain
 * contradicts the boundary of another object. */
static enum err check_object(const struct archive *archive, struct fetch *fetch,
                             struct boundaries *boundaries)
{
    struct object_reader *reader = &fetch->reader;
    struct wal_record record;
    bool agrees = true;
    enum err err = fetch->err;
    boundaries_seek(boundaries, fetch->name.after + 1);
    while (err == ERR_OK && reader->point.idx < fetch->name.last) {
        err = archive_next(archive, fetch->bucket, reader, &record, &fetch->problem);
        agrees &=
            err != ERR_OK || boundaries_match(boundaries, &archive->access->key, &reader->point);
    }
    return err == ERR_OK && !agrees ? ERR_EXISTS : err;
}

/* Lists the bucket again, and keeps `content`, which here marks the objects that were read. */
static enum err list_again(struct checking *checking, uint32_t bucket,
                           struct boundaries *boundaries)
{
    struct archive *archive = checking->archive;
    struct listing before = archive->listings[bucket];
    struct listing *listing = &archive->listings[bucket];
    *listing = (struct listing){0};
    fetch_queue_clear(&checking->queue);
    const enum err err = archive_list_bucket(archive, archive->storage, bucket);
    for (size_t i = 0; i < listing_count(listing); i++) {
        const struct listed *known = listing_find(&before, &listing_at(listing, i)->name);
        listing_at(listing, i)->content = known != NULL ? known->content : CONTENT_UNKNOWN;
    }
    listing_release(&before);
    boundaries_collect(boundaries, listing);
    return err != ERR_OK && !archive_fail(archive) ? err : ERR_OK;
}

/* Queues the unread objects from the index *ahead on, and returns the first in the queue, or NULL
 * when all are read. */
static struct fetch *next_object(struct checking *checking, uint32_t bucket, size_t *ahead)
{
    const struct listing *listing = &checking->archive->listings[bucket];
    for (; *ahead < listing_count(listing); ++*ahead) {
        const struct listed *object = listing_at(listing, *ahead);
        if (object->content == CONTENT_UNKNOWN &&
            !fetch_queue_add(&checking->queue, bucket, &object->name))
            break;
    }
    return fetch_queue_wait(&checking->queue);
}

/* Checks all objects of one bucket. Returns only errors of the storage; corruption goes into
 * `problems`. */
static enum err check_objects(struct checking *checking, uint32_t bucket)
{
    const struct listing *listing = &checking->archive->listings[bucket];
    struct archive_text problem;
    struct boundaries boundaries = {0};
    bool has_fork = forks_show_in_names(listing);
    enum err failed = ERR_OK;
    boundaries_collect(&boundaries, listing);
    size_t ahead = 0;
    for (struct fetch *fetch;
         failed == ERR_OK && (fetch = next_object(checking, bucket, &ahead)) != NULL;) {
        const struct object_name name = fetch->name;
        const enum err err = check_object(checking->archive, fetch, &boundaries);
        struct listed *object = listing_find(listing, &name);
        problem = fetch->problem;
        fetch_queue_pop(&checking->queue);
        object->content = CONTENT_SAME;
        progress_add(&checking->progress, object->bytes);
        has_fork |= err == ERR_EXISTS;
        if (err == ERR_NOTFOUND) {
            failed = list_again(checking, bucket, &boundaries);
            ahead = 0;
        }
        if (err == ERR_CORRUPT || (err == ERR_NOTFOUND && listing_find(listing, &name)))
            json_array_append_new(checking->problems, json_string(problem.text));
        if (err == ERR_AGAIN || err == ERR_IO || err == ERR_COLD) {
            fprintf(stderr, "sierradb: %s\n", problem.text);
            failed = err;
        }
    }
    fetch_queue_clear(&checking->queue);
    boundaries_release(&boundaries);
    if (archive_find_gap(checking->archive, bucket, &problem))
        json_array_append_new(checking->problems, json_string(problem.text));
    if (has_fork)
        json_array_append_new(checking->problems,
                              json_sprintf("bucket %" PRIu32
                                           " has more than one history: two stores "
                                           "have written to this generation",
                                           bucket));
    return failed;
}

/* --- The report --- */

static void print_text(const struct checking *checking)
{
    static const char *const titles[] = {"BUCKET", "OBJECTS", "ENTRIES", "BYTES", "CUT"};
    const struct archive *archive = checking->archive;
    const uint64_t cut = archive_cut(archive);
    struct table table;
    struct buf out = {0};
    table_init(&table, titles, sizeof titles / sizeof *titles, 0);
    for (uint32_t i = 0; i < archive->bucket_count; i++) {
        const struct listing *listing = &archive->listings[i];
        const uint64_t numbers[] = {i, listing_count(listing), listing_gapless_idx(listing),
                                    listing_bytes(listing), archive_bucket_cut(archive, i)};
        char (*row)[TABLE_CELL_LEN] = table_row(&table);
        for (size_t k = 0; k < sizeof numbers / sizeof *numbers; k++)
            (void)snprintf(row[k], TABLE_CELL_LEN, "%" PRIu64, numbers[k]);
    }
    table_print(&table, terminal_columns(STDOUT_FILENO), &out);
    printf("%s\n%.*s", archive_name(archive).text, (int)out.len, (char *)out.ptr);
    table_release(&table);
    buf_release(&out);
    for (size_t i = 0; i < json_array_size(checking->problems); i++)
        printf("%s\n", json_string_value(json_array_get(checking->problems, i)));
    if (json_array_size(checking->problems) > 0)
        printf("CORRUPTION found.\n");
    else if (cut != 0)
        printf("All is well. A restore gets the events up to %s.\n",
               archive_position_text(cut).text);
    else
        printf("All is well, but there is no consistent cut: a restore needs --all.\n");
}

static json_t *position_json(uint64_t position)
{
    return position != 0 ? json_sprintf("%" PRIu64, position) : json_null();
}

static void print_json(const struct checking *checking)
{
    const struct archive *archive = checking->archive;
    json_t *buckets = json_array();
    for (uint32_t i = 0; i < archive->bucket_count; i++) {
        const struct listing *listing = &archive->listings[i];
        json_array_append_new(buckets,
                              json_pack("{s:i, s:I, s:I, s:I, s:o}", "bucket", (int)i, "objects",
                                        (json_int_t)listing_count(listing), "entries",
                                        (json_int_t)listing_gapless_idx(listing), "bytes",
                                        (json_int_t)listing_bytes(listing), "position",
                                        position_json(archive_bucket_cut(archive, i))));
    }
    json_t *all = json_pack(
        "{s:b, s:s, s:o, s:o, s:O}", "ok", json_array_size(checking->problems) == 0, "generation",
        generation_name(archive->generation).text, "position", position_json(archive_cut(archive)),
        "buckets", buckets, "problems", checking->problems);
    json_dumpf(all, stdout, JSON_INDENT(2));
    putchar('\n');
    json_decref(all);
}
