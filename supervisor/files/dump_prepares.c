/* Prepares and their ends as text. */
#include "supervisor/files/dump_prepares.h"

#include <inttypes.h>
#include <stdio.h>

#include "bucketd/core/log/prepare.h"
#include "proto/messages.h"
#include "supervisor/files/escaped.h"

static void print_key(struct buf *out, struct rec_prepared_key *key, bool payload);
static void print_acks(struct buf *out, struct rec_group_acks *acks);
static void print_uuid(struct buf *out, const char *label, const struct uuid *uuid);
static void print_bytes(struct buf *out, const char *label, struct span bytes);
static void print_line(struct buf *out);

void dump_prepare(struct span record, bool payload)
{
    struct prepare prepare;
    struct rec_prepared_key key;
    struct rec_group_acks acks;
    struct buf out = {0};
    if (!prepare_read(record, &prepare, NULL))
        return; /* the scan has checked it */
    print_uuid(&out, ", transaction ", &prepare.transaction_id);
    print_uuid(&out, ", commit event ", &prepare.commit_event);
    buf_printf(&out,
               ", position %" PRIu64 ", deadline %" PRIu64 ", allowance %" PRIu32
               " ms, events in all %" PRIu32 "%s",
               prepare.position, prepare.deadline, prepare.allowance_ms, prepare.events_in_all,
               prepare.emptied ? ", emptied" : "");
    while (rec_next_prepared_key(&prepare.keys, &key) == ERR_OK)
        print_key(&out, &key, payload);
    while (rec_next_group_acks(&prepare.acks, &acks) == ERR_OK)
        print_acks(&out, &acks);
    print_line(&out);
}

void dump_settled(struct span record)
{
    struct settled settled;
    struct buf out = {0};
    if (!settled_read(record, &settled))
        return; /* the scan has checked it */
    print_uuid(&out, ", transaction ", &settled.transaction_id);
    buf_printf(&out, settled.committed ? ", commit" : ", abort");
    print_line(&out);
}

int dump_holds_file(struct span bytes)
{
    struct snapshot_header header;
    struct stored_hold hold;
    if (bytes.len < sizeof header || (bytes.len - sizeof header) % sizeof hold != 0) {
        printf("DAMAGED: the file is too short\n");
        return 1;
    }
    memcpy(&header, bytes.ptr, sizeof header);
    printf("open prepares behind idx %" PRIu64 ", chain %016" PRIx64 "\n", header.last_idx,
           header.last_chain);
    for (size_t at = sizeof header; at < bytes.len; at += sizeof hold) {
        struct buf out = {0};
        memcpy(&hold, bytes.ptr + at, sizeof hold);
        buf_printf(&out, "    entry %" PRIu64 " in segment %" PRIu64, hold.idx, hold.segment);
        print_uuid(&out, ": transaction ", &hold.transaction_id);
        print_uuid(&out, ", commit event ", &hold.commit_event);
        buf_printf(&out, ", deadline %" PRIu64, hold.deadline);
        print_line(&out);
    }
    return 0;
}

static void print_key(struct buf *out, struct rec_prepared_key *key, bool payload)
{
    struct rec_guard guard;
    struct rec_new_event event;
    print_uuid(out, "\n    holds key ", &key->partition_key);
    while (rec_next_guard(&key->guards, &guard) == ERR_OK)
        print_bytes(out, "\n      watches ", guard.stream);
    while (rec_next_new_event(&key->events, &event) == ERR_OK) {
        print_uuid(out, "\n      prepares ", &event.event_id);
        print_bytes(out, ": stream ", event.stream);
        print_bytes(out, ", name ", event.name);
        if (event.tags.len > 0)
            print_bytes(out, ", tags ", event.tags);
        buf_printf(out, ", metadata %zu, payload %zu", event.metadata.len, event.payload.len);
        if (payload && event.metadata.len > 0)
            print_bytes(out, "\n        metadata ", event.metadata);
        if (payload && event.payload.len > 0)
            print_bytes(out, "\n        payload ", event.payload);
    }
}

static void print_acks(struct buf *out, struct rec_group_acks *acks)
{
    struct rec_group_place place;
    while (rec_next_group_place(&acks->places, &place) == ERR_OK) {
        print_bytes(out, "\n    holds in group ", acks->group);
        print_bytes(out, " of ", acks->key);
        buf_printf(out, ": partition %" PRIu64 ", event %" PRIu64, place.partition, place.number);
    }
}

static void print_uuid(struct buf *out, const char *label, const struct uuid *uuid)
{
    char text[UUID_TEXT_LEN];
    uuid_format(uuid, text);
    buf_printf(out, "%s%.36s", label, text);
}

static void print_bytes(struct buf *out, const char *label, struct span bytes)
{
    buf_printf(out, "%s", label);
    escaped_print(out, bytes);
}

/* Releases it. */
static void print_line(struct buf *out)
{
    printf("%.*s\n", (int)out->len, (const char *)out->ptr);
    buf_release(out);
}
