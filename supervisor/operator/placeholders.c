/* Tracks where the imported lines of each partition end, and where the store ended. */
#include "supervisor/operator/placeholders.h"

#include <stdlib.h>

#include "common/assert.h"
#include "proto/deletion.h"
#include "proto/key.h"
#include "proto/resp_reply.h"

struct partition_ends {
    uint64_t of_lines; /* the sequence after that of the last line; 0: there was none */
    uint64_t of_store; /* the same of the store, when it was asked */
    bool is_asked;
};

static bool has_code(struct span reply, const char *code);

void placeholders_init(struct placeholders *placeholders, uint32_t partition_count)
{
    *placeholders = (struct placeholders){
        .partitions = calloc(max_u64(partition_count, 1), sizeof *placeholders->partitions),
        .partition_count = partition_count};
    ASSERT(placeholders->partitions != NULL);
}

void placeholders_release(struct placeholders *placeholders)
{
    free(placeholders->partitions);
}

void placeholders_on_stored(struct placeholders *placeholders, struct span reply)
{
    struct resp_item name;
    struct resp_item value;
    uint64_t partition = UINT64_MAX;
    if (resp_item_next(&reply, &name) != ERR_OK) /* the map's head */
        return;
    while (resp_item_next(&reply, &name) == ERR_OK && resp_item_next(&reply, &value) == ERR_OK) {
        if (span_equal(name.text, span_str("partition_id")))
            partition = resp_text_number(value.text);
        if (span_equal(name.text, span_str("partition_sequence")) &&
            partition < placeholders->partition_count) {
            uint64_t *end = &placeholders->partitions[partition].of_lines;
            *end = max_u64(*end, resp_text_number(value.text) + 1);
            return;
        }
    }
}

/* A line without its id is left out, because a second run would store it again. */
bool placeholders_find(struct placeholders *placeholders, const struct event_line *line,
                       uint32_t *ret_partition)
{
    const struct key key = key_parse(line->stream, placeholders->partition_count);
    struct uuid id;
    if (key.kind != KEY_STREAM || !uuid_parse(line->id, &id) || uuid_hash(&id) != key.partition) {
        placeholders->left_out++;
        return false;
    }
    *ret_partition = key.partition;
    return true;
}

bool placeholders_at_end(const struct placeholders *placeholders, uint32_t partition)
{
    const struct partition_ends *ends = &placeholders->partitions[partition];
    return ends->is_asked && ends->of_lines >= ends->of_store;
}

bool placeholders_need_end(const struct placeholders *placeholders, uint32_t partition)
{
    return !placeholders->partitions[partition].is_asked;
}

/* No line counts as being at the end if EPSEQ has failed. */
void placeholders_on_end(struct placeholders *placeholders, uint32_t partition, struct span reply)
{
    struct partition_ends *ends = &placeholders->partitions[partition];
    struct resp_item last;
    ends->is_asked = true;
    if (reply.ptr[0] == '-')
        ends->of_store = UINT64_MAX;
    else if (resp_item_next(&reply, &last) == ERR_OK && last.type == ':')
        ends->of_store = resp_text_number(last.text) + 1;
}

/* A deletion comes after the events that it deletes. So if it is the first line of its partition,
 * these lines continue an earlier copy. */
struct event_line placeholders_adapt(const struct placeholders *placeholders, uint32_t partition,
                                     const struct event_line *line)
{
    const bool fits = placeholders_at_end(placeholders, partition) ||
                      placeholders->partitions[partition].of_lines == 0;
    return (struct event_line){.stream = line->stream,
                               .name = span_str(ERASED_NAME),
                               .id = line->id,
                               .version = fits ? line->version : VERSION_NEVER,
                               .timestamp_ms = line->timestamp_ms};
}

bool placeholders_on_reply(struct placeholders *placeholders, struct span reply)
{
    static const char *const lasting[] = {"-WRONGVER ", "-NOPERM ", "-EXISTS "};
    if (reply.ptr[0] != '-') {
        placeholders_on_stored(placeholders, reply);
        placeholders->kept++;
        return true;
    }
    for (size_t i = 0; i < sizeof lasting / sizeof *lasting; i++) {
        if (has_code(reply, lasting[i])) {
            placeholders->left_out++;
            return true;
        }
    }
    return false;
}

void placeholders_print(const struct placeholders *placeholders, struct buf *out)
{
    static const char advice[] = "nothing deleted here: `sierradb deletions` at the source prints "
                                 "the commands";
    if (placeholders->kept > 0)
        buf_printf(out, "sierradb: %lu line%s of $deletions kept as placeholder%s, and %s\n",
                   placeholders->kept, placeholders->kept == 1 ? "" : "s",
                   placeholders->kept == 1 ? "" : "s", advice);
    if (placeholders->left_out > 0)
        buf_printf(out,
                   "sierradb: %lu line%s of $deletions left out, and %s\n"
                   "sierradb: warning: so sequences may differ from the source's, and a reader "
                   "with an old checkpoint of a partition may skip events. To keep them, copy into "
                   "an empty store, with permission to write $deletions-*\n",
                   placeholders->left_out, placeholders->left_out == 1 ? "" : "s", advice);
}

static bool has_code(struct span reply, const char *code)
{
    return reply.len >= strlen(code) && memcmp(reply.ptr, code, strlen(code)) == 0;
}
