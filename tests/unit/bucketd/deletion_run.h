/* Helpers for tests of deletion in one bucket, on a disk in memory and in virtual time. They play
 * netd: each sends a request, lets the bucket finish its work, and returns or checks the reply.
 * `append` puts a unique text (the *mark*) into the payload, so that is_on_disk can tell whether
 * compaction has removed that event's content from the segments. */
#pragma once

#include <stdio.h>
#include <stdlib.h>

#include "proto/deletion.h"
#include "tests/unit/bucketd/bucket_run.h"

#define WITHIN_NS (1000 * NS_PER_MS)
#define HOUR_NS   (3600ULL * 1000 * NS_PER_MS)
#define MARK_LEN  40U

/* The result of a read: the first version, and an `e` for each event, or an `x` if it is erased. */
struct shown {
    uint64_t from;
    char events[256];
};

static inline struct bucket_run *open_run(const char *rules)
{
    struct bucket_run *run = bucket_run_new();
    struct span word;
    run->config.erase_within_ns = rules[0] != '\0' ? 24 * HOUR_NS : WITHIN_NS;
    ck_assert_ptr_null(retention_parse(span_str(rules), &run->config.rules, &word));
    bucket_run_open(run);
    return run;
}

static inline struct msg ask(struct bucket_run *run, const struct msg *request)
{
    struct msg reply;
    run->out.len = 0;
    bucket_on_message(run->bucket, 1, request);
    bucket_run_settle(run);
    struct span frame = buf_span(&run->out);
    do
        ck_assert_int_eq(msg_unpack(&frame, &reply), ERR_OK);
    while (reply.tag == TAG_reached);
    return reply;
}

static inline struct msg store(struct bucket_run *run, struct uuid key, uint32_t id,
                               struct rec_new_event event, const struct rec_deletion_ask *deletes)
{
    uint8_t random[16] = {0};
    struct buf events = {0}, asks = {0};
    store_u32(random + 12, id);
    event.event_id = uuid_event_id(1700000000000U + id, uuid_hash(&key), random);
    event.timestamp_ms = run->event_ms;
    rec_pack_new_event(&events, &event);
    if (deletes != NULL)
        rec_pack_deletion_ask(&asks, deletes);
    const bool is_bounded = deletes != NULL && (deletes->flags & DELETION_BOUNDED) != 0;
    const uint64_t flags = APPEND_RETRY | (is_bounded ? APPEND_GIVEN_ID : 0) |
                           (is_deletions(&key, event.stream) ? APPEND_DELETES : 0);
    const uint32_t partition = uuid_hash(&key) % run->config.partition_count;
    const struct msg reply = ask(run, &(struct msg){.tag = TAG_append_req,
                                                    .u.append_req = {.flags = flags,
                                                                     .partition = partition,
                                                                     .partition_key = key,
                                                                     .proposal = run->proposal,
                                                                     .count = 1,
                                                                     .events = buf_span(&events),
                                                                     .deletes = buf_span(&asks)}});
    buf_release(&events);
    buf_release(&asks);
    return reply;
}

static inline struct span mark_of(uint32_t id, char text[static MARK_LEN])
{
    return span_of(text, (size_t)snprintf(text, MARK_LEN, "<the secret of event %u>", id));
}

/* Appends an event of 600 bytes that has the mark of `id`, and returns that id. */
static inline uint32_t append_as(struct bucket_run *run, const char *stream, uint32_t id)
{
    char payload[600] = {0};
    (void)mark_of(id, payload);
    const struct rec_new_event event = {.stream = span_str(stream),
                                        .name = span_str("e"),
                                        .payload = span_of(payload, sizeof payload)};
    ck_assert_int_eq(store(run, bucket_run_key(0), id, event, NULL).tag, TAG_append_reply);
    return id;
}

static inline uint32_t append(struct bucket_run *run, const char *stream)
{
    return append_as(run, stream, run->appended++);
}

static inline struct msg delete_as(struct bucket_run *run, uint32_t id, const char *stream,
                                   enum deletion_kind kind, uint64_t number)
{
    const struct rec_deletion_ask wanted = {
        .kind = kind,
        .partition_key = bucket_run_key(0),
        .stream = span_str(stream),
        .number = number,
        .versions = span_of(&number, kind == DELETION_EVENTS ? sizeof number : 0)};
    return store(run, deletions_key(0), id,
                 (struct rec_new_event){.stream = span_str(DELETIONS_STREAM)}, &wanted);
}

/* Sends a deletion for this stream, and returns how many events it has deleted. */
static inline uint64_t delete_in(struct bucket_run *run, const char *stream,
                                 enum deletion_kind kind, uint64_t number)
{
    const struct msg reply = delete_as(run, run->appended++, stream, kind, number);
    ck_assert_int_eq(reply.tag, TAG_append_reply);
    return reply.u.append_reply.deleted;
}

static inline struct shown read_stream(struct bucket_run *run, const char *stream)
{
    const struct msg reply =
        ask(run, &(struct msg){.tag = TAG_scan_stream_req,
                               .u.scan_stream_req = {.partition_key = bucket_run_key(0),
                                                     .stream = span_str(stream),
                                                     .to = UINT64_MAX,
                                                     .count = 255,
                                                     .bytes = UINT64_MAX,
                                                     .watermark = UINT64_MAX}});
    ck_assert_int_eq(reply.tag, TAG_events_reply);
    struct shown shown = {.from = reply.u.events_reply.first};
    struct span list = reply.u.events_reply.events;
    struct rec_stored_event event;
    for (uint64_t i = 0; rec_next_stored_event(&list, &event) == ERR_OK; i++) {
        const bool erased = span_equal(event.name, span_str(ERASED_NAME));
        ck_assert_uint_eq(event.version, shown.from + i);
        ck_assert(erased == (event.payload.len == 0));
        shown.events[i] = erased ? 'x' : 'e';
    }
    return shown;
}

static inline void check_stream(struct bucket_run *run, const char *stream, uint64_t from,
                                const char *events)
{
    const struct shown shown = read_stream(run, stream);
    ck_assert_uint_eq(shown.from, from);
    ck_assert_str_eq(shown.events, events);
}

static inline bool is_on_disk(struct bucket_run *run, uint32_t id)
{
    char text[MARK_LEN], path[64] = "repair/data.evts";
    const struct span mark = mark_of(id, text);
    for (unsigned segment = 0; segment <= bucket_run_segments(run); segment++) {
        const struct buf *bytes = mem_disk_bytes(run->mem, path);
        if (bytes != NULL && bytes->len > 0 &&
            memmem(bytes->ptr, bytes->len, mark.ptr, mark.len) != NULL)
            return true;
        snprintf(path, sizeof path, "segments/%010u/data.evts", segment);
    }
    return false;
}

/* Advances the clock, with turns and jobs as the bucket wants them, until the time is over or the
 * disk has crashed. */
static inline void let_pass(struct bucket_run *run, uint64_t ns)
{
    const uint64_t end = run->now_ns + ns;
    while (run->now_ns < end && !run->mem->crashed) {
        const uint64_t next = bucket_turn(run->bucket);
        if (!mem_disk_run_job(run->mem, 0))
            run->now_ns = min_u64(end, max_u64(next, run->now_ns + 1));
    }
}

static inline struct bucket_stats stats_of(const struct bucket_run *run)
{
    struct bucket_stats stats;
    bucket_get_stats(run->bucket, &stats);
    return stats;
}

static inline void restart(struct bucket_run *run)
{
    bucket_run_close(run);
    bucket_run_open(run);
}

/* Flips a bit in the payload of an event in this segment. A second call undoes that. */
static inline void flip_payload(struct bucket_run *run, unsigned segment, uint32_t id)
{
    char text[MARK_LEN], path[64];
    const struct span mark = mark_of(id, text);
    snprintf(path, sizeof path, "segments/%010u/data.evts", segment);
    const struct buf *file = mem_disk_bytes(run->mem, path);
    uint8_t *found = memmem(file->ptr, file->len, mark.ptr, mark.len);
    ck_assert_ptr_nonnull(found);
    found[mark.len] ^= 1;
}

/* Counts the log lines that contain a text. */
struct log_count {
    const char *text;
    unsigned lines;
};

static inline void log_count_add(void *ctx, enum log_level level, const char *line)
{
    struct log_count *count = ctx;
    (void)level;
    count->lines += strstr(line, count->text) != NULL;
}

/* Starts counting. *count must outlive the run. */
static inline void log_count_begin(struct bucket_run *run, struct log_count *count)
{
    run->mem->log.sink = log_count_add;
    run->mem->log.sink_ctx = count;
}

/* Returns the newest event of `$deletions`, which is valid until the next request. */
static inline struct rec_stored_event last_deletion(struct bucket_run *run)
{
    struct rec_stored_event event;
    struct msg reply =
        ask(run, &(struct msg){.tag = TAG_scan_stream_req,
                               .u.scan_stream_req = {.partition_key = deletions_key(0),
                                                     .stream = span_str(DELETIONS_STREAM),
                                                     .from = UINT64_MAX,
                                                     .reverse = true,
                                                     .count = 1,
                                                     .bytes = UINT64_MAX,
                                                     .watermark = UINT64_MAX}});
    ck_assert_int_eq(reply.tag, TAG_events_reply);
    ck_assert_int_eq(rec_next_stored_event(&reply.u.events_reply.events, &event), ERR_OK);
    return event;
}

/* Opens a bucket with 30 events in several segments. Stream "a" has the ids 0, 3, 6 and so on, "b"
 * has 1, 4, 7, and "c" the others. */
static inline struct bucket_run *open_filled(void)
{
    struct bucket_run *run = open_run("");
    for (unsigned i = 0; i < 30; i++)
        append(run, (const char *[]){"a", "b", "c"}[i % 3]);
    ck_assert_uint_gt(bucket_run_segments(run), 2);
    return run;
}

/* Frees a run whose disk has crashed, so that its bucket can't be closed. */
static inline void free_crashed(struct bucket_run *run)
{
    if (run->bucket != NULL)
        bucket_free(run->bucket);
    buf_release(&run->out);
    buf_release(&run->index_files);
    buf_release(&run->data_files);
    mem_disk_free(run->mem);
    free(run);
}
