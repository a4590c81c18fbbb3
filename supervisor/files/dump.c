/* `sierradb dump FILE`: the walk over any file of a data directory, and its printer for text. It
 * changes nothing and takes no lock, so it may be used on a running node's files too (whose newest
 * batch may look cut off then). */
#include "supervisor/files/dump.h"

#include <inttypes.h>
#include <stdio.h>
#include <sys/stat.h>
#include <time.h>

#include "bucketd/core/index/index.h"
#include "bucketd/core/runs/format.h"
#include "bucketd/core/tables/format.h"
#include "bucketd/readonly/disk_read.h"
#include "common/assert.h"
#include "supervisor/files/dump_groups.h"
#include "supervisor/files/dump_json.h"
#include "supervisor/files/dump_prepares.h"
#include "supervisor/files/escaped.h"
#include "supervisor/files/run_files.h"
#include "supervisor/files/table_files.h"

#define CHECKPOINT_AT FORMAT_BLOCK /* the first copy */

/* A value of a line of text. */
struct text_field {
    const char *key;
    size_t at, len; /* in the line's texts */
    bool is_set;    /* it isn't 0 or empty */
};

static int dump_file(struct dump *dump, const char *path);
static int dump_segment(struct dump *dump, const char *path, struct disk *disk, struct file *file,
                        const struct segment_header *header);
static void dump_header(const struct dump *dump, const struct segment_header *header);
static void dump_checkpoint(const struct dump *dump, struct disk *disk, struct file *file,
                            const struct segment_header *header);
static void put_voters(struct dump_line *line, struct span voters);
static void dump_result(const struct dump *dump, const struct wal_scan_result *result);
static void on_batch(void *ctx, const struct batch_mark *mark);
static void on_record(void *ctx, uint64_t offset, const struct wal_record *record);
static void on_entry(void *ctx, const struct wal_entry *entry);
static void dump_config(struct dump_line *line, struct span record);
static void on_problem(void *ctx, enum wal_problem kind, uint64_t offset, const char *what);
static int dump_whole(const struct dump *dump, const char *path, struct disk *disk,
                      struct file *file, uint64_t magic);
static void text_put(struct dump_line *line, const char *key, struct dump_value value);
static void format_value(struct buf *out, struct dump_value value);
static void text_end(struct dump_line *line, const char *layout, struct dump_line *parent);
static void fill_layout(struct buf *out, const struct dump_line *line, const char *layout);
static const struct text_field *find_field(const struct dump_line *line, struct span key);
static void fill_unnamed(struct buf *out, const struct dump_line *line, const char *layout);
static enum err text_index_file(struct span bytes);
static void print_line(void *ctx, const char *text);

static const struct dump_printer text_printer = {
    .form = DUMP_TEXT,
    .put = text_put,
    .end = text_end,
    .changes = dump_changes,
    .groups_file = dump_groups_file,
    .index_file = text_index_file,
};

int dump_print(const char *path, bool payload, bool json)
{
    struct dump dump = {.printer = json ? &dump_json_printer : &text_printer, .payload = payload};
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
        status = run_files_dump(path, dump->printer->form == DUMP_JSON);
    else if (err == ERR_OK && header.magic == TABLE_MAGIC)
        status = table_files_dump(path, dump->printer->form == DUMP_JSON);
    else if (err == ERR_OK)
        status = dump_whole(dump, path, disk, file, header.magic);
    disk->ops->close(disk, file);
    disk_read_close(disk);
    return status;
}

/* --- data.evts --- */

/* The header says whose file it is: a copy under any name can be dumped. */
static int dump_segment(struct dump *dump, const char *path, struct disk *disk, struct file *file,
                        const struct segment_header *header)
{
    dump_header(dump, header);
    dump_checkpoint(dump, disk, file, header);
    char dir[32], name[64];
    snprintf(name, sizeof name, "%s/data.evts", wal_segment_dir(header->segment, dir));
    struct disk *one = disk_read_open_one(name, path);
    struct wal_scan scan = {.ctx = dump,
                            .on_batch = on_batch,
                            .on_record = on_record,
                            .on_entry = on_entry,
                            .on_problem = on_problem};
    struct format_salt salt = {
        .cluster_id = header->cluster_id, .bucket = header->bucket, .segment = header->segment};
    struct wal_scan_result result = {0};
    enum err err = wal_scan_segment(one, header->segment, &salt, &scan, &result);
    disk_read_close(one);
    if (err != ERR_OK) {
        dump_problem(dump, "stopped", err_text(err), "stopped: {what}");
        return err == ERR_CORRUPT ? 1 : 2;
    }
    dump_result(dump, &result);
    return result.problems == 0 ? 0 : 1;
}

static void dump_header(const struct dump *dump, const struct segment_header *header)
{
    struct dump_line line = dump_begin(dump, "segment");
    dump_put(&line, "segment", dump_number(header->segment));
    dump_put(&line, "cluster", dump_uuid(&header->cluster_id));
    dump_put(&line, "node", dump_number(header->node));
    dump_put(&line, "bucket", dump_number(header->bucket));
    dump_put(&line, "bucket_count", dump_number(header->bucket_count));
    dump_put(&line, "partition_count", dump_number(header->partition_count));
    dump_put(&line, "format", dump_number(header->version));
    dump_put(&line, "data_start", dump_number(header->data_start));
    dump_put(&line, "segment_bytes", dump_number(header->segment_bytes));
    dump_put(&line, "disk", dump_as(DUMP_HASH, header->disk_id));
    dump_put_in(DUMP_TEXT, &line, "edition", dump_as(DUMP_HASH, header->edition));
    dump_end(&line, "@0 segment {segment}: cluster {cluster}, node {node}, "
                    "bucket {bucket} of {bucket_count}, partitions {partition_count}, "
                    "format {format}, data from {data_start}, configured size {segment_bytes}, "
                    "disk {disk}[edition:\n    written anew: edition {edition}]");
}

static void dump_checkpoint(const struct dump *dump, struct disk *disk, struct file *file,
                            const struct segment_header *header)
{
    struct checkpoint checkpoint = {0};
    size_t got = 0;
    enum err err =
        disk->ops->pread(disk, file, CHECKPOINT_AT, &checkpoint, sizeof checkpoint, &got);
    if (err != ERR_OK || got < sizeof checkpoint || checkpoint.magic != CHECKPOINT_MAGIC) {
        struct dump_line line = dump_begin(dump, "damaged");
        dump_put(&line, "offset", dump_number(CHECKPOINT_AT));
        dump_put(&line, "what", dump_word("the checkpoint is unreadable"));
        dump_end(&line, "@{offset} checkpoint: unreadable");
        return;
    }
    struct dump_line line = dump_begin(dump, "checkpoint");
    dump_put_in(DUMP_TEXT, &line, "offset", dump_number(CHECKPOINT_AT));
    dump_put(&line, "term", dump_number(checkpoint.term));
    dump_put(&line, "voted_for", dump_as(DUMP_VOTE, checkpoint.voted_for));
    dump_put(&line, "last_idx", dump_number(checkpoint.last_idx));
    dump_put(&line, "last_term", dump_number(checkpoint.last_term));
    dump_put(&line, "chain", dump_as(DUMP_HASH, checkpoint.last_chain));
    dump_put(&line, "batch", dump_number(checkpoint.batch_no));
    dump_put(&line, "events", dump_number(checkpoint.events));
    dump_put(&line, "config_idx", dump_number(checkpoint.config_idx));
    dump_put(&line, "commit_hint", dump_number(checkpoint.last_idx));
    dump_put(&line, "reached", dump_as(DUMP_POSITION, wal_checkpoint_stamps(&checkpoint).reached));
    dump_put(&line, "high", dump_as(DUMP_POSITION, checkpoint.high));
    put_voters(&line, span_of(checkpoint.voter, min_u64(checkpoint.voters, FORMAT_VOTERS_MAX) *
                                                    sizeof *checkpoint.voter));
    dump_put(&line, "partitions", dump_as(DUMP_LIST, 0));
    for (uint32_t i = 0; i < checkpoint.partitions && i < header->partition_count; i++) {
        struct partition_state state = {0};
        uint64_t at = CHECKPOINT_AT + sizeof checkpoint + i * sizeof state;
        err = disk->ops->pread(disk, file, at, &state, sizeof state, &got);
        if (err != ERR_OK || got < sizeof state)
            break;
        struct dump_line item = dump_begin_item(&line);
        dump_put(&item, "partition", dump_number(state.partition));
        dump_put(&item, "next_sequence", dump_number(state.next_seq));
        dump_add_item(&line, &item, "\n    partition {partition}: next sequence {next_sequence}");
    }
    dump_end(&line, "@{offset} checkpoint: term {term}, voted for {voted_for}, "
                    "idx {last_idx} of term {last_term}, chain {chain}, batch {batch}, "
                    "events {events}, config idx {config_idx}, commit hint {commit_hint}"
                    "[high:\n    positions: reached {reached}, high {high}]{voters}{partitions}");
}

static void put_voters(struct dump_line *line, struct span voters)
{
    struct config_voter voter;
    dump_put(line, "voters", dump_as(DUMP_LIST, 0));
    for (size_t at = 0; at + sizeof voter <= voters.len; at += sizeof voter) {
        struct dump_line item = dump_begin_item(line);
        memcpy(&voter, voters.ptr + at, sizeof voter);
        dump_put(&item, "node", dump_number(voter.node));
        dump_put(&item, "generation", dump_number(voter.generation));
        if (voter.disk_id != 0)
            dump_put(&item, "disk", dump_as(DUMP_HASH, voter.disk_id));
        dump_add_item(line, &item,
                      "\n    voter: node {node}, generation {generation}[disk:, disk {disk}]");
    }
}

static void dump_result(const struct dump *dump, const struct wal_scan_result *result)
{
    if (result->sealed) {
        struct dump_line footer = dump_begin(dump, "footer");
        dump_put(&footer, "offset", dump_number(result->footer.data_end));
        dump_put(&footer, "batches", dump_number(result->footer.batches));
        dump_put(&footer, "entries", dump_number(result->footer.entries));
        dump_put(&footer, "events", dump_number(result->footer.events));
        dump_put(&footer, "first_idx", dump_number(result->footer.first_idx));
        dump_put(&footer, "last_idx", dump_number(result->footer.last_idx));
        dump_put(&footer, "chain", dump_as(DUMP_HASH, result->footer.last_chain));
        dump_end(&footer, "@{offset} footer: batches {batches}, entries {entries}, "
                          "events {events}, idx {first_idx}..{last_idx}, chain {chain}");
    }
    struct dump_line line = dump_begin(dump, "end");
    dump_put_in(DUMP_JSON, &line, "sealed", dump_as(DUMP_FLAG, result->sealed));
    dump_put_in(DUMP_TEXT, &line, "state", dump_word(result->sealed ? "sealed" : "open"));
    dump_put(&line, "offset", dump_number(result->data_end));
    dump_put(&line, "batches", dump_number(result->batches));
    dump_put(&line, "entries", dump_number(result->entries));
    dump_put(&line, "events", dump_number(result->events));
    dump_put(&line, "last_idx", dump_number(result->last_idx));
    dump_put(&line, "problems", dump_number(result->problems));
    dump_end(&line, "{state}, data end at {offset}: batches {batches}, entries {entries}, "
                    "events {events}, last idx {last_idx}, problems {problems}");
}

static void on_batch(void *ctx, const struct batch_mark *mark)
{
    struct dump_line line = dump_begin(ctx, "batch");
    dump_put(&line, "offset", dump_number(mark->offset));
    dump_put(&line, "batch", dump_number(mark->number));
    dump_put(&line, "bytes", dump_number(mark->bytes));
    dump_put(&line, "entries", dump_number(mark->entries));
    dump_put(&line, "last_idx", dump_number(mark->before.idx));
    dump_put(&line, "last_term", dump_number(mark->before.term));
    dump_put(&line, "chain", dump_as(DUMP_HASH, mark->before.chain));
    dump_put(&line, "term", dump_number(mark->term));
    dump_put(&line, "voted_for", dump_as(DUMP_VOTE, mark->voted_for));
    dump_put(&line, "commit_hint", dump_number(mark->commit_hint));
    dump_end(&line, "@{offset} batch {batch}: bytes {bytes}, entries {entries}, "
                    "behind idx {last_idx} of term {last_term}, chain {chain}, term {term}, "
                    "voted for {voted_for}, commit hint {commit_hint}");
}

static void on_record(void *ctx, uint64_t offset, const struct wal_record *record)
{
    if (record->kind != RECORD_CUT && record->kind != RECORD_VOTE)
        return;
    struct dump_line line = dump_begin(ctx, record->kind == RECORD_CUT ? "cut" : "vote");
    dump_put(&line, "offset", dump_number(offset));
    dump_put(&line, "term", dump_number(record->term));
    if (record->kind == RECORD_CUT) {
        dump_put(&line, "from_idx", dump_number(record->from_idx));
        dump_end(&line, "  @{offset} cut: entries from idx {from_idx} on are dead, by term {term}");
        return;
    }
    dump_put(&line, "voted_for", dump_as(DUMP_VOTE, record->voted_for));
    dump_put_in(DUMP_TEXT, &line, "node", dump_number(record->voted_for - 1));
    dump_end(&line, "  @{offset} vote: term {term}[voted_for:, for node {node}]");
}

static void on_entry(void *ctx, const struct wal_entry *entry)
{
    struct dump *dump = ctx;
    const struct entry_head *head = entry->head;
    struct dump_line line = dump_begin(dump, "entry");
    dump_put(&line, "offset", dump_number(entry->offset));
    dump_put(&line, "idx", dump_number(head->idx));
    dump_put_in(DUMP_JSON, &line, "kind", dump_word(entry_traits(head->kind).name));
    dump_put_in(DUMP_TEXT, &line, "kind", dump_word(entry_traits(head->kind).label));
    dump_put(&line, "term", dump_number(head->term));
    dump_put(&line, "bytes", dump_number(entry->bytes.len));
    dump_put(&line, "chain", dump_as(DUMP_HASH, head->chain));
    switch (head->kind) {
    case ENTRY_TX:
        dump_transaction(dump, &line, entry);
        break;
    case ENTRY_CONFIG:
        dump_config(&line, entry->bytes);
        break;
    case ENTRY_BOUND:
        dump_put(&line, "position", dump_as(DUMP_POSITION, entry->position));
        dump_end(&line, DUMP_ENTRY_LAYOUT ", position {position}");
        break;
    case ENTRY_STEP:
        dump_put(&line, "step", dump_number(entry->head->step));
        dump_end(&line, DUMP_ENTRY_LAYOUT " {step}");
        break;
    case ENTRY_PREPARE:
        dump_prepare(dump, &line, entry->bytes);
        break;
    case ENTRY_SETTLED:
        dump_settled(&line, entry->bytes);
        break;
    case ENTRY_NOOP:
    case ENTRY_GROUP:
        dump_end(&line, DUMP_ENTRY_LAYOUT);
        break;
    }
    (void)dump->printer->changes(wal_entry_changes(entry));
}

static void dump_config(struct dump_line *line, struct span record)
{
    struct config_body body;
    struct span voters;
    if (wal_config_read(record, &body, &voters)) { /* the scan has checked it */
        dump_put(line, "group", dump_uuid(&body.group_id));
        dump_put_in(DUMP_TEXT, line, "bucket", dump_number(body.bucket));
        dump_put_in(DUMP_TEXT, line, "bucket_count", dump_number(body.bucket_count));
        dump_put_in(DUMP_TEXT, line, "partitions", dump_number(body.partition_count));
        put_voters(line, voters);
    }
    dump_end(line, DUMP_ENTRY_LAYOUT "[group:, group {group}, bucket {bucket} of {bucket_count}, "
                                     "partitions {partitions}{voters}]");
}

static void on_problem(void *ctx, enum wal_problem kind, uint64_t offset, const char *what)
{
    struct dump_line line = dump_begin(ctx, kind == WAL_TORN ? "torn" : "damaged");
    dump_put(&line, "offset", dump_number(offset));
    dump_put(&line, "what", dump_word(what));
    dump_end(&line, kind == WAL_TORN ? "@{offset} TORN: {what}" : "@{offset} DAMAGED: {what}");
}

/* --- index files, meta.json --- */

static int dump_whole(const struct dump *dump, const char *path, struct disk *disk,
                      struct file *file, uint64_t magic)
{
    struct buf bytes;
    if (disk_read_whole(disk, file, &bytes) != ERR_OK)
        return 2;
    int status = 2;
    size_t len = strlen(path);
    /* The magics of index files are text: "SRDB" and four more. */
    bool is_index = memcmp(&magic, "SRDB", 4) == 0 && magic != NEWEST_MAGIC;
    if (magic == GROUPS_MAGIC) {
        status = dump->printer->groups_file(buf_span(&bytes));
    } else if (magic == HOLDS_MAGIC) {
        status = dump_holds_file(dump, buf_span(&bytes));
    } else if (magic == ERASED_MAGIC && bytes.len >= sizeof(struct erased_header)) {
        struct dump_line line = dump_begin(dump, "erased");
        dump_put(&line, "idx",
                 dump_number(load_u64(bytes.ptr + offsetof(struct erased_header, idx))));
        dump_end(&line, "erasures are carried out up to idx {idx}");
        status = 0;
    } else if (is_index) {
        enum err err = dump->printer->index_file(buf_span(&bytes));
        status = err == ERR_OK ? 0 : 1;
        if (err != ERR_OK)
            dump_problem(dump, "damaged", err_text(err), "DAMAGED: {what}");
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

/* --- the printer for text --- */

static void text_put(struct dump_line *line, const char *key, struct dump_value value)
{
    struct text_field field = {
        .key = key, .at = line->texts.len, .is_set = value.number != 0 || value.bytes.len > 0};
    format_value(&line->texts, value);
    field.len = line->texts.len - field.at;
    BUF_PUSH(struct text_field, &line->fields, field);
}

static void format_value(struct buf *out, struct dump_value value)
{
    char text[UUID_TEXT_LEN];
    struct tm utc;
    switch (value.type) {
    case DUMP_NUMBER:
    case DUMP_POSITION:
    case DUMP_VOTE:
    case DUMP_FLAG:
        buf_printf(out, "%" PRIu64, value.number);
        break;
    case DUMP_HASH:
        buf_printf(out, "%016" PRIx64, value.number);
        break;
    case DUMP_TIME:
        gmtime_r(&(time_t){(time_t)(value.number / 1000)}, &utc);
        buf_append(out, text, strftime(text, sizeof text, "%Y-%m-%dT%H:%M:%S", &utc));
        buf_printf(out, ".%03uZ", (unsigned)(value.number % 1000));
        break;
    case DUMP_UUID:
        uuid_format((const struct uuid *)value.bytes.ptr, text);
        buf_append(out, text, sizeof text);
        break;
    case DUMP_WORD:
        buf_append_span(out, value.bytes);
        break;
    case DUMP_BYTES:
    case DUMP_TAGS:
        escaped_print(out, value.bytes);
        break;
    case DUMP_LIST:
        break;
    }
}

/* A list is the last value of its line, so its text grows in place. */
static void text_end(struct dump_line *line, const char *layout, struct dump_line *parent)
{
    if (parent != NULL) {
        struct text_field *list = BUF_ITEMS(struct text_field, &parent->fields) +
                                  BUF_COUNT(struct text_field, &parent->fields) - 1;
        fill_layout(&parent->texts, line, layout);
        list->len = parent->texts.len - list->at;
        list->is_set = true;
    } else {
        struct buf out = {0};
        fill_layout(&out, line, layout);
        buf_append(&out, "\n", 1);
        fwrite(out.ptr, 1, out.len, stdout);
        buf_release(&out);
    }
    buf_release(&line->fields);
    buf_release(&line->texts);
}

static void fill_layout(struct buf *out, const struct dump_line *line, const char *layout)
{
    for (const char *at = layout; *at != '\0';) {
        const size_t plain = strcspn(at, "{[]");
        buf_append(out, at, plain);
        at += plain;
        if (*at != '{' && *at != '[') {
            at += *at == ']';
            continue;
        }
        const char *end = strchr(at, *at == '{' ? '}' : ':');
        ASSERT(end != NULL);
        const struct text_field *field = find_field(line, span_of(at + 1, (size_t)(end - at - 1)));
        if (*at == '[') {
            end = field != NULL && field->is_set ? end : strchr(at, ']');
            ASSERT(end != NULL);
        } else if (at[1] == '*') {
            fill_unnamed(out, line, layout);
        } else {
            ASSERT(field != NULL);
            buf_append(out, line->texts.ptr + field->at, field->len);
        }
        at = end + 1;
    }
}

/* NULL: the line has no such value. */
static const struct text_field *find_field(const struct dump_line *line, struct span key)
{
    const struct text_field *fields = BUF_ITEMS(const struct text_field, &line->fields);
    for (size_t i = 0; i < BUF_COUNT(struct text_field, &line->fields); i++) {
        if (fields[i].key[0] == (char)key.ptr[0] && span_equal(span_str(fields[i].key), key))
            return &fields[i];
    }
    return NULL;
}

static bool layout_names(const char *layout, const char *key)
{
    const size_t len = strlen(key);
    for (const char *at = layout; (at = strchr(at, '{')) != NULL; at++) {
        if (at[1] == key[0] && strncmp(at + 1, key, len) == 0 && at[1 + len] == '}')
            return true;
    }
    return false;
}

static void fill_unnamed(struct buf *out, const struct dump_line *line, const char *layout)
{
    const struct text_field *fields = BUF_ITEMS(const struct text_field, &line->fields);
    for (size_t i = 0; i < BUF_COUNT(struct text_field, &line->fields); i++) {
        if (!fields[i].is_set || layout_names(layout, fields[i].key))
            continue;
        buf_printf(out, ", %s ", fields[i].key);
        buf_append(out, line->texts.ptr + fields[i].at, fields[i].len);
    }
}

static enum err text_index_file(struct span bytes)
{
    return index_dump(bytes, print_line, NULL);
}

static void print_line(void *ctx, const char *text)
{
    (void)ctx;
    puts(text);
}
