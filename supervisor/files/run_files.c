/* Checks the files of sorted runs. A running node may rewrite one meanwhile, so a failed check is
 * repeated. */
#include "supervisor/files/run_files.h"

#include <inttypes.h>
#include <jansson.h>
#include <stdio.h>

#include "bucketd/core/log/event.h"
#include "bucketd/core/runs/file.h"
#include "bucketd/readonly/disk_read.h"
#include "common/json_line.h"
#include "supervisor/files/escaped.h"

/* An erasure rewrites a part of a file in place, in far less time than a further read of that file
 * takes. */
#define TRIES 3U

struct sequence_range {
    uint64_t from, end;
};

struct verifying {
    struct disk *disk;
    const struct emptied_events *emptied;
    void (*on_wrong)(void *ctx, const char *name, bool is_outdated);
    void *ctx;
};

static void verify_name(void *ctx, const char *name);
static enum err check_content(const struct verifying *verifying, const struct run_file *file);
static bool is_emptied(const struct emptied_events *emptied, const struct event_view *event);
static void print_header(const struct run_header *header, bool json);
static void print_record(const struct stream_record *record, size_t stored_len, bool json);

void emptied_events_add(struct emptied_events *emptied, uint32_t partition, uint64_t sequence)
{
    while (BUF_COUNT(struct buf, &emptied->partitions) <= partition)
        BUF_PUSH(struct buf, &emptied->partitions, (struct buf){0});
    struct buf *ranges = BUF_ITEMS(struct buf, &emptied->partitions) + partition;
    const size_t count = BUF_COUNT(struct sequence_range, ranges);
    if (count > 0 && BUF_ITEMS(struct sequence_range, ranges)[count - 1].end == sequence)
        BUF_ITEMS(struct sequence_range, ranges)[count - 1].end++;
    else
        BUF_PUSH(struct sequence_range, ranges, ((struct sequence_range){sequence, sequence + 1}));
}

void emptied_events_release(struct emptied_events *emptied)
{
    for (size_t i = 0; i < BUF_COUNT(struct buf, &emptied->partitions); i++)
        buf_release(BUF_ITEMS(struct buf, &emptied->partitions) + i);
    buf_release(&emptied->partitions);
}

void run_files_verify(struct disk *disk, const struct emptied_events *emptied,
                      void (*on_wrong)(void *ctx, const char *name, bool is_outdated), void *ctx)
{
    struct verifying verifying = {disk, emptied, on_wrong, ctx};
    const enum err err = disk->ops->list(disk, RUNS_DIR, verify_name, &verifying);
    if (err != ERR_OK && err != ERR_NOTFOUND)
        on_wrong(ctx, ".", false);
}

static void verify_name(void *ctx, const char *name)
{
    struct verifying *verifying = ctx;
    char path[RUN_PATH_LEN];
    if (!run_file_path_of_name(name, path))
        return;
    enum err err = ERR_CORRUPT;
    for (unsigned tries = 0; tries < TRIES && err != ERR_OK && err != ERR_NOTFOUND; tries++) {
        struct run_file *file = NULL;
        uint64_t hash = 0;
        err = run_file_open(verifying->disk, path, &file);
        if (err != ERR_OK)
            continue;
        err = run_file_check(verifying->disk, file, UINT64_MAX, &hash);
        if (err == ERR_OK && file->header.has_copies && verifying->emptied->partitions.len > 0)
            err = check_content(verifying, file);
        run_file_free(file);
    }
    if (err != ERR_OK && err != ERR_NOTFOUND)
        verifying->on_wrong(verifying->ctx, name, err == ERR_CHANGED);
}

/* Returns ERR_CHANGED if the run has the content of an emptied event. Compaction takes content out
 * of the runs first, and the log was read before them. So that proves that the file is from before
 * a compaction. */
static enum err check_content(const struct verifying *verifying, const struct run_file *file)
{
    struct run_reader reader = {0};
    struct buf items = {0};
    struct stream_record record;
    enum err err = ERR_OK;
    run_reader_begin(&reader, file, 0);
    while (err == ERR_OK && (err = run_reader_next(&reader, verifying->disk, &record)) == ERR_OK) {
        items.len = 0;
        err = stream_record_unpack(&record, &items);
        for (size_t at = 0; err == ERR_OK && at < items.len;
             at += stream_record_item_len(items.ptr + at)) {
            struct event_read event;
            if (event_read(span_of(items.ptr + at, load_u32(items.ptr + at)), &event) &&
                (event.view.more & MORE_EMPTIED) == 0 &&
                is_emptied(verifying->emptied, &event.view))
                err = ERR_CHANGED;
        }
    }
    buf_release(&items);
    run_reader_release(&reader);
    return err == ERR_NOTFOUND ? ERR_OK : err;
}

static bool is_emptied(const struct emptied_events *emptied, const struct event_view *event)
{
    if (event->partition >= BUF_COUNT(struct buf, &emptied->partitions))
        return false;
    const struct buf *list = BUF_ITEMS(struct buf, &emptied->partitions) + event->partition;
    const struct sequence_range *ranges = BUF_ITEMS(struct sequence_range, list);
    for (size_t from = 0, to = BUF_COUNT(struct sequence_range, list); from < to;) {
        const size_t middle = from + ((to - from) / 2);
        if (event->sequence < ranges[middle].from)
            to = middle;
        else if (event->sequence >= ranges[middle].end)
            from = middle + 1;
        else
            return true;
    }
    return false;
}

int run_files_dump(const char *path, bool json)
{
    struct disk *disk = disk_read_open_one("run", path);
    struct run_file *file = NULL;
    struct run_reader reader = {0};
    struct buf items = {0};
    struct stream_record record;
    enum err err = run_file_open(disk, "run", &file);
    if (err == ERR_OK) {
        print_header(&file->header, json);
        run_reader_begin(&reader, file, 0);
    }
    while (err == ERR_OK && (err = run_reader_next(&reader, disk, &record)) == ERR_OK) {
        const size_t stored_len = record.stored.len;
        items.len = 0;
        err = stream_record_unpack(&record, &items);
        if (err == ERR_OK)
            print_record(&record, stored_len, json);
    }
    buf_release(&items);
    run_reader_release(&reader);
    if (file != NULL)
        run_file_free(file);
    disk_read_close(disk);
    if (err == ERR_NOTFOUND)
        return 0;
    if (json)
        json_line_print(json_pack("{s:s, s:s}", "type", "problem", "what", err_text(err)));
    else
        printf("DAMAGED: %s\n", err_text(err));
    return 1;
}

static void print_header(const struct run_header *header, bool json)
{
    const struct run_id *id = &header->id;
    const char *content = header->has_copies != 0 ? "events" : "addresses";
    if (json) {
        json_line_print(json_pack("{s:s, s:I, s:I, s:I, s:I, s:I, s:s, s:I}", "type", "run",
                                  "bucket", (json_int_t)id->bucket, "first_segment",
                                  (json_int_t)id->from, "last_segment", (json_int_t)id->to - 1,
                                  "first_hash", (json_int_t)header->hash_from, "last_hash",
                                  (json_int_t)header->hash_end - 1, "content", content, "items",
                                  (json_int_t)header->items));
        return;
    }
    printf("sorted run of %s: bucket %" PRIu64 ", segments %" PRIu64 "..%" PRIu64
           ", hashes %08" PRIx64 "..%08" PRIx64 ", items %" PRIu64 ", disk %016" PRIx64 "\n",
           content, id->bucket, id->from, id->to - 1, header->hash_from, header->hash_end - 1,
           header->items, id->disk_id);
}

/* Prints one stream record, which must be unpacked. An item begins with the length of its
 * copy, or 0 if it is only an address. JSON gets the name without escaped_print's quotes. */
static void print_record(const struct stream_record *record, size_t stored_len, bool json)
{
    struct buf name = {0};
    uint32_t copies = 0;
    for (size_t at = 0; at < record->stored.len;
         at += stream_record_item_len(record->stored.ptr + at))
        copies += load_u32(record->stored.ptr + at) != 0;
    escaped_print(&name, record->name);
    if (json)
        json_line_print(json_pack(
            "{s:s, s:I, s:s%, s:I, s:I, s:I, s:I, s:I, s:I}", "type", "bundle", "partition",
            (json_int_t)record->partition, "stream", name.ptr + 1, name.len - 2, "from_version",
            (json_int_t)record->begin, "next_version", (json_int_t)record->next, "trimmed_below",
            (json_int_t)record->first, "events", (json_int_t)copies, "addresses",
            (json_int_t)(record->count - copies), "bytes", (json_int_t)stored_len));
    else
        printf("partition %" PRIu32 ", stream %.*s: versions from %" PRIu64 ", next %" PRIu64
               ", trimmed below %" PRIu64 ", events %" PRIu32 ", addresses %" PRIu32
               ", bytes %zu\n",
               record->partition, (int)name.len, (const char *)name.ptr, record->begin,
               record->next, record->first, copies, record->count - copies, stored_len);
    buf_release(&name);
}
