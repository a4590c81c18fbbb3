/* A file of a data directory as lines of JSON. Hashes and ids of disks are texts of hexadecimal
 * digits, and positions of decimal ones, because many readers of JSON can't hold 64 bits. */
#include "supervisor/files/dump_json.h"

#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>

#include "bucketd/core/groups/changes.h"
#include "bucketd/core/index/index.h"
#include "bucketd/core/log/log.h"
#include "bucketd/core/log/prepare.h"
#include "common/assert.h"
#include "common/event_tags.h"
#include "common/stream_name.h"
#include "proto/messages.h"
#include "supervisor/files/disk_read.h"

#define CHECKPOINT_AT FORMAT_BLOCK /* the first copy */
#define DECIMAL       10
#define HEXADECIMAL   16

struct dump {
    bool payload;
    struct buf scratch;
};

static void print_header(const struct segment_header *header);
static void print_checkpoint(struct disk *disk, struct file *file,
                             const struct segment_header *header);
static void print_end(const struct wal_scan_result *result);
static void on_batch(void *ctx, const struct batch_mark *mark);
static void on_record(void *ctx, uint64_t offset, const struct wal_record *record);
static void on_entry(void *ctx, const struct wal_entry *entry);
static void print_events(struct dump *dump, const struct wal_entry *entry);
static void put_prepare(json_t *line, const struct prepare *prepare);
static void print_prepared(const struct dump *dump, struct prepare *prepare);
static void print_prepared_key(const struct dump *dump, struct rec_prepared_key *key);
static void on_problem(void *ctx, enum wal_problem kind, uint64_t offset, const char *what);
static bool print_changes(struct span changes);
static void on_index_line(void *ctx, const char *text);
static const char *add_index_name(json_t *line, const char *quote);
static void add_index_field(json_t *line, const char *word, size_t len);

/* --- values --- */

static json_t *begin(const char *type)
{
    return json_pack("{s:s}", "type", type);
}

static void put(json_t *line, const char *name, uint64_t number)
{
    json_object_set_new(line, name, json_integer((json_int_t)number));
}

static void put_hash(json_t *line, const char *name, uint64_t hash)
{
    json_object_set_new(line, name, json_sprintf("%016lx", hash));
}

/* Left out where none is stored. */
static void put_position(json_t *line, const char *name, uint64_t position)
{
    if (position != 0)
        json_object_set_new(line, name, json_sprintf("%lu", position));
}

static void put_uuid(json_t *line, const char *name, const struct uuid *uuid)
{
    char text[UUID_TEXT_LEN];
    uuid_format(uuid, text);
    json_object_set_new(line, name, json_stringn(text, sizeof text));
}

/* {"hex":"ff00"} where they aren't UTF-8. */
static json_t *value_of(struct span bytes)
{
    json_t *value = json_stringn(bytes.len > 0 ? (const char *)bytes.ptr : "", bytes.len);
    if (value == NULL) {
        struct buf hex = {0};
        for (size_t i = 0; i < bytes.len; i++)
            buf_printf(&hex, "%02x", bytes.ptr[i]);
        value = json_pack("{s:s%}", "hex", (const char *)hex.ptr, hex.len);
        buf_release(&hex);
    }
    return value;
}

static void put_bytes(json_t *line, const char *name, struct span bytes)
{
    json_object_set_new(line, name, value_of(bytes));
}

/* Left out where there are none. */
static void put_tags(json_t *line, struct span tags)
{
    if (tags.len == 0)
        return;
    json_t *list = json_array();
    for (struct span tag; event_tags_next(&tags, &tag);)
        json_array_append_new(list, value_of(tag));
    json_object_set_new(line, "tags", list);
}

/* node + 1, or 0 for nobody. */
static void put_vote(json_t *line, uint64_t voted_for)
{
    json_object_set_new(line, "voted_for",
                        voted_for > 0 ? json_integer((json_int_t)(voted_for - 1)) : json_null());
}

static void put_voters(json_t *line, struct span voters)
{
    json_t *list = json_array();
    struct config_voter voter;
    for (size_t at = 0; at + sizeof voter <= voters.len; at += sizeof voter) {
        json_t *one = json_object();
        memcpy(&voter, voters.ptr + at, sizeof voter);
        put(one, "node", voter.node);
        put(one, "generation", voter.generation);
        if (voter.disk_id != 0)
            put_hash(one, "disk", voter.disk_id);
        json_array_append_new(list, one);
    }
    json_object_set_new(line, "voters", list);
}

/* Takes the line. In ASCII: other bytes can be commands to a terminal. */
static void print(json_t *line)
{
    char *text = json_dumps(line, JSON_COMPACT | JSON_ENSURE_ASCII);
    ASSERT(text != NULL);
    puts(text);
    free(text);
    json_decref(line);
}

static void print_problem(const char *type, const char *what)
{
    print(json_pack("{s:s, s:s}", "type", type, "what", what));
}

/* --- data.evts --- */

int dump_json_segment(const char *path, struct disk *disk, struct file *file,
                      const struct segment_header *header, bool payload)
{
    print_header(header);
    print_checkpoint(disk, file, header);
    char dir[32];
    char name[64];
    (void)snprintf(name, sizeof name, "%s/data.evts", wal_segment_dir(header->segment, dir));
    struct disk *one = disk_read_open_one(name, path);
    struct dump dump = {.payload = payload};
    struct wal_scan scan = {.ctx = &dump,
                            .on_batch = on_batch,
                            .on_record = on_record,
                            .on_entry = on_entry,
                            .on_problem = on_problem};
    struct format_salt salt = {
        .cluster_id = header->cluster_id, .bucket = header->bucket, .segment = header->segment};
    struct wal_scan_result result = {0};
    enum err err = wal_scan_segment(one, header->segment, &salt, &scan, &result);
    disk_read_close(one);
    buf_release(&dump.scratch);
    if (err != ERR_OK) {
        print_problem("stopped", err_text(err));
        return err == ERR_CORRUPT ? 1 : 2;
    }
    print_end(&result);
    return result.problems == 0 ? 0 : 1;
}

static void print_header(const struct segment_header *header)
{
    json_t *line = begin("segment");
    put(line, "segment", header->segment);
    put_uuid(line, "cluster", &header->cluster_id);
    put(line, "node", header->node);
    put(line, "bucket", header->bucket);
    put(line, "bucket_count", header->bucket_count);
    put(line, "partition_count", header->partition_count);
    put(line, "format", header->version);
    put(line, "data_start", header->data_start);
    put(line, "segment_bytes", header->segment_bytes);
    put_hash(line, "disk", header->disk_id);
    print(line);
}

static void print_checkpoint(struct disk *disk, struct file *file,
                             const struct segment_header *header)
{
    struct checkpoint checkpoint = {0};
    size_t got = 0;
    enum err err =
        disk->ops->pread(disk, file, CHECKPOINT_AT, &checkpoint, sizeof checkpoint, &got);
    if (err != ERR_OK || got < sizeof checkpoint || checkpoint.magic != CHECKPOINT_MAGIC) {
        on_problem(NULL, WAL_ROT, CHECKPOINT_AT, "the checkpoint is unreadable");
        return;
    }
    json_t *line = begin("checkpoint");
    json_t *partitions = json_array();
    put(line, "term", checkpoint.term);
    put_vote(line, checkpoint.voted_for);
    put(line, "last_idx", checkpoint.last_idx);
    put(line, "last_term", checkpoint.last_term);
    put_hash(line, "chain", checkpoint.last_chain);
    put(line, "batch", checkpoint.batch_no);
    put(line, "events", checkpoint.events);
    put(line, "config_idx", checkpoint.config_idx);
    put(line, "commit_hint", checkpoint.last_idx);
    put_position(line, "reached", wal_checkpoint_stamps(&checkpoint).reached);
    put_position(line, "high", checkpoint.high);
    put_voters(line, span_of(checkpoint.voter, min_u64(checkpoint.voters, FORMAT_VOTERS_MAX) *
                                                   sizeof *checkpoint.voter));
    for (uint32_t i = 0; i < checkpoint.partitions && i < header->partition_count; i++) {
        struct partition_state state = {0};
        uint64_t at = CHECKPOINT_AT + sizeof checkpoint + i * sizeof state;
        err = disk->ops->pread(disk, file, at, &state, sizeof state, &got);
        if (err != ERR_OK || got < sizeof state)
            break;
        json_t *one = json_object();
        put(one, "partition", state.partition);
        put(one, "next_sequence", state.next_seq);
        json_array_append_new(partitions, one);
    }
    json_object_set_new(line, "partitions", partitions);
    print(line);
}

static void print_end(const struct wal_scan_result *result)
{
    if (result->sealed) {
        json_t *footer = begin("footer");
        put(footer, "offset", result->footer.data_end);
        put(footer, "batches", result->footer.batches);
        put(footer, "entries", result->footer.entries);
        put(footer, "events", result->footer.events);
        put(footer, "first_idx", result->footer.first_idx);
        put(footer, "last_idx", result->footer.last_idx);
        put_hash(footer, "chain", result->footer.last_chain);
        print(footer);
    }
    json_t *line = begin("end");
    json_object_set_new(line, "sealed", json_boolean(result->sealed));
    put(line, "offset", result->data_end);
    put(line, "batches", result->batches);
    put(line, "entries", result->entries);
    put(line, "events", result->events);
    put(line, "last_idx", result->last_idx);
    put(line, "problems", result->problems);
    print(line);
}

static void on_batch(void *ctx, const struct batch_mark *mark)
{
    (void)ctx;
    json_t *line = begin("batch");
    put(line, "offset", mark->offset);
    put(line, "batch", mark->number);
    put(line, "bytes", mark->bytes);
    put(line, "entries", mark->entries);
    put(line, "last_idx", mark->before.idx);
    put(line, "last_term", mark->before.term);
    put_hash(line, "chain", mark->before.chain);
    put(line, "term", mark->term);
    put_vote(line, mark->voted_for);
    put(line, "commit_hint", mark->commit_hint);
    print(line);
}

static void on_record(void *ctx, uint64_t offset, const struct wal_record *record)
{
    (void)ctx;
    if (record->kind != RECORD_CUT && record->kind != RECORD_VOTE)
        return;
    json_t *line = begin(record->kind == RECORD_CUT ? "cut" : "vote");
    put(line, "offset", offset);
    put(line, "term", record->term);
    if (record->kind == RECORD_CUT)
        put(line, "from_idx", record->from_idx);
    else
        put_vote(line, record->voted_for);
    print(line);
}

static void on_entry(void *ctx, const struct wal_entry *entry)
{
    const struct entry_head *head = entry->head;
    struct config_body body;
    struct span voters;
    struct prepare prepare = {0};
    struct settled settled;
    json_t *line = begin("entry");
    put(line, "offset", entry->offset);
    put(line, "idx", head->idx);
    put_bytes(line, "kind", span_str(entry_traits(head->kind).name));
    put(line, "term", head->term);
    put(line, "bytes", entry->bytes.len);
    put_hash(line, "chain", head->chain);
    if (head->kind == ENTRY_CONFIG && wal_config_read(entry->bytes, &body, &voters)) {
        put_uuid(line, "group", &body.group_id);
        put_voters(line, voters);
    }
    if (head->kind == ENTRY_TX)
        put(line, "events", head->count);
    if (head->kind == ENTRY_BOUND)
        put_position(line, "position", entry->position);
    if (head->kind == ENTRY_PREPARE && prepare_read(entry->bytes, &prepare, NULL))
        put_prepare(line, &prepare);
    if (head->kind == ENTRY_SETTLED && settled_read(entry->bytes, &settled)) {
        put_uuid(line, "transaction", &settled.transaction_id);
        put_bytes(line, "outcome", span_str(settled.committed ? "commit" : "abort"));
    }
    print(line);
    print_prepared(ctx, &prepare);
    if (head->kind == ENTRY_TX)
        print_events(ctx, entry);
    (void)print_changes(wal_entry_changes(entry));
}

static void print_events(struct dump *dump, const struct wal_entry *entry)
{
    struct event_view event;
    uint64_t at = 0;
    uint32_t offset = 0;
    while (wal_entry_event(entry, &at, &dump->scratch, &event, &offset) == ERR_OK) {
        struct uuid key = stream_name_key(&event.partition_key, event.stream);
        json_t *line = begin("event");
        put(line, "offset", offset);
        put(line, "idx", entry->head->idx);
        put_bytes(line, "stream", event.stream);
        put(line, "version", event.version);
        put_bytes(line, "name", event.name);
        put_tags(line, event.tags);
        put_uuid(line, "id", &event.event_id);
        put(line, "timestamp", event.timestamp_ms);
        put(line, "partition", entry->head->partition);
        put(line, "sequence", event.sequence);
        put_position(line, "position", event.position);
        put_uuid(line, "partition_key", &key);
        put_uuid(line, "transaction", &event.transaction_id);
        if (event.events_in_all > 0)
            put(line, "transaction_events", event.events_in_all);
        if (event.first > 0)
            put(line, "first_version", event.first);
        put(line, "metadata_bytes", event.metadata.len);
        put(line, "payload_bytes", event.payload.len);
        if (dump->payload) {
            put_bytes(line, "metadata", event.metadata);
            put_bytes(line, "payload", event.payload);
        }
        print(line);
    }
}

static void put_prepare(json_t *line, const struct prepare *prepare)
{
    put_uuid(line, "transaction", &prepare->transaction_id);
    put_uuid(line, "commit_event", &prepare->commit_event);
    put_position(line, "position", prepare->position);
    put_position(line, "deadline", prepare->deadline);
    put(line, "allowance_ms", prepare->allowance_ms);
    put(line, "transaction_events", prepare->events_in_all);
    json_object_set_new(line, "emptied", json_boolean(prepare->emptied));
}

static void print_prepared(const struct dump *dump, struct prepare *prepare)
{
    struct rec_prepared_key key;
    struct rec_group_acks acks;
    struct rec_group_place place;
    while (rec_next_prepared_key(&prepare->keys, &key) == ERR_OK)
        print_prepared_key(dump, &key);
    while (rec_next_group_acks(&prepare->acks, &acks) == ERR_OK) {
        while (rec_next_group_place(&acks.places, &place) == ERR_OK) {
            json_t *line = begin("prepared_ack");
            put_bytes(line, "key", acks.key);
            put_bytes(line, "group", acks.group);
            put(line, "partition", place.partition);
            put(line, "event", place.number);
            print(line);
        }
    }
}

static void print_prepared_key(const struct dump *dump, struct rec_prepared_key *key)
{
    struct rec_guard guard;
    struct rec_new_event event;
    json_t *line = begin("prepared_key");
    json_t *watches = json_array();
    put_uuid(line, "partition_key", &key->partition_key);
    while (rec_next_guard(&key->guards, &guard) == ERR_OK) {
        json_t *one = json_object();
        put_bytes(one, "stream", guard.stream);
        json_array_append_new(watches, one);
    }
    json_object_set_new(line, "watches", watches);
    print(line);
    while (rec_next_new_event(&key->events, &event) == ERR_OK) {
        line = begin("prepared_event");
        put_bytes(line, "stream", event.stream);
        put_bytes(line, "name", event.name);
        put_tags(line, event.tags);
        put_uuid(line, "id", &event.event_id);
        put(line, "metadata_bytes", event.metadata.len);
        put(line, "payload_bytes", event.payload.len);
        if (dump->payload) {
            put_bytes(line, "metadata", event.metadata);
            put_bytes(line, "payload", event.payload);
        }
        print(line);
    }
}

static void on_problem(void *ctx, enum wal_problem kind, uint64_t offset, const char *what)
{
    (void)ctx;
    json_t *line = begin(kind == WAL_TORN ? "torn" : "damaged");
    put(line, "offset", offset);
    put_bytes(line, "what", span_str(what));
    print(line);
}

/* --- consumer groups --- */

int dump_json_groups(struct span bytes)
{
    struct snapshot_header header;
    if (bytes.len < sizeof header) {
        print_problem("damaged", "the file is too short");
        return 1;
    }
    memcpy(&header, bytes.ptr, sizeof header);
    json_t *line = begin("groups");
    put(line, "last_idx", header.last_idx);
    put_hash(line, "chain", header.last_chain);
    print(line);
    return print_changes(span_of(bytes.ptr + sizeof header, bytes.len - sizeof header)) ? 0 : 1;
}

static const char *change_name(const struct change *change)
{
    switch (change->kind) {
    case CHANGE_CREATE:
        return "created";
    case CHANGE_DESTROY:
        return "destroyed";
    case CHANGE_NAME:
        return "consumer_comes";
    case CHANGE_FORGET:
        return "consumer_goes";
    case CHANGE_NEXT:
        return "next";
    case CHANGE_CLEAR:
        return "cleared";
    case CHANGE_DONE:
        return "acknowledged";
    case CHANGE_ADD:
    case CHANGE_WAIT:
    case CHANGE_HOLD:
        break;
    }
    if (change->holding.holder >= HOLDER_FIRST)
        return "given";
    return change->holding.holder == HOLDER_PARKED ? "parked" : "waits";
}

static bool print_changes(struct span changes)
{
    struct change_reader reader = changes_read(changes);
    while (changes_next(&reader)) {
        const struct change *change = &reader.change;
        enum change_kind kind = change->kind;
        bool holds = kind == CHANGE_ADD || kind == CHANGE_WAIT || kind == CHANGE_HOLD;
        json_t *line = begin("change");
        put(line, "group", change->group);
        put_bytes(line, "kind", span_str(change_name(change)));
        if (kind == CHANGE_CREATE)
            put_bytes(line, "key", change->key);
        if (kind == CHANGE_CREATE || kind == CHANGE_NAME)
            put_bytes(line, "name", change->name);
        if (kind >= CHANGE_NEXT)
            put(line, "partition", change->place.partition);
        if (kind == CHANGE_NEXT || kind >= CHANGE_ADD)
            put(line, "event", change->place.number);
        if (kind == CHANGE_NAME || kind == CHANGE_FORGET ||
            (holds && change->holding.holder >= HOLDER_FIRST))
            put(line, "consumer", change->holding.holder);
        if (holds)
            put(line, "deliveries", change->holding.deliveries);
        print(line);
    }
    if (reader.at.bad)
        print_problem("damaged", "a change of consumer groups can't be read");
    return !reader.at.bad;
}

/* --- holds --- */

int dump_json_holds(struct span bytes)
{
    struct snapshot_header header;
    struct stored_hold hold;
    if (bytes.len < sizeof header || (bytes.len - sizeof header) % sizeof hold != 0) {
        print_problem("damaged", "the file is too short");
        return 1;
    }
    memcpy(&header, bytes.ptr, sizeof header);
    json_t *line = begin("holds");
    put(line, "last_idx", header.last_idx);
    put_hash(line, "chain", header.last_chain);
    print(line);
    for (size_t at = sizeof header; at < bytes.len; at += sizeof hold) {
        memcpy(&hold, bytes.ptr + at, sizeof hold);
        line = begin("hold");
        put(line, "idx", hold.idx);
        put(line, "segment", hold.segment);
        put_uuid(line, "transaction", &hold.transaction_id);
        put_uuid(line, "commit_event", &hold.commit_event);
        put_position(line, "deadline", hold.deadline);
        print(line);
    }
    return 0;
}

/* --- index files --- */

int dump_json_index(struct span bytes)
{
    enum err err = index_dump(bytes, on_index_line, NULL);
    if (err != ERR_OK)
        print_problem("damaged", err_text(err));
    return err == ERR_OK ? 0 : 1;
}

/* stream "order-17" partition=20 versions=0..1: the type is the first word, or the first key. */
static void on_index_line(void *ctx, const char *text)
{
    (void)ctx;
    const char *at = text + strspn(text, " ");
    size_t type_len = strchr(at, '=') != NULL ? strcspn(at, " =") : strlen(at);
    json_t *line = json_pack("{s:s%}", "type", at, type_len);
    while (*at != '\0') {
        if (*at == '"') {
            at = add_index_name(line, at);
        } else {
            add_index_field(line, at, strcspn(at, " "));
            at += strcspn(at, " ");
        }
        at += strspn(at, " ");
    }
    print(line);
}

/* Returns what comes behind it. Quotes and backslashes in it are \xNN, too. */
static const char *add_index_name(json_t *line, const char *quote)
{
    struct buf name = {0};
    const char *at = quote + 1;
    while (*at != '\0' && *at != '"') {
        uint8_t byte = (uint8_t)*at++;
        if (byte == '\\' && strnlen(at, 3) == 3) {
            byte = (uint8_t)strtoul((const char[]){at[1], at[2], '\0'}, NULL, HEXADECIMAL);
            at += 3;
        }
        buf_append(&name, &byte, 1);
    }
    put_bytes(line, "name", buf_span(&name));
    buf_release(&name);
    return at + (*at == '"');
}

static void add_index_field(json_t *line, const char *word, size_t len)
{
    const char *equals = memchr(word, '=', len);
    if (equals == NULL)
        return;
    char key[32];
    char *end;
    (void)snprintf(key, sizeof key, "%.*s", (int)(equals - word), word);
    json_int_t number = (json_int_t)strtoull(equals + 1, &end, DECIMAL);
    bool is_hex =
        strcmp(key, "tag") == 0 || strcmp(key, "hash") == 0 || strcmp(key, "stretches") == 0;
    if (end == word + len && !is_hex)
        json_object_set_new(line, key, json_integer(number));
    else if (strncmp(end, "..", 2) == 0)
        json_object_set_new(
            line, key, json_pack("[I, I]", number, (json_int_t)strtoull(end + 2, NULL, DECIMAL)));
    else
        put_bytes(line, key, span_of(equals + 1, (size_t)(word + len - equals - 1)));
}
