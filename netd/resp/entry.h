/* Events as entries of Redis's streams: an id and a list of fields.
 *
 * An event of a stream has the id <version>-1, under a partition's key <sequence>-1. Its fields are
 * event_name, payload, metadata, event_id and timestamp; then tags, if it has any, and due and
 * due_name, if it is a schedule. A plain entry is what a client added without event_name: any
 * fields, given back exactly as they came. It is stored as an event with the name ENTRY_NAME, whose
 * payload is the RESP array of the fields. Pure. */
#pragma once

#include "proto/messages.h"

#define ENTRY_NAME "$entry"

/* <number>-1 as a bulk string. */
void reply_entry_id(struct buf *out, uint64_t number);
/* [id, [field, value ...]]. in_partition: as the partition's key shows it, with the name of the
 * stream and the event's version in it. */
void reply_entry(struct buf *out, bool in_partition, const struct rec_stored_event *event);
/* In the order of all events the id is <position / 10^6>-<position % 10^6>. */
void reply_entry_id_in_order(struct buf *out, uint64_t position);
void reply_entry_in_order(struct buf *out, const struct rec_stored_event *event);
/* For a group of all partitions the id is <partition>-<sequence + 1>. */
void reply_entry_id_among_all(struct buf *out, uint64_t partition, uint64_t sequence);
void reply_entry_among_all(struct buf *out, const struct rec_stored_event *event);
/* Adds the two numbers of XREADGROUP's CLAIM to the last entry, which begins at `at`. */
void reply_entry_extend(struct buf *out, size_t at, uint64_t idle_ms, uint64_t deliveries);
/* This is what a plain entry's payload must be: an array of bulk strings, two at least, their
 * number even. */
bool entry_is_valid(struct span payload);
