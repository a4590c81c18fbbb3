/* A k-way merge of adjacent tables or segments, each sorted by hash, in pieces:
 *
 * 1. The first piece opens the inputs, and sizes the fences and the Bloom filter by their entries.
 * 2. Each piece fills pages from the input with the lowest hash, and of those the oldest. So the
 *    output is sorted by hash and then by segment. A group is never split across pages.
 * 3. Each piece appends its pages to a temporary file, and syncs it.
 * 4. The last piece adds the directory, the filter and the header, and renames the file.
 *
 * A crash therefore leaves either no table, or a complete one. Every input entry is copied exactly
 * once, which add_directory asserts by their number. */
#include "bucketd/core/tables/merge.h"

#include <stdio.h>

#include "bucketd/core/index/bloom.h"
#include "bucketd/core/log/log.h"
#include "bucketd/core/tables/load.h"
#include "common/assert.h"
#include "common/crc32c.h"

/* Every page but the last has at least this many entries. */
#define PAGE_ENTRIES_MIN (TABLE_PAGE_ENTRIES - TABLE_GROUP_MAX + 1)

static enum err open_inputs(struct table_merge *merge, struct disk *disk);
static enum err load_segment(struct table_merge *merge, struct disk *disk,
                             struct table_input *input, struct table_segment *ret_segment);
static void begin_output(struct table_merge *merge);
static enum err fill_page(struct table_merge *merge, struct disk *disk, struct table_page *page);
static enum err next_page(struct table_merge *merge, struct disk *disk, struct table_input *input);
static enum err add_directory(struct table_merge *merge, struct disk *disk);
static enum err write_piece(struct table_merge *merge, struct disk *disk, uint32_t first_page,
                            bool is_last);

/* Returns the input with the lowest next hash, or NULL if all have ended. The first one wins a
 * tie. */
static struct table_input *lowest_input(struct table_merge *merge)
{
    struct table_input *lowest = NULL;
    for (uint32_t i = 0; i < merge->input_count; i++) {
        struct table_input *input = &merge->inputs[i];
        if (input->at != input->end && (lowest == NULL || input->at->hash < lowest->at->hash))
            lowest = input;
    }
    return lowest;
}

enum err table_merge_piece(struct table_merge *merge, struct disk *disk, uint64_t bytes)
{
    struct table_file *output = &merge->output;
    const uint32_t first_page = output->header.pages;
    const uint64_t copied = merge->copied;
    enum err err = ERR_OK;
    merge->pages.len = 0;
    if (merge->new_path[0] == '\0') {
        err = open_inputs(merge, disk);
        if (err == ERR_OK)
            begin_output(merge);
    }
    while (err == ERR_OK && merge->pages.len < bytes && lowest_input(merge) != NULL)
        err = fill_page(merge, disk, (void *)buf_extend(&merge->pages, sizeof(struct table_page)));
    merge->piece_bytes = (merge->copied - copied) * sizeof(struct table_entry);
    const bool is_last = lowest_input(merge) == NULL;
    if (err == ERR_OK && is_last)
        err = add_directory(merge, disk);
    if (err == ERR_OK)
        err = write_piece(merge, disk, first_page, is_last);
    if (err != ERR_OK || !is_last)
        return err;
    err = disk->ops->rename(disk, merge->new_path, output->path);
    if (err == ERR_OK)
        err = disk->ops->sync_dir(disk, TABLES_DIR);
    merge->is_complete = err == ERR_OK;
    return err;
}

void table_merge_release(struct table_merge *merge)
{
    for (uint32_t i = 0; i < merge->input_count; i++) {
        table_reader_release(&merge->inputs[i].reader);
        buf_release(&merge->inputs[i].loaded);
    }
    table_file_release(&merge->output);
    buf_release(&merge->pages);
    *merge = (struct table_merge){0};
}

/* Reads each input's first entries, and fills in the output's id and segments. A segment is loaded
 * whole. Once those exceed `memory_bytes`, the remaining inputs are left out, and the table is
 * narrower than planned. */
static enum err open_inputs(struct table_merge *merge, struct disk *disk)
{
    struct table_file *output = &merge->output;
    uint64_t loaded_bytes = 0;
    output->header.id = merge->id;
    output->segments = calloc(table_width(&merge->id), sizeof *output->segments);
    ASSERT(output->segments != NULL);
    for (uint32_t i = 0; i < merge->input_count && loaded_bytes <= merge->memory_bytes; i++) {
        struct table_input *input = &merge->inputs[i];
        const struct table_file *file = input->reader.file;
        struct table_segment *segments = output->segments + (input->range.from - merge->id.from);
        if (file != NULL)
            memcpy(segments, file->segments, table_width(&file->header.id) * sizeof *segments);
        const enum err err = file != NULL ? next_page(merge, disk, input)
                                          : load_segment(merge, disk, input, segments);
        if (err != ERR_OK)
            return err;
        loaded_bytes += input->loaded.len;
        output->header.id.to = input->range.to;
    }
    return ERR_OK;
}

static enum err load_segment(struct table_merge *merge, struct disk *disk,
                             struct table_input *input, struct table_segment *ret_segment)
{
    const struct format_salt salt = {.cluster_id = merge->id.cluster_id,
                                     .bucket = merge->id.bucket,
                                     .segment = input->range.from};
    const enum err err =
        table_load_segment(disk, merge->id.kind, &salt, &input->loaded, ret_segment);
    if (err != ERR_OK) {
        merge->failed = input;
    } else if (ret_segment->entries > 0) {
        input->at = BUF_ITEMS(struct table_entry, &input->loaded);
        input->end = input->at + ret_segment->entries;
    }
    return err;
}

static void begin_output(struct table_merge *merge)
{
    struct table_file *output = &merge->output;
    struct table_header *header = &output->header;
    header->magic = TABLE_MAGIC;
    header->version = TABLE_VERSION;
    for (uint32_t i = 0; i < table_width(&header->id); i++)
        header->entries += output->segments[i].entries;
    output->base = table_crc_base(&header->id);
    output->fences = calloc(header->entries / PAGE_ENTRIES_MIN + 1, sizeof *output->fences);
    ASSERT(output->fences != NULL);
    const uint64_t lines = bloom_lines(header->entries);
    if (lines * BLOOM_LINE_BYTES <= merge->filter_bytes_max) {
        header->filter_lines = (uint32_t)lines;
        output->filter = calloc(lines, BLOOM_LINE_BYTES);
        ASSERT(output->filter != NULL);
    }
    table_path(&header->id, output->path);
    snprintf(merge->new_path, sizeof merge->new_path, "%.*s.new", TABLE_PATH_LEN - 5, output->path);
}

static enum err fill_page(struct table_merge *merge, struct disk *disk, struct table_page *page)
{
    struct table_file *output = &merge->output;
    *page = (struct table_page){0};
    for (struct table_input *input; (input = lowest_input(merge)) != NULL;) {
        const struct table_entry *end = input->at + 1;
        while (end != input->end && table_entry_key(end) == table_entry_key(input->at))
            end++;
        const uint32_t count = (uint32_t)(end - input->at);
        if (page->count + count > TABLE_PAGE_ENTRIES)
            break;
        merge->copied += count;
        if (output->filter != NULL)
            bloom_set(table_filter_line(output, input->at->hash),
                      table_filter_key(input->at->hash));
        for (; input->at != end; input->at++) {
            struct table_entry *entry = &page->entries[page->count++];
            *entry = *input->at;
            entry->segment = (uint16_t)(entry->segment + input->range.from - merge->id.from);
        }
        const enum err err = end == input->end ? next_page(merge, disk, input) : ERR_OK;
        if (err != ERR_OK)
            return err;
    }
    page->crc = table_page_crc(output, output->header.pages, page);
    output->fences[output->header.pages++] = table_entry_key(&page->entries[0]);
    return ERR_OK;
}

static enum err next_page(struct table_merge *merge, struct disk *disk, struct table_input *input)
{
    const struct table_page *page = NULL;
    const enum err err =
        input->reader.file != NULL ? table_reader_next(&input->reader, disk, &page) : ERR_NOTFOUND;
    if (err == ERR_OK) {
        input->at = page->entries;
        input->end = page->entries + page->count;
    } else if (err != ERR_NOTFOUND) {
        merge->failed = input;
    }
    return err == ERR_NOTFOUND ? ERR_OK : err;
}

/* Completes the header, and appends the directory and the filter to the piece. The log's hash chain
 * at the table's end ties it to this log. If the next segment has lost its checkpoint, which has
 * that value, the chain stays 0, and the table serves only until the next start. */
static enum err add_directory(struct table_merge *merge, struct disk *disk)
{
    struct table_file *output = &merge->output;
    struct table_header *header = &output->header;
    ASSERT(merge->copied == header->entries);
    const enum err err = wal_peek_chain(disk, header->id.to, &header->chain);
    buf_append(&merge->pages, output->segments,
               table_width(&header->id) * sizeof *output->segments);
    buf_append(&merge->pages, output->fences, header->pages * sizeof *output->fences);
    header->directory_crc = table_directory_crc(output);
    if (output->filter != NULL) {
        buf_append(&merge->pages, output->filter, table_filter_bytes(header));
        header->filter_crc = crc32c(output->base, output->filter, table_filter_bytes(header));
    }
    header->crc = table_header_crc(header);
    return retry_may_help(err) ? err : ERR_OK;
}

/* Each piece is synced, so that a flush of the log never waits behind much of a table. No file
 * stays open between pieces. */
static enum err write_piece(struct table_merge *merge, struct disk *disk, uint32_t first_page,
                            bool is_last)
{
    const struct table_header *header = &merge->output.header;
    const bool is_first = first_page == 0;
    struct file *handle;
    enum err err = is_first ? disk->ops->mkdir(disk, TABLES_DIR) : ERR_OK;
    if (err == ERR_OK)
        err = disk->ops->open(disk, merge->new_path, is_first ? OPEN_CREATE : OPEN_WRITE, &handle);
    if (err != ERR_OK)
        return err;
    err = disk->ops->pwrite(disk, handle, table_page_offset(first_page), merge->pages.ptr,
                            merge->pages.len);
    if (err == ERR_OK && is_last)
        err = disk->ops->pwrite(disk, handle, 0, header, sizeof *header);
    if (err == ERR_OK)
        err = disk->ops->sync(disk, handle);
    disk->ops->close(disk, handle);
    return err;
}
