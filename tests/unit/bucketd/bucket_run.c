/* One bucket on a disk in memory (bucket_run.h). */
#include "tests/unit/bucketd/bucket_run.h"

#include <stdlib.h>

#include "bucketd/core/log/format.h"
#include "common/assert.h"

#define KEY_SHIFT 46u /* bits 61..46 of a key are the partition's number */

static struct bucket_run *run_of_env(struct env *env)
{
    return (struct bucket_run *)((uintptr_t)env->ops - offsetof(struct bucket_run, env_ops));
}

static struct bucket_run *run_of_disk(struct disk *disk)
{
    return (struct bucket_run *)((uintptr_t)disk->ops - offsetof(struct bucket_run, disk_ops));
}

static struct buf *run_outbox(struct env *env, uint32_t link)
{
    (void)link;
    return &run_of_env(env)->out;
}

static uint64_t run_now_ns(struct env *env)
{
    return run_of_env(env)->now_ns;
}

static uint64_t run_cpu_ns(struct env *env)
{
    return run_of_env(env)->cpu_ns += run_of_env(env)->step_cpu_ns;
}

static uint64_t run_clock_ms(struct env *env)
{
    return run_of_env(env)->clock_ms + run_now_ns(env) / 1000000;
}

static bool next_read_fails(struct bucket_run *run)
{
    return ++run->reads == run->fail_read_at || run->unreadable;
}

static enum err run_open(struct disk *disk, const char *path, enum open_mode mode,
                         struct file **ret_file)
{
    struct bucket_run *run = run_of_disk(disk);
    bool index = strstr(path, "idx") != NULL || strstr(path, ".sum") != NULL;
    if (mode == OPEN_CREATE && run->no_room_in != NULL && strstr(path, run->no_room_in) == path)
        return ERR_FULL;
    if ((mode == OPEN_READ || mode == OPEN_RANDOM) && next_read_fails(run))
        return ERR_IO;
    enum err err = run->inner->open(disk, path, mode, ret_file);
    if (err != ERR_OK || (mode != OPEN_READ && mode != OPEN_RANDOM))
        return err;
    run->index_opens += index;
    if (index || strstr(path, "data.evts") != NULL)
        BUF_PUSH(struct file *, index ? &run->index_files : &run->data_files, *ret_file);
    return err;
}

/* Its entry in a list of files; NULL: it has none. */
static struct file **find_file(const struct buf *files, const struct file *file)
{
    for (size_t i = 0; i < BUF_COUNT(struct file *, files); i++) {
        if (BUF_ITEMS(struct file *, files)[i] == file)
            return &BUF_ITEMS(struct file *, files)[i];
    }
    return NULL;
}

static void forget_file(struct buf *files, const struct file *file)
{
    struct file **entry = find_file(files, file);
    if (entry != NULL) {
        files->len -= sizeof(struct file *);
        *entry = BUF_ITEMS(struct file *, files)[BUF_COUNT(struct file *, files)];
    }
}

static void run_close(struct disk *disk, struct file *file)
{
    struct bucket_run *run = run_of_disk(disk);
    forget_file(&run->index_files, file);
    forget_file(&run->data_files, file);
    run->inner->close(disk, file);
}

/* Counts it. False: it fails. */
static bool note_read(struct bucket_run *run, const struct file *file, uint64_t offset, size_t len)
{
    const bool is_checkpoint = offset == FORMAT_BLOCK;
    run->data_reads +=
        len >= MEM_SECTOR && !is_checkpoint && find_file(&run->data_files, file) != NULL;
    if (next_read_fails(run))
        return false;
    return !run->index_unreadable || find_file(&run->index_files, file) == NULL;
}

static enum err run_pread(struct disk *disk, struct file *file, uint64_t offset, void *to,
                          size_t len, size_t *ret_len)
{
    struct bucket_run *run = run_of_disk(disk);
    return note_read(run, file, offset, len)
               ? run->inner->pread(disk, file, offset, to, len, ret_len)
               : ERR_IO;
}

static size_t run_pread_cached(struct disk *disk, struct file *file, uint64_t offset, void *to,
                               size_t len)
{
    struct bucket_run *run = run_of_disk(disk);
    return note_read(run, file, offset, len) ? run->inner->pread_cached(disk, file, offset, to, len)
                                             : 0;
}

static enum err run_pwrite(struct disk *disk, struct file *file, uint64_t offset, const void *from,
                           size_t len)
{
    struct bucket_run *run = run_of_disk(disk);
    enum err err = run->inner->pwrite(disk, file, offset, from, run->no_room ? len / 2 : len);
    return err == ERR_OK && run->no_room ? ERR_FULL : err;
}

static enum err run_allocate(struct disk *disk, struct file *file, uint64_t offset, uint64_t len)
{
    struct bucket_run *run = run_of_disk(disk);
    return run->no_room ? ERR_FULL : run->inner->allocate(disk, file, offset, len);
}

static enum err run_unlink(struct disk *disk, const char *path)
{
    struct bucket_run *run = run_of_disk(disk);
    const bool fails = run->no_unlink_in != NULL && strstr(path, run->no_unlink_in) == path;
    return fails ? ERR_IO : run->inner->unlink(disk, path);
}

struct bucket_run *bucket_run_new(void)
{
    return bucket_run_on(mem_disk_new());
}

struct bucket_run *bucket_run_on(struct mem_disk *mem)
{
    struct bucket_run *run = calloc(1, sizeof *run);
    ASSERT(run != NULL);
    run->mem = mem;
    run->clock_ms = 1800000000000;
    run->event_name = "Tested";
    run->inner = run->mem->disk.ops;
    run->disk_ops = *run->inner;
    run->disk_ops.open = run_open;
    run->disk_ops.close = run_close;
    run->disk_ops.pread = run_pread;
    run->disk_ops.pread_cached = run_pread_cached;
    run->disk_ops.pwrite = run_pwrite;
    run->disk_ops.allocate = run_allocate;
    run->disk_ops.unlink = run_unlink;
    run->mem->disk.ops = &run->disk_ops;
    run->env_ops = *run->mem->env.ops;
    run->env_ops.outbox = run_outbox;
    run->env_ops.now_ns = run_now_ns;
    run->env_ops.cpu_ns = run_cpu_ns;
    run->env_ops.clock_ms = run_clock_ms;
    run->mem->env.ops = &run->env_ops;
    run->config = (struct bucket_config){.bucket_count = 1,
                                         .partition_count = 1,
                                         .cluster_id = {{1}},
                                         .segment_bytes = 16u << 10,
                                         .event_bytes_max = 1u << 20,
                                         .transaction_bytes_max = 1u << 20,
                                         .cache_bytes = 1u << 20,
                                         .index_cache_bytes = 1u << 30};
    return run;
}

void bucket_run_open(struct bucket_run *run)
{
    run->bucket = bucket_new(&run->config, &run->mem->env);
    ck_assert_int_eq(bucket_open(run->bucket), ERR_OK);
}

void bucket_run_close(struct bucket_run *run)
{
    bucket_run_settle(run);
    bucket_free(run->bucket);
    run->bucket = NULL;
}

void bucket_run_free(struct bucket_run *run)
{
    bucket_run_close(run);
    buf_release(&run->out);
    buf_release(&run->index_files);
    buf_release(&run->data_files);
    mem_disk_free(run->mem);
    free(run);
}

struct uuid bucket_run_key(uint32_t partition)
{
    struct uuid key = {{0}};
    uint64_t low = 1ull << 63 | (uint64_t)partition << KEY_SHIFT;
    for (unsigned i = 0; i < 8; i++)
        key.bytes[8 + i] = (uint8_t)(low >> (56 - 8 * i));
    return key;
}

void bucket_run_send(struct bucket_run *run, uint32_t partition, const char *stream,
                     size_t payload_len)
{
    uint32_t number = run->appended++;
    uint8_t random[16] = {0};
    store_u32(random, number * 2654435761u);
    store_u32(random + 12, number);
    struct uuid key = bucket_run_key(partition);
    uint8_t *payload = calloc(1, payload_len + 1);
    ASSERT(payload != NULL);
    struct buf events = {0};
    rec_pack_new_event(&events,
                       &(struct rec_new_event){.event_id = uuid_event_id(1700000000000u + number,
                                                                         uuid_hash(&key), random),
                                               .timestamp_ms = run->event_ms,
                                               .stream = span_str(stream),
                                               .name = span_str(run->event_name),
                                               .payload = span_of(payload, payload_len)});
    struct msg msg = {.tag = TAG_append_req,
                      .u.append_req = {.req_id = number,
                                       .partition = partition,
                                       .partition_key = key,
                                       .count = 1,
                                       .events = buf_span(&events),
                                       .proposal = run->proposal}};
    bucket_on_message(run->bucket, 1, &msg);
    buf_release(&events);
    free(payload);
}

void bucket_run_append(struct bucket_run *run, uint32_t partition, const char *stream,
                       size_t payload_len)
{
    run->out.len = 0;
    bucket_run_send(run, partition, stream, payload_len);
    bucket_run_settle(run);
    struct span frame = buf_span(&run->out);
    struct msg msg;
    do
        ck_assert_int_eq(msg_unpack(&frame, &msg), ERR_OK);
    while (msg.tag == TAG_reached);
    ck_assert_int_eq(msg.tag, TAG_append_reply);
}

void bucket_run_settle(struct bucket_run *run)
{
    do {
        bucket_turn(run->bucket);
        mem_disk_settle(run->mem);
    } while (!bucket_idle(run->bucket));
}

uint64_t bucket_run_segments(const struct bucket_run *run)
{
    struct bucket_stats stats;
    bucket_get_stats(run->bucket, &stats);
    return stats.segments;
}

struct bucket_chunk bucket_run_scan(struct bucket_run *run, uint32_t partition, const char *stream,
                                    uint64_t from, bool reverse, uint64_t count)
{
    uint64_t to = reverse ? 0 : UINT64_MAX;
    struct msg msg = {.tag = TAG_scan_partition_req,
                      .u.scan_partition_req = {.partition = partition,
                                               .from = from,
                                               .to = to,
                                               .reverse = reverse,
                                               .count = count,
                                               .bytes = UINT64_MAX,
                                               .watermark = UINT64_MAX}};
    if (stream != NULL)
        msg = (struct msg){.tag = TAG_scan_stream_req,
                           .u.scan_stream_req = {.partition = partition,
                                                 .partition_key = bucket_run_key(partition),
                                                 .stream = span_str(stream),
                                                 .from = from,
                                                 .to = to,
                                                 .reverse = reverse,
                                                 .count = count,
                                                 .bytes = UINT64_MAX,
                                                 .watermark = UINT64_MAX}};
    run->out.len = 0;
    bucket_on_message(run->bucket, 1, &msg);
    bucket_run_settle(run);
    struct span frame = buf_span(&run->out);
    do
        ck_assert_int_eq(msg_unpack(&frame, &msg), ERR_OK);
    while (msg.tag == TAG_reached);
    if (msg.tag == TAG_fail_reply)
        return (struct bucket_chunk){.err = (enum err)msg.u.fail_reply.error};
    struct bucket_chunk chunk = {.count = msg.u.events_reply.count};
    struct span events = msg.u.events_reply.events;
    for (uint64_t i = 0; i < chunk.count; i++) {
        struct rec_stored_event event;
        ck_assert_int_eq(rec_next_stored_event(&events, &event), ERR_OK);
        uint64_t number = stream != NULL ? event.version : event.sequence;
        ck_assert_uint_eq(number, reverse ? from - i : from + i);
        chunk.first = i == 0 ? number : chunk.first;
        chunk.last = number;
    }
    return chunk;
}
