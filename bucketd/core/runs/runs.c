/* Keeps the list of a bucket's sorted runs, and finds a stream in them.
 *
 * A lookup walks from the newest covered segment to the oldest. At each step it takes the output
 * that ends there if that has the stream's hash already, or else the complete run. In that run:
 *   1. the files' ranges of hashes, which are in memory, name the file and its directory page;
 *   2. that page, which is cached, names the slot, or proves that the run lacks the stream;
 *   3. one read fetches the slot, in which the stream's name picks the stream record. */
#include "bucketd/core/runs/runs.h"

#include <inttypes.h>

#include "common/assert.h"

/* A stale address costs about as much as merging this many items. The sum is checked after each
 * VOID_READS_MIN of them. */
#define VOID_READ_ITEMS 4U
#define VOID_READS_MIN  1024U
#define KEPT_BYTES_MAX  (256U << 10)

static enum err look_into(struct runs *runs, struct run_search *search, struct run *run);
static enum err find_slot(struct runs *runs, struct run_file *file, uint32_t hash,
                          struct run_slot *ret_slot);
static void free_file(struct runs *runs, struct run_file *file);
static void drop_from(struct runs *runs, uint32_t count);
static void drop_replaced(struct runs *runs, const struct run *output);

size_t run_find_file(const struct run *run, uint64_t hash)
{
    size_t low = 0, high = run_file_count(run);
    while (low < high) {
        const size_t middle = low + (high - low) / 2;
        if (run_file_at(run, middle)->header.hash_end <= hash)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

void run_add_file(struct run *run, struct run_file *file)
{
    ASSERT(run->files.len == 0 || run_hash_end(run) == file->header.hash_from);
    buf_append(&run->files, (const void *)&file, sizeof(void *));
}

void runs_init(struct runs *runs, struct segments *segments)
{
    *runs = (struct runs){.segments = segments, .void_from = UINT64_MAX};
}

void runs_release(struct runs *runs)
{
    while (runs->output_count > 0)
        runs_release_run(runs, &runs->outputs[--runs->output_count]);
    drop_from(runs, 0);
    run_search_release(&runs->search);
}

/* --- lookups --- */

static struct run *find_output(struct runs *runs, uint64_t to, uint32_t hash)
{
    for (struct run *run = runs->outputs; run < runs->outputs + runs->output_count; run++) {
        if (run->to == to && hash < run_hash_end(run))
            return run;
    }
    return NULL;
}

/* Runs aren't used while corruption has split a segment (`holed`), because the catalog's indexes
 * then differ from the segments' numbers. */
void runs_begin_search(struct runs *runs, struct run_search *search, uint32_t partition,
                       struct span stream, bool may_use)
{
    search->covered = search->left = 0;
    search->hits.len = search->unpacked_next = 0;
    if (!may_use || !runs_have_files(runs) || runs->segments->holed ||
        runs->void_from != UINT64_MAX)
        return;
    buf_clear(&search->slots, KEPT_BYTES_MAX);
    search->partition = partition;
    search->stream = stream;
    search->hash = run_hash(&runs->segments->salt, partition, stream);
    uint64_t end = runs_end(runs);
    if (runs_merged_end(runs) > end &&
        find_output(runs, runs_merged_end(runs), search->hash) != NULL)
        end = runs_merged_end(runs);
    search->covered = search->left = (uint32_t)end;
}

/* Unless only the newest stream record is wanted (UINT64_MAX), the walk goes on after a read that
 * must wait for the disk, so that all reads share one round trip. */
enum err runs_search(struct runs *runs, struct run_search *search, uint64_t version,
                     const struct run_hit **ret_hit)
{
    bool waits = false;
    for (size_t i = 0;;) {
        for (; i < BUF_COUNT(struct run_hit, &search->hits); i++) {
            const struct run_hit *hit = BUF_ITEMS(struct run_hit, &search->hits) + i;
            if (hit->record.begin > version)
                continue;
            *ret_hit = hit;
            return waits ? ERR_AGAIN : ERR_OK;
        }
        if (search->left == 0 || (waits && version == UINT64_MAX))
            return waits ? ERR_AGAIN : ERR_NOTFOUND;
        struct run *run = find_output(runs, search->left, search->hash);
        if (run == NULL)
            run = &runs->list[runs_find(runs, search->left) - 1];
        search->left = (uint32_t)run->from;
        const enum err err = look_into(runs, search, run);
        waits |= err == ERR_AGAIN;
        if (err != ERR_OK && err != ERR_AGAIN) {
            runs_on_damage(runs, run, err);
            return waits ? ERR_AGAIN : ERR_CHANGED;
        }
    }
}

static enum err look_into(struct runs *runs, struct run_search *search, struct run *run)
{
    struct run_file *file = run_file_at(run, run_find_file(run, search->hash));
    struct disk *disk = &runs->segments->config.pager->disk;
    struct run_hit hit = {.run = run};
    struct run_slot slot = {0};
    struct span records = {0};
    struct file *handle;
    enum err err = find_slot(runs, file, search->hash, &slot);
    if (err != ERR_OK || slot.len == 0)
        return err;
    err = disk->ops->open(disk, file->path, OPEN_READ, &handle);
    if (err != ERR_OK)
        return err;
    err = run_file_read_slot(disk, handle, file, slot, &search->slots, &records);
    disk->ops->close(disk, handle);
    if (err != ERR_OK)
        return err;
    while ((err = stream_record_read(&records, &hit.record)) == ERR_OK) {
        if (hit.record.partition == search->partition &&
            span_equal(hit.record.name, search->stream)) {
            hit.stored_at = (size_t)(hit.record.stored.ptr - search->slots.ptr);
            BUF_PUSH(struct run_hit, &search->hits, hit);
            break;
        }
    }
    return err == ERR_NOTFOUND ? ERR_OK : err;
}

/* Leaves *ret_slot as it is if the file has no slot for the hash. The directory's pages lie in the
 * index cache. */
static enum err find_slot(struct runs *runs, struct run_file *file, uint32_t hash,
                          struct run_slot *ret_slot)
{
    struct segments *segments = runs->segments;
    struct disk *disk = &segments->config.pager->disk;
    uint32_t number;
    if (!run_file_find_page(file, hash, &number))
        return ERR_OK;
    if (file->pages[number] != NULL) {
        (void)run_page_find(index_cache_use(file->pages[number]), hash, ret_slot);
        return ERR_OK;
    }
    struct file *handle;
    enum err err = disk->ops->open(disk, file->path, OPEN_READ, &handle);
    if (err != ERR_OK)
        return err;
    struct run_page *page = index_cache_add(&segments->cache, &file->pages[number], sizeof *page);
    err = run_file_read_page(disk, handle, file, number, page);
    disk->ops->close(disk, handle);
    if (err == ERR_OK)
        (void)run_page_find(page, hash, ret_slot);
    else
        index_cache_drop(&segments->cache, &file->pages[number], 1);
    return err;
}

enum err runs_unpack(struct runs *runs, struct run_search *search, const struct run_hit *hit)
{
    if (search->unpacked_next == hit->record.next)
        return ERR_OK;
    struct stream_record record = hit->record;
    record.stored.ptr = search->slots.ptr + hit->stored_at;
    search->items.len = search->offsets.len = search->addresses.len = search->unpacked_next = 0;
    const enum err err = stream_record_unpack(&record, &search->items);
    if (err != ERR_OK) {
        runs_on_damage(runs, hit->run, err);
        return ERR_CHANGED;
    }
    uint32_t *offsets = (void *)buf_extend(&search->offsets, record.count * sizeof *offsets);
    struct run_address *addresses =
        (void *)buf_extend(&search->addresses, record.count * sizeof *addresses);
    for (uint32_t i = 0, at = 0; i < record.count; i++) {
        memcpy(&addresses[i], search->items.ptr + at, sizeof *addresses);
        offsets[i] = addresses[i].zero == 0 ? addresses[i].offset : at;
        at += (uint32_t)stream_record_item_len(search->items.ptr + at);
    }
    search->unpacked_next = record.next;
    return ERR_OK;
}

void run_search_release(struct run_search *search)
{
    buf_release(&search->hits);
    buf_release(&search->slots);
    buf_release(&search->items);
    buf_release(&search->offsets);
    buf_release(&search->addresses);
}

enum err runs_find_stream(struct runs *runs, uint32_t partition, struct span stream,
                          uint32_t *ret_i, struct index_stream *ret_stream, bool *holed)
{
    struct segments *segments = runs->segments;
    struct run_search *search = &runs->search;
    const struct run_hit *hit = NULL;
    runs_begin_search(runs, search, partition, stream, true);
    enum err err = segments_find_stream_from(segments, search->covered, partition, stream,
                                             segments->count, ret_i, ret_stream, holed);
    if (err != ERR_NOTFOUND || search->covered == 0)
        return err;
    err = runs_search(runs, search, UINT64_MAX, &hit);
    if (err == ERR_CHANGED)
        return segments_find_stream(segments, partition, stream, segments->count, ret_i, ret_stream,
                                    holed);
    if (err == ERR_OK) {
        *ret_i = RUNS_NO_PART;
        *ret_stream = runs_stream_of(&hit->record);
    }
    return err;
}

void runs_on_void_address(struct runs *runs, struct run *run)
{
    if (++run->void_reads % VOID_READS_MIN != 0)
        return;
    uint64_t items = 0;
    for (size_t i = 0; i < run_file_count(run); i++)
        items += run_file_at(run, i)->header.items;
    if (run->void_reads < items / VOID_READ_ITEMS || runs->output_count > 0)
        return;
    runs_on_outdated(runs, run->from);
}

void runs_on_outdated(struct runs *runs, uint64_t segment)
{
    for (uint32_t i = 0; i < runs_any_count(runs) && segment < runs->void_from; i++) {
        const struct run *run = runs_any(runs, i);
        if (run->to <= segment)
            continue;
        run_log_outdated(runs, run->from, run->to);
        runs_void(runs, run->from);
    }
}

void run_log_outdated(const struct runs *runs, uint64_t from, uint64_t to)
{
    log_info(runs->segments->config.env->log, "run.outdated",
             "from=%" PRIu64 " to=%" PRIu64 " effect=\"built anew\"", from, to);
}

void runs_on_damage(struct runs *runs, const struct run *run, enum err err)
{
    /* While an erasure rewrites slots in place, a read may meet half of one. That is no damage. */
    if (runs->is_rewritten || runs->void_from <= run->from)
        return;
    log_warn(runs->segments->config.env->log, "run.damaged",
             "from=%" PRIu64 " to=%" PRIu64
             " error=%s effect=\"reads use the segments until it is built anew\"",
             run->from, run->to, err_name(err));
    runs->damaged++;
    runs_void(runs, run->from);
}

/* --- the list --- */

/* The runs that a merge has begun to replace can't do without what it has written. */
void runs_drop_void(struct runs *runs)
{
    uint32_t count = runs->count;
    while (count > 0 && runs->list[count - 1].to > runs->void_from)
        count--;
    while (runs_merged_end(runs) > runs->void_from) {
        struct run *output = &runs->outputs[--runs->output_count];
        if (output->files.len > 0)
            count = (uint32_t)min_u64(count, runs_find(runs, output->from));
        runs_release_run(runs, output);
    }
    drop_from(runs, count);
    runs->void_from = UINT64_MAX;
    runs_tidy(runs);
}

void runs_begin_merge(struct runs *runs, uint64_t from, uint64_t to)
{
    ASSERT(runs->output_count < RUN_MERGES_MAX && from >= runs_merged_end(runs));
    runs->outputs[runs->output_count++] = (struct run){.from = from, .to = to};
}

void runs_drop_empty_output(struct runs *runs)
{
    if (runs->output_count > 0 && runs->outputs[runs->output_count - 1].files.len == 0)
        runs_release_run(runs, &runs->outputs[--runs->output_count]);
}

void runs_add_merged(struct runs *runs, struct run_file *file)
{
    struct run *output = &runs->outputs[runs->output_count - 1];
    run_add_file(output, file);
    if (file->header.hash_end == RUN_HASH_END) {
        const uint32_t first = runs_find(runs, output->from), end = runs_find(runs, output->to);
        const uint32_t behind = runs->count - end;
        for (uint32_t i = first; i < end; i++)
            runs_release_run(runs, &runs->list[i]);
        runs->count = first + 1 + behind;
        ASSERT(runs->count <= RUNS_MAX);
        memmove(runs->list + first + 1, runs->list + end, behind * sizeof *runs->list);
        runs->list[first] = *output;
        *output = (struct run){0};
        runs->output_count--;
    }
    runs_tidy(runs);
}

void runs_tidy(struct runs *runs)
{
    for (uint32_t i = 0; i < runs->output_count; i++)
        drop_replaced(runs, &runs->outputs[i]);
    runs->bytes = runs->copied_bytes = 0;
    for (uint32_t i = 0; i < runs_any_count(runs); i++) {
        const struct run *run = runs_any(runs, i);
        for (size_t k = 0; k < run_file_count(run); k++) {
            runs->bytes += run_file_bytes(run_file_at(run, k));
            runs->copied_bytes += run_file_at(run, k)->header.copied_bytes;
        }
    }
}

void runs_release_run(struct runs *runs, struct run *run)
{
    for (size_t i = 0; i < run_file_count(run); i++)
        free_file(runs, run_file_at(run, i));
    buf_release(&run->files);
    *run = (struct run){0};
}

static void drop_replaced(struct runs *runs, const struct run *output)
{
    for (uint32_t i = runs_find(runs, output->from); i < runs_find(runs, output->to); i++) {
        struct run *run = &runs->list[i];
        const size_t replaced = run_find_file(run, run_hash_end(output));
        for (size_t k = 0; k < replaced; k++)
            free_file(runs, run_file_at(run, k));
        buf_consume(&run->files, replaced * sizeof(void *));
    }
}

static void drop_from(struct runs *runs, uint32_t count)
{
    while (runs->count > count)
        runs_release_run(runs, &runs->list[--runs->count]);
}

static void free_file(struct runs *runs, struct run_file *file)
{
    index_cache_drop(&runs->segments->cache, file->pages, file->page_count);
    pager_forget(runs->segments->config.pager, file->path);
    run_file_free(file);
}
