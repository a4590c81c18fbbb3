/* Checks and prints the files of sorted runs (run_files.h). */
#include "supervisor/files/run_files.h"

#include <inttypes.h>
#include <jansson.h>
#include <stdio.h>

#include "bucketd/core/runs/file.h"
#include "supervisor/files/disk_read.h"
#include "supervisor/files/escaped.h"

/* An erasure rewrites a slot in far less time than a further read of its file takes. */
#define TRIES 3U

struct verifying {
    struct disk *disk;
    void (*on_corrupt)(void *ctx, const char *name);
    void *ctx;
};

static void verify_name(void *ctx, const char *name);
static void print_header(const struct run_header *header, bool json);
static void print_bundle(const struct bundle *bundle, size_t stored_len, bool json);
static void print_object(json_t *object);

void run_files_verify(struct disk *disk, void (*on_corrupt)(void *ctx, const char *name), void *ctx)
{
    struct verifying verifying = {disk, on_corrupt, ctx};
    const enum err err = disk->ops->list(disk, RUNS_DIR, verify_name, &verifying);
    if (err != ERR_OK && err != ERR_NOTFOUND)
        on_corrupt(ctx, ".");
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
        run_file_free(file);
    }
    if (err != ERR_OK && err != ERR_NOTFOUND)
        verifying->on_corrupt(verifying->ctx, name);
}

int run_files_dump(const char *path, bool json)
{
    struct disk *disk = disk_read_open_one("run", path);
    struct run_file *file = NULL;
    struct run_reader reader = {0};
    struct buf items = {0};
    struct bundle bundle;
    enum err err = run_file_open(disk, "run", &file);
    if (err == ERR_OK) {
        print_header(&file->header, json);
        run_reader_begin(&reader, file, 0);
    }
    while (err == ERR_OK && (err = run_reader_next(&reader, disk, &bundle)) == ERR_OK) {
        const size_t stored_len = bundle.stored.len;
        items.len = 0;
        err = bundle_unpack(&bundle, &items);
        if (err == ERR_OK)
            print_bundle(&bundle, stored_len, json);
    }
    buf_release(&items);
    run_reader_release(&reader);
    if (file != NULL)
        run_file_free(file);
    disk_read_close(disk);
    if (err == ERR_NOTFOUND)
        return 0;
    if (json)
        print_object(json_pack("{s:s, s:s}", "type", "problem", "what", err_text(err)));
    else
        printf("DAMAGED: %s\n", err_text(err));
    return 1;
}

static void print_header(const struct run_header *header, bool json)
{
    const struct run_id *id = &header->id;
    const char *content = header->has_copies != 0 ? "events" : "addresses";
    if (json) {
        print_object(json_pack("{s:s, s:I, s:I, s:I, s:I, s:I, s:s, s:I}", "type", "run", "bucket",
                               (json_int_t)id->bucket, "first_segment", (json_int_t)id->from,
                               "last_segment", (json_int_t)id->to - 1, "first_hash",
                               (json_int_t)header->hash_from, "last_hash",
                               (json_int_t)header->hash_end - 1, "content", content, "items",
                               (json_int_t)header->items));
        return;
    }
    printf("sorted run of %s: bucket %" PRIu64 ", segments %" PRIu64 "..%" PRIu64
           ", hashes %08" PRIx64 "..%08" PRIx64 ", items %" PRIu64 ", disk %016" PRIx64 "\n",
           content, id->bucket, id->from, id->to - 1, header->hash_from, header->hash_end - 1,
           header->items, id->disk_id);
}

/* It is unpacked. */
static void print_bundle(const struct bundle *bundle, size_t stored_len, bool json)
{
    struct buf name = {0};
    uint32_t copies = 0;
    for (size_t at = 0; at < bundle->stored.len; at += bundle_item_len(bundle->stored.ptr + at))
        copies += load_u32(bundle->stored.ptr + at) != 0;
    escaped_print(&name, bundle->name);
    if (json)
        print_object(json_pack(
            "{s:s, s:I, s:s%, s:I, s:I, s:I, s:I, s:I, s:I}", "type", "bundle", "partition",
            (json_int_t)bundle->partition, "stream", name.ptr + 1, name.len - 2, "from_version",
            (json_int_t)bundle->begin, "next_version", (json_int_t)bundle->next, "trimmed_below",
            (json_int_t)bundle->first, "events", (json_int_t)copies, "addresses",
            (json_int_t)(bundle->count - copies), "bytes", (json_int_t)stored_len));
    else
        printf("partition %" PRIu32 ", stream %.*s: versions from %" PRIu64 ", next %" PRIu64
               ", trimmed below %" PRIu64 ", events %" PRIu32 ", addresses %" PRIu32
               ", bytes %zu\n",
               bundle->partition, (int)name.len, (const char *)name.ptr, bundle->begin,
               bundle->next, bundle->first, copies, bundle->count - copies, stored_len);
    buf_release(&name);
}

static void print_object(json_t *object)
{
    json_dumpf(object, stdout, JSON_COMPACT);
    putchar('\n');
    json_decref(object);
}
