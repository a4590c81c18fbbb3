/* `sierradb dump FILE`: any file of a data directory as text. It changes nothing and takes no lock,
 * so it may be used on a running node's files too (whose newest batch may look cut off then). */
#include "supervisor/files/dump.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>

#include "bucketd/core/log/deletion.h"
#include "bucketd/core/index/index.h"
#include "bucketd/core/log/format.h"
#include "bucketd/core/log/log.h"
#include "bucketd/core/runs/format.h"
#include "common/buf.h"
#include "common/stream_name.h"
#include "supervisor/files/disk_read.h"
#include "supervisor/files/dump_groups.h"
#include "supervisor/files/dump_json.h"
#include "supervisor/files/dump_prepares.h"
#include "supervisor/files/escaped.h"
#include "supervisor/files/run_files.h"

#define CHECKPOINT_AT FORMAT_BLOCK /* the first copy */

struct dump {
    bool payload, json;
    struct format_salt salt;
    struct buf scratch;
};

static int dump_file(struct dump *dump, const char *path);
static int dump_segment(struct dump *dump, const char *path, struct disk *disk, struct file *file,
                        const struct segment_header *header);
static void dump_header(const struct segment_header *header);
static void dump_checkpoint(struct disk *disk, struct file *file,
                            const struct segment_header *header);
static void dump_voter(const struct config_voter *voter);
static void on_batch(void *ctx, const struct batch_mark *mark);
static void on_record(void *ctx, uint64_t offset, const struct wal_record *record);
static void on_entry(void *ctx, const struct wal_entry *entry);
static void dump_config(const struct wal_entry *entry);
static void dump_events(struct dump *dump, const struct wal_entry *entry);
static void dump_deleted(const struct event_view *event);
static void on_problem(void *ctx, enum wal_problem kind, uint64_t offset, const char *what);
static int dump_whole(struct disk *disk, struct file *file, uint64_t magic, const char *path,
                      bool json);
static void print_line(void *ctx, const char *text);
static void print_bytes(const char *label, struct span bytes);

int dump_print(const char *path, bool payload, bool json)
{
    struct dump dump = {.payload = payload, .json = json};
    struct stat info;
    if (stat(path, &info) == 0 && S_ISDIR(info.st_mode)) {
        fprintf(stderr,
                "%s: expected a file of a data directory, such as meta.json or "
                "buckets/00000/segments/0000000000/data.evts, got a directory\n",
                path);
        return 2;
    }
    int status = dump_file(&dump, path);
    buf_release(&dump.scratch);
    return status;
}

static int dump_file(struct dump *dump, const char *path)
{
    struct disk *disk = disk_read_open_one(path, path);
    struct file *file = NULL;
    enum err err = disk->ops->open(disk, path, OPEN_READ, &file);
    if (err != ERR_OK) {
        if (err == ERR_NOTFOUND)
            fprintf(stderr, "%s: no such file\n", path);
        disk_read_close(disk);
        return 2;
    }
    struct segment_header header = {0};
    size_t got = 0;
    int status = 2;
    err = disk->ops->pread(disk, file, 0, &header, sizeof header, &got);
    if (err == ERR_OK && got == sizeof header && header.magic == SEGMENT_MAGIC)
        status = dump_segment(dump, path, disk, file, &header);
    else if (err == ERR_OK && header.magic == RUN_MAGIC)
        status = run_files_dump(path, dump->json);
    else if (err == ERR_OK)
        status = dump_whole(disk, file, header.magic, path, dump->json);
    disk->ops->close(disk, file);
    disk_read_close(disk);
    return status;
}

/* --- data.evts --- */

/* The header says whose file it is: a copy under any name can be dumped. */
static int dump_segment(struct dump *dump, const char *path, struct disk *disk, struct file *file,
                        const struct segment_header *header)
{
    if (dump->json)
        return dump_json_segment(path, disk, file, header, dump->payload);
    dump_header(header);
    dump_checkpoint(disk, file, header);
    char dir[32], name[64];
    snprintf(name, sizeof name, "%s/data.evts", wal_segment_dir(header->segment, dir));
    struct disk *one = disk_read_open_one(name, path);
    struct wal_scan scan = {.ctx = dump,
                            .on_batch = on_batch,
                            .on_record = on_record,
                            .on_entry = on_entry,
                            .on_problem = on_problem};
    dump->salt = (struct format_salt){
        .cluster_id = header->cluster_id, .bucket = header->bucket, .segment = header->segment};
    struct wal_scan_result result = {0};
    enum err err = wal_scan_segment(one, header->segment, &dump->salt, &scan, &result);
    disk_read_close(one);
    if (err != ERR_OK) {
        printf("stopped: %s\n", err_text(err));
        return err == ERR_CORRUPT ? 1 : 2;
    }
    if (result.sealed)
        printf("@%" PRIu64 " footer: batches %" PRIu64 ", entries %" PRIu64 ", events %" PRIu64
               ", idx %" PRIu64 "..%" PRIu64 ", chain %016" PRIx64 "\n",
               result.footer.data_end, result.footer.batches, result.footer.entries,
               result.footer.events, result.footer.first_idx, result.footer.last_idx,
               result.footer.last_chain);
    printf("%s, data end at %" PRIu64 ": batches %" PRIu64 ", entries %" PRIu64 ", events %" PRIu64
           ", last idx %" PRIu64 ", problems %" PRIu64 "\n",
           result.sealed ? "sealed" : "open", result.data_end, result.batches, result.entries,
           result.events, result.last_idx, result.problems);
    return result.problems == 0 ? 0 : 1;
}

static void dump_header(const struct segment_header *header)
{
    char id[UUID_TEXT_LEN];
    uuid_format(&header->cluster_id, id);
    printf("@0 segment %" PRIu64 ": cluster %.36s, node %" PRIu32 ", bucket %" PRIu32 " of %" PRIu32
           ", partitions %" PRIu32 ", format %" PRIu32 ", data from %" PRIu64
           ", configured size %" PRIu64 ", disk %016" PRIx64 "\n",
           header->segment, id, header->node, header->bucket, header->bucket_count,
           header->partition_count, header->version, header->data_start, header->segment_bytes,
           header->disk_id);
    if (header->edition != 0)
        printf("    written anew: edition %016" PRIx64 "\n", header->edition);
}

static void dump_checkpoint(struct disk *disk, struct file *file,
                            const struct segment_header *header)
{
    struct checkpoint checkpoint = {0};
    size_t got = 0;
    enum err err =
        disk->ops->pread(disk, file, CHECKPOINT_AT, &checkpoint, sizeof checkpoint, &got);
    if (err != ERR_OK || got < sizeof checkpoint || checkpoint.magic != CHECKPOINT_MAGIC) {
        printf("@%u checkpoint: unreadable\n", CHECKPOINT_AT);
        return;
    }
    printf("@%u checkpoint: term %" PRIu64 ", voted for %" PRIu64 ", idx %" PRIu64
           " of term %" PRIu64 ", chain %016" PRIx64 ", batch %" PRIu64 ", events %" PRIu64
           ", config idx %" PRIu64 ", commit hint %" PRIu64 "\n",
           CHECKPOINT_AT, checkpoint.term, checkpoint.voted_for, checkpoint.last_idx,
           checkpoint.last_term, checkpoint.last_chain, checkpoint.batch_no, checkpoint.events,
           checkpoint.config_idx, checkpoint.last_idx);
    const struct wal_stamps stamps = wal_checkpoint_stamps(&checkpoint);
    if (stamps.high != 0)
        printf("    positions: reached %" PRIu64 ", high %" PRIu64 "\n", stamps.reached,
               stamps.high);
    for (uint32_t i = 0; i < checkpoint.voters && i < FORMAT_VOTERS_MAX; i++)
        dump_voter(&checkpoint.voter[i]);
    for (uint32_t i = 0; i < checkpoint.partitions && i < header->partition_count; i++) {
        struct partition_state state = {0};
        uint64_t at = CHECKPOINT_AT + sizeof checkpoint + i * sizeof state;
        err = disk->ops->pread(disk, file, at, &state, sizeof state, &got);
        if (err != ERR_OK || got < sizeof state)
            return;
        printf("    partition %" PRIu32 ": next sequence %" PRIu64 "\n", state.partition,
               state.next_seq);
    }
}

static void dump_voter(const struct config_voter *voter)
{
    printf("    voter: node %" PRIu32 ", generation %" PRIu32, voter->node, voter->generation);
    if (voter->disk_id != 0)
        printf(", disk %016" PRIx64, voter->disk_id);
    printf("\n");
}

static void on_batch(void *ctx, const struct batch_mark *mark)
{
    (void)ctx;
    printf("@%" PRIu64 " batch %" PRIu64 ": bytes %" PRIu64 ", entries %" PRIu32
           ", behind idx %" PRIu64 " of term %" PRIu64 ", chain %016" PRIx64 ", term %" PRIu64
           ", voted for %" PRIu64 ", commit hint %" PRIu64 "\n",
           mark->offset, mark->number, mark->bytes, mark->entries, mark->before.idx,
           mark->before.term, mark->before.chain, mark->term, mark->voted_for, mark->commit_hint);
}

static void on_record(void *ctx, uint64_t offset, const struct wal_record *record)
{
    (void)ctx;
    if (record->kind == RECORD_CUT)
        printf("  @%" PRIu64 " cut: entries from idx %" PRIu64 " on are dead, by term %" PRIu64
               "\n",
               offset, record->from_idx, record->term);
    if (record->kind != RECORD_VOTE)
        return;
    printf("  @%" PRIu64 " vote: term %" PRIu64, offset, record->term);
    if (record->voted_for > 0)
        printf(", for node %" PRIu64, record->voted_for - 1);
    printf("\n");
}

static void on_entry(void *ctx, const struct wal_entry *entry)
{
    const struct entry_head *head = entry->head;
    printf("  @%" PRIu64 " entry %" PRIu64 ": %s, term %" PRIu64 ", bytes %zu, chain %016" PRIx64,
           entry->offset, head->idx, entry_traits(head->kind).label, head->term, entry->bytes.len,
           head->chain);
    switch (head->kind) {
    case ENTRY_TX:
        dump_events(ctx, entry);
        break;
    case ENTRY_CONFIG:
        dump_config(entry);
        break;
    case ENTRY_BOUND:
        printf(", position %" PRIu64 "\n", entry->position);
        break;
    case ENTRY_PREPARE:
        dump_prepare(entry->bytes, ((const struct dump *)ctx)->payload);
        break;
    case ENTRY_SETTLED:
        dump_settled(entry->bytes);
        break;
    case ENTRY_NOOP:
    case ENTRY_GROUP:
        printf("\n");
        break;
    }
    (void)dump_changes(wal_entry_changes(entry));
}

static void dump_config(const struct wal_entry *entry)
{
    struct config_body body;
    struct span voters;
    char id[UUID_TEXT_LEN];
    if (!wal_config_read(entry->bytes, &body, &voters))
        return; /* the scan has checked it */
    uuid_format(&body.group_id, id);
    printf(", group %.36s, bucket %" PRIu32 " of %" PRIu32 ", partitions %" PRIu32 "\n", id,
           body.bucket, body.bucket_count, body.partition_count);
    for (size_t at = 0; at < voters.len; at += sizeof(struct config_voter)) {
        struct config_voter voter;
        memcpy(&voter, voters.ptr + at, sizeof voter);
        dump_voter(&voter);
    }
}

static void dump_events(struct dump *dump, const struct wal_entry *entry)
{
    const struct entry_head *head = entry->head;
    struct event_view event;
    uint64_t at = 0;
    uint32_t offset = 0;
    while (wal_entry_event(entry, &at, &dump->scratch, &event, &offset) == ERR_OK) {
        char id[UUID_TEXT_LEN], when[32], key[UUID_TEXT_LEN], transaction[UUID_TEXT_LEN];
        if (offset == entry->offset) {
            struct uuid of_stream = stream_name_key(&event.partition_key, event.stream);
            uuid_format(&of_stream, key);
            uuid_format(&event.transaction_id, transaction);
            printf(", partition %u, events %" PRIu32 ", key %.36s, id %.36s\n", head->partition,
                   head->count, key, transaction);
        }
        time_t seconds = (time_t)(event.timestamp_ms / 1000);
        struct tm utc;
        gmtime_r(&seconds, &utc);
        strftime(when, sizeof when, "%Y-%m-%dT%H:%M:%S", &utc);
        uuid_format(&event.event_id, id);
        printf("    @%" PRIu32 " event %.36s: sequence %" PRIu64 ", version %" PRIu64 ", %s.%03uZ",
               offset, id, event.sequence, event.version, when,
               (unsigned)(event.timestamp_ms % 1000));
        print_bytes(", stream ", event.stream);
        print_bytes(", name ", event.name);
        if (event.tags.len > 0)
            print_bytes(", tags ", event.tags);
        printf(", metadata %zu, payload %zu", event.metadata.len, event.payload.len);
        if (event.position != 0)
            printf(", position %" PRIu64, event.position);
        if (event.events_in_all > 0)
            printf(", part of %" PRIu32 " events", event.events_in_all);
        printf("\n");
        dump_deleted(&event);
        if (dump->payload && event.metadata.len > 0) {
            print_bytes("        metadata ", event.metadata);
            printf("\n");
        }
        if (dump->payload && event.payload.len > 0) {
            print_bytes("        payload ", event.payload);
            printf("\n");
        }
    }
}

static void dump_deleted(const struct event_view *event)
{
    struct span list = event->deletes;
    struct deletion deletion;
    if (event->first > 0)
        printf("        first version %" PRIu64 ", before %" PRIu64 "\n", event->first,
               event->first_before);
    while (deletion_next(&list, &deletion)) {
        print_bytes("        deletes in ", deletion.stream);
        printf(": first version %" PRIu64 ", before %" PRIu64 ", erased below %" PRIu64,
               deletion.first, deletion.first_before, deletion.erased_below);
        for (size_t i = 0; i < deletion_version_count(deletion.versions); i++)
            printf("%s %" PRIu64, i == 0 ? " and" : "", deletion_version(deletion.versions, i));
        printf("\n");
    }
}

static void on_problem(void *ctx, enum wal_problem kind, uint64_t offset, const char *what)
{
    (void)ctx;
    printf("@%" PRIu64 " %s: %s\n", offset, kind == WAL_TORN ? "TORN" : "DAMAGED", what);
}

/* --- index files, meta.json --- */

static int dump_whole(struct disk *disk, struct file *file, uint64_t magic, const char *path,
                      bool json)
{
    struct buf bytes;
    if (disk_read_whole(disk, file, &bytes) != ERR_OK)
        return 2;
    int status = 2;
    size_t len = strlen(path);
    /* The magics of index files are text: "SRDB" and four more. */
    bool is_index = memcmp(&magic, "SRDB", 4) == 0 && magic != NEWEST_MAGIC;
    if (magic == GROUPS_MAGIC) {
        status = json ? dump_json_groups(buf_span(&bytes)) : dump_groups_file(buf_span(&bytes));
    } else if (magic == HOLDS_MAGIC) {
        status = json ? dump_json_holds(buf_span(&bytes)) : dump_holds_file(buf_span(&bytes));
    } else if (magic == ERASED_MAGIC && bytes.len >= sizeof(struct erased_header)) {
        printf(json ? "{\"type\":\"erased\",\"idx\":%" PRIu64 "}\n"
                    : "erasures are carried out up to idx %" PRIu64 "\n",
               load_u64(bytes.ptr + offsetof(struct erased_header, idx)));
        status = 0;
    } else if (is_index && json) {
        status = dump_json_index(buf_span(&bytes));
    } else if (is_index) {
        enum err err = index_dump(buf_span(&bytes), print_line, NULL);
        status = err == ERR_OK ? 0 : 1;
        if (err != ERR_OK)
            printf("DAMAGED: %s\n", err_text(err));
    } else if (len > 5 && strcmp(path + len - 5, ".json") == 0) {
        fwrite(bytes.ptr, 1, bytes.len, stdout);
        status = 0;
    } else {
        fprintf(stderr, "%s: neither a segment nor an index file (or its header is corrupt)\n",
                path);
    }
    buf_release(&bytes);
    return status;
}

static void print_line(void *ctx, const char *text)
{
    (void)ctx;
    puts(text);
}

/* In quotes, with everything that isn't printable ASCII as \xNN. */
static void print_bytes(const char *label, struct span bytes)
{
    struct buf text = {0};
    escaped_print(&text, bytes);
    printf("%s%.*s", label, (int)text.len, (char *)text.ptr);
    buf_release(&text);
}
