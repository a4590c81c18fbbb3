/* The fixture of the tests of sorted runs, which are derived copies of sealed segments in which
 * each stream lies together. It has one bucket on a disk in memory, and a model of what each of its
 * streams must show. The model_ functions change both, or compare them by scans. Each payload
 * begins with a unique text (its *mark*), so that is_in_runs can tell whether a run's file has that
 * event. */
#pragma once

#include "bucketd/core/bucket_internal.h"
#include "tests/sim/prng.h"
#include "tests/unit/bucketd/deletion_run.h"

#define MODEL_STREAMS  24U
#define MODEL_VERSIONS 1024U
#define SMALL_BYTES    100U
#define LARGE_BYTES    (STREAM_RECORD_COPY_BYTES_MAX + 1)
/* Merges and compactions are over after this time. */
#define QUIET_NS (2 * WITHIN_NS)

struct model_stream {
    char name[24];
    uint64_t first, next;
    uint32_t ids[MODEL_VERSIONS];
    bool is_erased[MODEL_VERSIONS];
};

struct model {
    struct bucket_run *run;
    struct model_stream streams[MODEL_STREAMS];
};

/* Opens the bucket with small run files, so that its runs have several each. */
static inline void model_open(struct model *model, struct bucket_run *run, enum run_content content)
{
    run->config.erase_within_ns = WITHIN_NS;
    run->config.run_content = content;
    run->config.run_file_bytes = 16U << 10;
    model->run = run;
    bucket_run_open(run);
}

static inline struct model *model_new(enum run_content content)
{
    struct model *model = calloc(1, sizeof *model);
    ck_assert_ptr_nonnull(model);
    for (uint32_t i = 0; i < MODEL_STREAMS; i++)
        snprintf(model->streams[i].name, sizeof model->streams[i].name, "s%u", i);
    model_open(model, bucket_run_new(), content);
    let_pass(model->run, QUIET_NS); /* the compaction after a start would seal a segment */
    return model;
}

static inline void model_free(struct model *model)
{
    bucket_run_free(model->run);
    free(model);
}

static inline struct runs *runs_of(const struct model *model)
{
    return &model->run->bucket->runs;
}

static inline void model_restart(struct model *model, enum run_content content)
{
    model->run->config.run_content = content;
    restart(model->run);
}

/* Appends to stream i, with the version that the model expects. Returns false if the disk is
 * full. */
static inline bool model_try(struct model *model, uint32_t i, size_t payload_len)
{
    struct model_stream *stream = &model->streams[i];
    char payload[LARGE_BYTES] = {0};
    const uint32_t id = model->run->appended++;
    ck_assert_uint_lt(stream->next, MODEL_VERSIONS);
    (void)mark_of(id, payload);
    const struct rec_new_event event = {.stream = span_str(stream->name),
                                        .name = span_str("e"),
                                        .expect = stream->next > 0 ? EXPECT_VERSION : EXPECT_EMPTY,
                                        .expect_version = stream->next - (stream->next > 0),
                                        .payload = span_of(payload, payload_len)};
    const struct msg reply = store(model->run, bucket_run_key(0), id, event, NULL);
    if (reply.tag == TAG_append_reply)
        stream->ids[stream->next++] = id;
    else
        ck_assert_uint_eq(reply.u.fail_reply.error, ERR_FULL);
    return reply.tag == TAG_append_reply;
}

static inline void model_append(struct model *model, uint32_t i, size_t payload_len)
{
    ck_assert(model_try(model, i, payload_len));
}

/* Appends to all streams in turn, until the log has so many segments. No time passes. */
static inline void model_fill(struct model *model, uint64_t segments)
{
    for (uint32_t i = 0; bucket_run_segments(model->run) < segments; i++)
        model_append(model, i % MODEL_STREAMS, 600);
}

static inline void model_erase(struct model *model, uint32_t i, uint64_t version)
{
    (void)delete_in(model->run, model->streams[i].name, DELETION_EVENTS, version);
    model->streams[i].is_erased[version] = true;
}

static inline void model_trim(struct model *model, uint32_t i, uint64_t below)
{
    (void)delete_in(model->run, model->streams[i].name, DELETION_BELOW, below);
    model->streams[i].first = max_u64(model->streams[i].first, below);
}

static inline void model_check_range(struct model *model, uint32_t i, uint64_t from, bool reverse,
                                     uint64_t count)
{
    const struct model_stream *stream = &model->streams[i];
    const struct msg reply =
        ask(model->run, &(struct msg){.tag = TAG_scan_stream_req,
                                      .u.scan_stream_req = {.partition_key = bucket_run_key(0),
                                                            .stream = span_str(stream->name),
                                                            .from = from,
                                                            .to = reverse ? 0 : UINT64_MAX,
                                                            .reverse = reverse,
                                                            .count = count,
                                                            .bytes = UINT64_MAX,
                                                            .watermark = UINT64_MAX}});
    ck_assert_int_eq(reply.tag, TAG_events_reply);
    const uint64_t low = reverse ? stream->first : max_u64(from, stream->first);
    const uint64_t end = reverse && from < stream->next ? from + 1 : stream->next;
    ck_assert_uint_eq(reply.u.events_reply.count, min_u64(count, end - min_u64(low, end)));
    struct span list = reply.u.events_reply.events;
    struct rec_stored_event event;
    for (uint64_t k = 0; rec_next_stored_event(&list, &event) == ERR_OK; k++) {
        char text[MARK_LEN];
        ck_assert_uint_eq(event.version, reverse ? end - 1 - k : low + k);
        const struct span mark = mark_of(stream->ids[event.version], text);
        if (stream->is_erased[event.version])
            ck_assert_uint_eq(event.payload.len, 0);
        else
            ck_assert(event.payload.len > mark.len &&
                      span_equal(span_of(event.payload.ptr, mark.len), mark));
    }
}

static inline void model_check(struct model *model)
{
    for (uint32_t i = 0; i < MODEL_STREAMS; i++)
        model_check_range(model, i, 0, false, MODEL_VERSIONS);
}

/* Sums up the runs' files on the disk, whether the bucket knows them or not. */
struct run_dir {
    struct mem_disk *mem;
    struct span sought;
    uint64_t files, bytes;
    bool has_sought;
};

static inline void run_dir_add(void *ctx, const char *name)
{
    struct run_dir *dir = ctx;
    char path[RUN_PATH_LEN];
    if (!run_file_is_name(name))
        return;
    snprintf(path, sizeof path, RUNS_DIR "/%s", name);
    const struct buf *bytes = mem_disk_bytes(dir->mem, path);
    dir->files++;
    dir->bytes += bytes->len;
    dir->has_sought |= bytes->len > 0 && dir->sought.len > 0 &&
                       memmem(bytes->ptr, bytes->len, dir->sought.ptr, dir->sought.len) != NULL;
}

static inline struct run_dir run_dir_of(struct mem_disk *mem, struct span sought)
{
    struct run_dir dir = {.mem = mem, .sought = sought};
    const enum err err = mem->disk.ops->list(&mem->disk, RUNS_DIR, run_dir_add, &dir);
    ck_assert(err == ERR_OK || err == ERR_NOTFOUND);
    return dir;
}

static inline bool is_in_runs(const struct model *model, uint32_t i, uint64_t version)
{
    char text[MARK_LEN];
    return run_dir_of(model->run->mem, mark_of(model->streams[i].ids[version], text)).has_sought;
}

/* Asserts that merges have caught up and left no stray file, and that each run covers at least
 * three times as many segments as the next. */
static inline void model_check_merged(struct model *model)
{
    const struct runs *runs = runs_of(model);
    const struct bucket_stats stats = stats_of(model->run);
    ck_assert_uint_le(stats.uncovered_segments, 1);
    ck_assert_uint_eq(stats.merging_segments, 0);
    ck_assert_uint_eq(run_dir_of(model->run->mem, (struct span){0}).bytes, stats.run_bytes);
    for (const struct run *run = runs->list + 1; run < runs->list + runs->count; run++)
        ck_assert_uint_ge(run[-1].to - run[-1].from, 3 * (run->to - run->from));
}
