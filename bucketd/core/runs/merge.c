/* A k-way merge of older runs and of sealed segments, each of which delivers stream records in
 * ascending order of their streams' hashes.
 *
 * For the lowest hash of all inputs, the merge:
 *   1. takes that hash's stream records from each input, the oldest input first;
 *   2. joins those of one stream. A stream record's items are its newest versions without a gap, so
 *      older items are dropped if the newer stream record doesn't have all of its own;
 *   3. hands each joined stream record to the writer, which compresses only what follows its oldest
 *      block.
 * If the hash has only one stream record, and that comes from a run, the merge copies it as it is
 * stored. The reader has verified its checksum, and an erasure has rewritten it in place, so it
 * needs neither unpacking nor compressing. A piece or a file ends only between two hashes, so a
 * stream is never split. */
#include "bucketd/core/runs/merge.h"

#include "common/assert.h"

/* A stream on its way to the output. Its memory is reused for the next one. */
struct joined {
    struct stream_record record; /* join_hash sets the spans just before it writes it. */
    uint8_t name[STREAM_ID_LEN_MAX];
    struct buf items;
    struct buf known; /* an input's lz4 block of the first items, for reuse; may be empty */
};

static enum err begin(struct run_merge *merge, struct disk *disk);
static enum err merge_hash(struct run_merge *merge, struct disk *disk, uint64_t hash);
static struct merge_input *find_lone_record(struct run_merge *merge, uint64_t hash);
static enum err join_hash(struct run_merge *merge, struct disk *disk, uint64_t hash);
static enum err join(struct run_merge *merge, struct stream_record record, size_t *count);
static enum err advance(struct merge_input *input, struct disk *disk);

static uint64_t lowest_hash(const struct run_merge *merge)
{
    uint64_t hash = RUN_HASH_END;
    for (uint32_t i = 0; i < merge->input_count; i++)
        hash = min_u64(hash, merge->inputs[i].hash);
    return hash;
}

static uint64_t bytes_read(const struct run_merge *merge)
{
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < merge->input_count; i++)
        bytes += merge->inputs[i].reader.read_bytes + merge->inputs[i].sorter.read_bytes;
    return bytes;
}

struct run_merge *run_merge_new(const struct runs *runs, const struct run_settings *settings)
{
    const struct segments *segments = runs->segments;
    const struct run *output = &runs->outputs[runs->output_count - 1];
    const uint64_t hash = run_hash_end(output);
    const uint32_t first = runs_find(runs, output->from), end = runs_find(runs, output->to);
    const size_t count = end - first + runs_merged_segments(runs);
    struct run_merge *merge = calloc(1, sizeof *merge + count * sizeof *merge->inputs);
    ASSERT(merge != NULL);
    merge->settings = *settings;
    merge->writer.header =
        (struct run_header){.id = {.cluster_id = segments->salt.cluster_id,
                                   .bucket = segments->salt.bucket,
                                   .disk_id = wal_disk_id(segments->config.wal),
                                   .from = output->from,
                                   .to = output->to},
                            .hash_from = hash,
                            .has_copies = settings->has_copies,
                            .stamp = (settings->has_copies ? runs->stamp : 0) & RUN_STAMP_MAX};
    for (const struct run *run = runs->list + first; run < runs->list + end; run++) {
        struct merge_input *input = &merge->inputs[merge->input_count++];
        input->run = run;
        input->next_file = run_find_file(run, hash);
        run_reader_begin(&input->reader, run_file_at(run, input->next_file++), hash);
    }
    for (uint64_t segment = runs_end(runs); segment < output->to; segment++) {
        struct sorter *sorter = &merge->inputs[merge->input_count++].sorter;
        *sorter = (struct sorter){.salt = segments->salt,
                                  .hash_from = hash,
                                  .memory_bytes = settings->memory_bytes,
                                  .copies = settings->has_copies,
                                  .is_cancelled = &merge->is_cancelled};
        sorter->salt.segment = segment;
    }
    return merge;
}

void run_merge_free(struct run_merge *merge)
{
    if (merge == NULL)
        return;
    for (uint32_t i = 0; i < merge->input_count; i++) {
        run_reader_release(&merge->inputs[i].reader);
        sorter_release(&merge->inputs[i].sorter);
    }
    for (size_t i = 0; i < BUF_COUNT(struct joined, &merge->streams); i++) {
        buf_release(&BUF_ITEMS(struct joined, &merge->streams)[i].items);
        buf_release(&BUF_ITEMS(struct joined, &merge->streams)[i].known);
    }
    buf_release(&merge->streams);
    run_writer_release(&merge->writer);
    if (merge->file != NULL)
        run_file_free(merge->file);
    free(merge);
}

enum err run_merge_piece(struct run_merge *merge, struct disk *disk, uint64_t bytes)
{
    const uint64_t before = bytes_read(merge);
    enum err err = merge->writer.handle == NULL ? begin(merge, disk) : ERR_OK;
    uint64_t hash = lowest_hash(merge);
    bool is_full = false;
    merge->read_bytes = 0;
    while (err == ERR_OK && hash < RUN_HASH_END && !is_full && merge->read_bytes < bytes) {
        merge->hash = hash;
        err = merge->is_cancelled ? ERR_AGAIN : merge_hash(merge, disk, hash);
        hash = lowest_hash(merge);
        merge->read_bytes = bytes_read(merge) - before;
        is_full =
            merge->is_closing || run_writer_is_full(&merge->writer, merge->settings.file_bytes);
    }
    if (err != ERR_OK)
        return err;
    if (is_full || hash == RUN_HASH_END)
        return run_writer_finish(&merge->writer, hash, &merge->file);
    return run_writer_flush(&merge->writer);
}

/* The header gets the log's hash chain at the run's end, which ties the file to this log. It comes
 * from the next segment's checkpoint, and stays 0 if that is lost. A start that can read the real
 * one drops the file. */
static enum err begin(struct run_merge *merge, struct disk *disk)
{
    struct run_header *header = &merge->writer.header;
    enum err err = wal_peek_chain(disk, header->id.to, &header->chain);
    err = retry_may_help(err) ? err : ERR_OK;
    for (uint32_t i = 0; err == ERR_OK && i < merge->input_count; i++) {
        const struct merge_input *input = &merge->inputs[i];
        const uint64_t segment = input->sorter.salt.segment;
        header->families += input->run != NULL
                                ? input->reader.file->header.families
                                : run_edition_families(disk, &header->id, segment, segment + 1);
        err = advance(&merge->inputs[i], disk);
        merge->failed = err != ERR_OK ? &merge->inputs[i] : NULL;
    }
    return err == ERR_OK ? run_writer_open(&merge->writer, disk) : err;
}

static enum err merge_hash(struct run_merge *merge, struct disk *disk, uint64_t hash)
{
    struct merge_input *input = find_lone_record(merge, hash);
    if (input == NULL)
        return join_hash(merge, disk, hash);
    run_writer_copy(&merge->writer, (uint32_t)hash, &input->record);
    const enum err err = advance(input, disk);
    merge->failed = err != ERR_OK ? input : NULL;
    return err;
}

/* Returns the input whose next stream record can be copied, or NULL. A compressed stream record is
 * unpacked if compression was switched off. */
static struct merge_input *find_lone_record(struct run_merge *merge, uint64_t hash)
{
    struct merge_input *lone = NULL;
    for (uint32_t i = 0; i < merge->input_count; i++) {
        if (merge->inputs[i].hash != hash)
            continue;
        if (lone != NULL)
            return NULL;
        lone = &merge->inputs[i];
    }
    ASSERT(lone != NULL);
    const bool fits = merge->settings.compresses || !stream_record_is_compressed(&lone->record);
    return lone->run != NULL && stream_record_is_end(lone->reader.records) && fits ? lone : NULL;
}

static enum err join_hash(struct run_merge *merge, struct disk *disk, uint64_t hash)
{
    size_t count = 0;
    enum err err = ERR_OK;
    for (uint32_t i = 0; err == ERR_OK && i < merge->input_count; i++) {
        struct merge_input *input = &merge->inputs[i];
        while (input->hash == hash && (err = join(merge, input->record, &count)) == ERR_OK &&
               (err = advance(input, disk)) == ERR_OK)
            continue;
        merge->failed = err != ERR_OK ? input : NULL;
    }
    for (size_t i = 0; err == ERR_OK && i < count; i++) {
        struct joined *stream = BUF_ITEMS(struct joined, &merge->streams) + i;
        stream->record.name.ptr = stream->name;
        stream->record.stored = buf_span(&stream->items);
        err = run_writer_add(&merge->writer, (uint32_t)hash, stream->record,
                             buf_span(&stream->known), merge->settings.compresses);
    }
    return err;
}

/* Joins the stream record with what older inputs have of its stream. So far, *count streams have
 * its hash. */
static enum err join(struct run_merge *merge, struct stream_record record, size_t *count)
{
    size_t i = 0;
    for (const struct joined *at = BUF_ITEMS(struct joined, &merge->streams); i < *count; i++) {
        if (at[i].record.partition == record.partition &&
            span_equal(span_of(at[i].name, at[i].record.name.len), record.name))
            break;
    }
    if (i == BUF_COUNT(struct joined, &merge->streams))
        buf_append_zeros(&merge->streams, sizeof(struct joined));
    struct joined *stream = BUF_ITEMS(struct joined, &merge->streams) + i;
    const bool follows = i < *count && stream->record.next == record.begin;
    const bool is_gapless = follows && record.count == record.next - record.begin;
    *count += i == *count;
    memcpy(stream->name, record.name.ptr, record.name.len);
    stream->items.len = is_gapless ? stream->items.len : 0;
    stream->known.len = is_gapless ? stream->known.len : 0;
    if (stream->items.len == 0 && stream_record_is_compressed(&record))
        buf_append_span(&stream->known, record.stored);
    const enum err err = stream_record_unpack(&record, &stream->items);
    record.count += is_gapless ? stream->record.count : 0;
    record.begin = follows ? stream->record.begin : record.begin;
    stream->record = record;
    return err;
}

static enum err advance(struct merge_input *input, struct disk *disk)
{
    const struct run *run = input->run;
    const uint64_t before = input->hash;
    enum err err = run != NULL ? run_reader_next(&input->reader, disk, &input->record)
                               : sorter_next(&input->sorter, disk, &input->record);
    while (run != NULL && err == ERR_NOTFOUND && input->next_file < run_file_count(run)) {
        run_reader_begin(&input->reader, run_file_at(run, input->next_file++), 0);
        err = run_reader_next(&input->reader, disk, &input->record);
    }
    if (err != ERR_OK && err != ERR_NOTFOUND)
        return err;
    input->hash = run != NULL ? input->reader.hash : input->sorter.hash;
    input->hash = err == ERR_OK ? input->hash : RUN_HASH_END;
    return input->hash >= before ? ERR_OK : ERR_CORRUPT;
}
