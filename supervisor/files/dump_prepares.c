/* Describes transactions with their events, prepares with the keys that they lock, their
 * settlements, and a segment's file `holds`, as lines of dump_line.h. */
#include "supervisor/files/dump_prepares.h"

#include "proto/extensions.h"
#include "bucketd/core/log/deletion.h"
#include "bucketd/core/log/prepare.h"
#include "common/stream_name.h"
#include "proto/messages.h"

/* The layout of the values that put_names and put_content give to stored and to prepared events. */
#define EVENT_LAYOUT                                                                               \
    "stream {stream}, name {name}[tags:, tags {tags}], metadata {metadata_bytes}, "                \
    "payload {payload_bytes}"
#define CONTENT_LAYOUT                                                                             \
    "[metadata:\n        metadata {metadata}][payload:\n        payload {payload}]"

static void dump_event(const struct dump *dump, const struct entry_head *head, uint32_t offset,
                       const struct event_view *event);
static void put_deletions(struct dump_line *line, struct span list);
static void put_names(struct dump_line *line, const struct event_view *event);
static void put_content(const struct dump *dump, struct dump_line *line,
                        const struct event_view *event);
static void dump_key(const struct dump *dump, struct rec_prepared_key *key);
static void dump_acks(const struct dump *dump, struct rec_group_acks *acks);

void dump_transaction(struct dump *dump, struct dump_line *line, const struct wal_entry *entry)
{
    struct event_view event;
    uint64_t at = 0;
    uint32_t offset = 0;
    enum err err = wal_entry_event(entry, &at, &dump->scratch, &event, &offset);
    dump_put(line, "events", dump_number(entry->head->count));
    dump_put_in(DUMP_TEXT, line, "partition", dump_number(entry->head->partition));
    if (err == ERR_OK) {
        const struct uuid key = stream_name_key(&event.partition_key, event.stream);
        dump_put_in(DUMP_TEXT, line, "key", dump_uuid(&key));
        dump_put_in(DUMP_TEXT, line, "id", dump_uuid(&event.transaction_id));
    }
    dump_end(line,
             DUMP_ENTRY_LAYOUT "[id:, partition {partition}, events {events}, key {key}, id {id}]");
    for (; err == ERR_OK; err = wal_entry_event(entry, &at, &dump->scratch, &event, &offset))
        dump_event(dump, entry->head, offset, &event);
}

void dump_prepare(const struct dump *dump, struct dump_line *line, struct span record)
{
    struct prepare prepare;
    struct rec_prepared_key key;
    struct rec_group_acks acks;
    if (!prepare_read(record, &prepare, NULL)) { /* the scan has checked it */
        dump_end(line, DUMP_ENTRY_LAYOUT);
        return;
    }
    dump_put(line, "transaction", dump_uuid(&prepare.transaction_id));
    dump_put(line, "commit_event", dump_uuid(&prepare.commit_event));
    dump_put(line, "position", dump_as(DUMP_POSITION, prepare.position));
    dump_put(line, "deadline", dump_as(DUMP_POSITION, prepare.deadline));
    dump_put(line, "allowance_ms", dump_number(prepare.allowance_ms));
    dump_put(line, "transaction_events", dump_number(prepare.events_in_all));
    dump_put(line, "emptied", dump_as(DUMP_FLAG, prepare.emptied));
    dump_end(line, DUMP_ENTRY_LAYOUT
             ", transaction {transaction}, commit event {commit_event}, position {position}, "
             "deadline {deadline}, allowance {allowance_ms} ms, events in all {transaction_events}"
             "[emptied:, emptied]");
    while (rec_next_prepared_key(&prepare.keys, &key) == ERR_OK)
        dump_key(dump, &key);
    while (rec_next_group_acks(&prepare.acks, &acks) == ERR_OK)
        dump_acks(dump, &acks);
}

void dump_settled(struct dump_line *line, struct span record)
{
    struct settled settled;
    if (settled_read(record, &settled)) { /* the scan has checked it */
        dump_put(line, "transaction", dump_uuid(&settled.transaction_id));
        dump_put(line, "outcome", dump_word(settled.committed ? "commit" : "abort"));
    }
    dump_end(line, DUMP_ENTRY_LAYOUT "[outcome:, transaction {transaction}, {outcome}]");
}

int dump_holds_file(const struct dump *dump, struct span bytes)
{
    struct snapshot_header header;
    struct stored_hold hold;
    if (bytes.len < sizeof header || (bytes.len - sizeof header) % sizeof hold != 0) {
        dump_problem(dump, "damaged", "the file is too short", "DAMAGED: {what}");
        return 1;
    }
    memcpy(&header, bytes.ptr, sizeof header);
    struct dump_line line = dump_begin(dump, "holds");
    dump_put(&line, "last_idx", dump_number(header.last_idx));
    dump_put(&line, "chain", dump_as(DUMP_HASH, header.last_chain));
    dump_end(&line, "open prepares behind idx {last_idx}, chain {chain}");
    for (size_t at = sizeof header; at < bytes.len; at += sizeof hold) {
        memcpy(&hold, bytes.ptr + at, sizeof hold);
        line = dump_begin(dump, "hold");
        dump_put(&line, "idx", dump_number(hold.idx));
        dump_put(&line, "segment", dump_number(hold.segment));
        dump_put(&line, "transaction", dump_uuid(&hold.transaction_id));
        dump_put(&line, "commit_event", dump_uuid(&hold.commit_event));
        dump_put(&line, "deadline", dump_as(DUMP_POSITION, hold.deadline));
        dump_end(&line, "    entry {idx} in segment {segment}: transaction {transaction}, "
                        "commit event {commit_event}, deadline {deadline}");
    }
    return 0;
}

/* The text form has what all events of a transaction share on the entry's line instead. */
static void dump_event(const struct dump *dump, const struct entry_head *head, uint32_t offset,
                       const struct event_view *event)
{
    const struct uuid key = stream_name_key(&event->partition_key, event->stream);
    struct dump_line line = dump_begin(dump, "event");
    dump_put(&line, "offset", dump_number(offset));
    dump_put_in(DUMP_JSON, &line, "idx", dump_number(head->idx));
    dump_put(&line, "stream", dump_bytes(event->stream));
    dump_put(&line, "version", dump_number(event->version));
    put_names(&line, event);
    dump_put(&line, "timestamp", dump_as(DUMP_TIME, event->timestamp_ms));
    dump_put_in(DUMP_JSON, &line, "partition", dump_number(head->partition));
    dump_put(&line, "sequence", dump_number(event->sequence));
    dump_put(&line, "position", dump_as(DUMP_POSITION, event->position));
    dump_put_in(DUMP_JSON, &line, "partition_key", dump_uuid(&key));
    dump_put_in(DUMP_JSON, &line, "transaction", dump_uuid(&event->transaction_id));
    if (event->events_in_all > 0)
        dump_put(&line, "transaction_events", dump_number(event->events_in_all));
    if (event->first > 0) {
        dump_put(&line, "first_version", dump_number(event->first));
        dump_put_in(DUMP_TEXT, &line, "before", dump_number(event->first_before));
    }
    if (dump->printer->form == DUMP_TEXT)
        put_deletions(&line, event->deletes);
    put_content(dump, &line, event);
    dump_end(&line, "    @{offset} event {id}: sequence {sequence}, version {version}, "
                    "{timestamp}, " EVENT_LAYOUT "[position:, position {position}]"
                    "[transaction_events:, part of {transaction_events} events]{*}"
                    "[first_version:\n        first version {first_version}, before {before}]"
                    "{deletes}" CONTENT_LAYOUT);
}

static void put_deletions(struct dump_line *line, struct span list)
{
    dump_put(line, "deletes", dump_as(DUMP_LIST, 0));
    for (struct deletion deletion; deletion_next(&list, &deletion);) {
        struct dump_line item = dump_begin_item(line);
        dump_put(&item, "stream", dump_bytes(deletion.stream));
        dump_put(&item, "first_version", dump_number(deletion.first));
        dump_put(&item, "before", dump_number(deletion.first_before));
        dump_put(&item, "erased_below", dump_number(deletion.erased_below));
        dump_put(&item, "erased", dump_as(DUMP_LIST, 0));
        for (size_t i = 0; i < deletion_version_count(deletion.versions); i++) {
            struct dump_line one = dump_begin_item(&item);
            dump_put(&one, "version", dump_number(deletion_version(deletion.versions, i)));
            dump_add_item(&item, &one, " {version}");
        }
        dump_add_item(line, &item,
                      "\n        deletes in {stream}: first version {first_version}, "
                      "before {before}, erased below {erased_below}[erased: and{erased}]");
    }
}

static void put_names(struct dump_line *line, const struct event_view *event)
{
    dump_put(line, "name", dump_bytes(event->name));
    dump_put(line, "tags", (struct dump_value){.type = DUMP_TAGS, .bytes = event->tags});
    dump_put(line, "id", dump_uuid(&event->event_id));
}

/* A new field of an event needs one dump_put here: text and JSON then show it. */
static void put_content(const struct dump *dump, struct dump_line *line,
                        const struct event_view *event)
{
    dump_put(line, "metadata_bytes", dump_number(event->metadata.len));
    dump_put(line, "payload_bytes", dump_number(event->payload.len));
    struct schedule schedule;
    if (extensions_schedule(event->extensions, &schedule)) {
        dump_put(line, "due", dump_number(schedule.due_ms));
        dump_put(line, "due_name", dump_bytes(schedule.name));
    }
    struct command_record command;
    if (extensions_command(event->extensions, &command))
        dump_put(line, "records_command", dump_as(DUMP_FLAG, true));
    if (dump->payload) {
        dump_put(line, "metadata", dump_bytes(event->metadata));
        dump_put(line, "payload", dump_bytes(event->payload));
    }
}

static void dump_key(const struct dump *dump, struct rec_prepared_key *key)
{
    struct dump_line line = dump_begin(dump, "prepared_key");
    dump_put(&line, "partition_key", dump_uuid(&key->partition_key));
    dump_put(&line, "watches", dump_as(DUMP_LIST, 0));
    for (struct rec_guard guard; rec_next_guard(&key->guards, &guard) == ERR_OK;) {
        struct dump_line item = dump_begin_item(&line);
        dump_put(&item, "stream", dump_bytes(guard.stream));
        dump_add_item(&line, &item, "\n      watches {stream}");
    }
    dump_end(&line, "    holds key {partition_key}{watches}");
    for (struct rec_new_event event; rec_next_new_event(&key->events, &event) == ERR_OK;) {
        const struct event_view view = {.event_id = event.event_id,
                                        .name = event.name,
                                        .tags = event.tags,
                                        .extensions = event.extensions,
                                        .metadata = event.metadata,
                                        .payload = event.payload};
        line = dump_begin(dump, "prepared_event");
        dump_put(&line, "stream", dump_bytes(event.stream));
        put_names(&line, &view);
        put_content(dump, &line, &view);
        dump_end(&line, "      prepares {id}: " EVENT_LAYOUT "{*}" CONTENT_LAYOUT);
    }
}

static void dump_acks(const struct dump *dump, struct rec_group_acks *acks)
{
    for (struct rec_group_place place; rec_next_group_place(&acks->places, &place) == ERR_OK;) {
        struct dump_line line = dump_begin(dump, "prepared_ack");
        dump_put(&line, "key", dump_bytes(acks->key));
        dump_put(&line, "group", dump_bytes(acks->group));
        dump_put(&line, "partition", dump_number(place.partition));
        dump_put(&line, "event", dump_number(place.number));
        dump_end(&line,
                 "    holds in group {group} of {key}: partition {partition}, event {event}");
    }
}
