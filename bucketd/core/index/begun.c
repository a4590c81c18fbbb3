/* Lists of streams by the hashes of their names (begun.h), and how they are read from index files.
 */
#include "bucketd/core/index/begun.h"

#include <stdlib.h>

#include "bucketd/core/index/file.h"
#include "common/assert.h"

#define CAP_MIN 16u

static int compare(const void *a, const void *b);
static enum err find_first(struct index_file *file, uint64_t from, uint32_t *ret_i);
static enum err begun_at(struct index_file *file, uint32_t i, struct sidx_begun *ret_begun);
static enum err add_entry(struct index_file *file, const struct sidx_begun *begun,
                          struct begun_list *list);

void begun_init(struct begun_list *list, uint64_t from, uint32_t wanted)
{
    *list = (struct begun_list){.from = from, .until = STREAM_HASH_END, .wanted = wanted};
}

void begun_release(struct begun_list *list)
{
    free(list->streams);
    *list = (struct begun_list){0};
}

struct begun_stream begun_stream(uint32_t hash, const struct uuid *partition_key, struct span name)
{
    struct begun_stream stream = {
        .hash = hash, .name_len = (uint8_t)name.len, .partition_key = *partition_key};
    ASSERT(name.len <= sizeof stream.name);
    if (name.len > 0)
        memcpy(stream.name, name.ptr, name.len);
    return stream;
}

/* A list has room for twice what is wanted, so that it is sorted once for as many new ones. */
void begun_add(struct begun_list *list, const struct begun_stream *stream)
{
    if (list->count == list->cap) {
        if (list->count >= 2ull * list->wanted)
            begun_finish(list);
        if (list->cap == 0 || list->count > list->cap / 2) {
            list->cap = list->cap == 0 ? CAP_MIN : 2 * list->cap;
            list->streams = realloc(list->streams, list->cap * sizeof *list->streams);
            ASSERT(list->streams != NULL);
        }
    }
    if (begun_wants(list, stream->hash))
        list->streams[list->count++] = *stream;
}

void begun_finish(struct begun_list *list)
{
    struct begun_stream *streams = list->streams;
    uint32_t kept = 0;
    if (list->count > 0)
        qsort(streams, list->count, sizeof *streams, compare);
    for (uint32_t i = 0; i < list->count; i++) {
        if (kept > 0 && compare(&streams[kept - 1], &streams[i]) == 0)
            continue;
        if (kept >= list->wanted && streams[kept - 1].hash != streams[i].hash) {
            list->until = streams[i].hash;
            break;
        }
        streams[kept++] = streams[i];
    }
    list->count = kept;
}

static int compare(const void *a, const void *b)
{
    const struct begun_stream *left = a, *right = b;
    if (left->hash != right->hash)
        return left->hash < right->hash ? -1 : 1;
    int name = memcmp(&left->name_len, &right->name_len, 1 + sizeof left->name);
    return name != 0 ? name
                     : memcmp(&left->partition_key, &right->partition_key, sizeof(struct uuid));
}

/* --- from files
 * ----------------------------------------------------------------------------------- */

enum err begun_read(struct disk *disk, const struct format_salt *salt, struct begun_list *list)
{
    struct index_file file;
    char path[INDEX_PATH_LEN_MAX];
    index_file_path(salt->segment, index_file_names[INDEX_STREAMS], path);
    enum err err = index_file_open(&file, INDEX_STREAMS, disk, path, salt);
    if (err != ERR_OK)
        return err;
    uint32_t i;
    err = find_first(&file, list->from, &i);
    for (; err == ERR_OK && i < file.header.begun; i++) {
        struct sidx_begun begun;
        err = begun_at(&file, i, &begun);
        if (err == ERR_OK && begun.hash >= list->until)
            break;
        if (err == ERR_OK)
            err = add_entry(&file, &begun, list);
    }
    index_file_release(&file);
    return err;
}

static enum err find_first(struct index_file *file, uint64_t from, uint32_t *ret_i)
{
    uint32_t low = 0, high = file->header.begun;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        struct sidx_begun begun;
        if (begun_at(file, middle, &begun) != ERR_OK)
            return ERR_CORRUPT;
        if (begun.hash < from)
            low = middle + 1;
        else
            high = middle;
    }
    *ret_i = low;
    return ERR_OK;
}

static enum err begun_at(struct index_file *file, uint32_t i, struct sidx_begun *ret_begun)
{
    const uint8_t *at =
        index_file_at(file, file->layout.begun + i * sizeof *ret_begun, sizeof *ret_begun);
    if (at == NULL)
        return ERR_CORRUPT;
    memcpy(ret_begun, at, sizeof *ret_begun);
    return ret_begun->slot < file->header.keys ? ERR_OK : ERR_CORRUPT;
}

static enum err add_entry(struct index_file *file, const struct sidx_begun *begun,
                          struct begun_list *list)
{
    struct sidx_entry entry;
    if (index_file_stream(file, begun->slot, &entry) != ERR_OK)
        return ERR_CORRUPT;
    struct span name = index_file_name(file, &entry);
    if (name.ptr == NULL || name.len > STREAM_ID_LEN_MAX)
        return ERR_CORRUPT;
    struct begun_stream stream = begun_stream(begun->hash, &entry.partition_key, name);
    begun_add(list, &stream);
    return ERR_OK;
}
