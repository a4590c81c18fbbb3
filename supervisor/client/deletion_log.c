/* Each partition's `$deletions` is read in pages with ESCAN, and the heads of the pages are merged
 * by time, so memory stays bounded. A corrupt event fails its whole page. The page's first event is
 * then read alone, and skipped if it is the corrupt one. Whatever is left out sets `has_gaps`. */
#include "supervisor/client/deletion_log.h"

#include <stdio.h>
#include <stdlib.h>

#include "common/assert.h"
#include "common/stream_name.h"
#include "common/utf8.h"
#include "proto/client/commands.h"
#include "proto/client/scan_reply.h"
#include "proto/deletion.h"

/* The size of all partitions' pages together. Each page has at least one event. */
#define PAGES_BYTES     (8U << 20)
#define PAGE_EVENTS_MAX 128U

/* The fields that are read of each event, in this order. */
enum { VERSION, TIMESTAMP, PAYLOAD, METADATA, FIELDS };

struct partition_log {
    uint64_t from; /* the first version that hasn't been read */
    bool is_read;  /* the stream has been read to its end */
    struct buf page;
    struct scan_reply rest; /* the page's remaining events */
    struct deletion_event head;
    bool has_head;
};

static void find_head(struct deletion_log *log, uint32_t partition);
static void read_page(struct deletion_log *log, uint32_t partition);
static void keep_page(struct deletion_log *log, uint32_t partition, struct span reply, bool single);
static void pass_over(struct deletion_log *log, uint32_t partition, struct span error);
static bool ask(struct deletion_log *log, uint32_t partition, uint64_t count,
                struct span *ret_reply);
static void give_up(struct deletion_log *log, uint32_t partition, struct span why);
static void tell(struct deletion_log *log, struct buf *text, struct span why);

static bool is_corruption(struct span reply)
{
    return client_error_is(reply, err_code(ERR_READ));
}

void deletion_log_init(struct deletion_log *log, struct search *search)
{
    *log = (struct deletion_log){
        .search = search,
        .partitions = calloc(search->connection.partition_count, sizeof *log->partitions)};
    ASSERT(log->partitions != NULL);
}

void deletion_log_release(struct deletion_log *log)
{
    for (uint32_t i = 0; i < log->search->connection.partition_count; i++)
        buf_release(&log->partitions[i].page);
    free(log->partitions);
    buf_release(&log->command);
}

bool deletion_log_next(struct deletion_log *log, struct deletion_event *ret_event)
{
    struct partition_log *oldest = NULL;
    for (uint32_t i = 0; i < log->search->connection.partition_count; i++) {
        struct partition_log *own = &log->partitions[i];
        if (!own->has_head)
            find_head(log, i);
        if (own->has_head && (oldest == NULL || own->head.timestamp_ms < oldest->head.timestamp_ms))
            oldest = own;
    }
    if (oldest == NULL || log->broken)
        return false;
    oldest->has_head = false;
    *ret_event = oldest->head;
    return true;
}

void deletion_log_tell_gap(struct deletion_log *log, uint64_t partition, uint64_t version,
                           struct span why)
{
    struct buf text = {0};
    buf_printf(&text, "%lu-1 of $deletions-%lu isn't listed", version, partition);
    tell(log, &text, why);
}

static void find_head(struct deletion_log *log, uint32_t partition)
{
    struct partition_log *own = &log->partitions[partition];
    struct span values[FIELDS];
    struct buf why = {0};
    while (own->rest.count == 0 && !own->is_read && !log->broken)
        read_page(log, partition);
    own->has_head =
        own->rest.count > 0 && scan_reply_next(&own->rest, values, FIELDS, &why) == ERR_OK;
    if (own->has_head)
        own->head = (struct deletion_event){.partition = partition,
                                            .version = resp_text_number(values[VERSION]),
                                            .timestamp_ms = resp_text_number(values[TIMESTAMP]),
                                            .payload = values[PAYLOAD],
                                            .metadata = values[METADATA]};
    buf_release(&why);
}

static void read_page(struct deletion_log *log, uint32_t partition)
{
    struct span reply;
    if (!ask(log, partition, PAGE_EVENTS_MAX, &reply))
        return;
    const bool single = is_corruption(reply);
    if (single && !ask(log, partition, 1, &reply))
        return;
    if (is_corruption(reply))
        pass_over(log, partition, client_error_of(reply));
    else if (client_error_of(reply).len > 0)
        give_up(log, partition, client_error_of(reply));
    else
        keep_page(log, partition, reply, single);
}

/* Keeps as many of the reply's events as this partition has room for. */
static void keep_page(struct deletion_log *log, uint32_t partition, struct span reply, bool single)
{
    struct partition_log *own = &log->partitions[partition];
    const size_t room = PAGES_BYTES / log->search->connection.partition_count;
    struct scan_reply scan = {0};
    struct buf why = {0};
    enum err err = scan_reply_begin(reply, &scan, &why);
    buf_clear(&own->page, 2 * room);
    while (err == ERR_OK && scan.count > 0 && own->page.len <= room) {
        struct span values[FIELDS];
        const uint8_t *begin = scan.events.ptr;
        err = scan_reply_next(&scan, values, FIELDS, &why);
        if (err != ERR_OK)
            break;
        buf_append(&own->page, begin, (size_t)(scan.events.ptr - begin));
        own->rest.count++;
        own->from = resp_text_number(values[VERSION]) + 1;
    }
    own->rest.events = buf_span(&own->page);
    own->is_read = own->rest.count == 0 || (!single && !scan.more && scan.count == 0);
    if (err != ERR_OK)
        give_up(log, partition, buf_span(&why));
    buf_release(&why);
}

/* Skips the corrupt event at `from`. Only the stream's last version tells whether others follow. */
static void pass_over(struct deletion_log *log, uint32_t partition, struct span error)
{
    struct partition_log *own = &log->partitions[partition];
    struct buf why = {0};
    struct span reply;
    struct resp_item last;
    buf_append_span(&why, error);
    if (ask(log, partition, 0, &reply)) {
        if (resp_item_next(&reply, &last) == ERR_OK && last.type == ':' &&
            own->from <= resp_text_number(last.text))
            deletion_log_tell_gap(log, partition, own->from++, buf_span(&why));
        else
            give_up(log, partition, buf_span(&why));
    }
    buf_release(&why);
}

/* Asks for `count` events from the first unread one, or with 0 for the stream's last version. */
static bool ask(struct deletion_log *log, uint32_t partition, uint64_t count,
                struct span *ret_reply)
{
    const struct uuid key = deletions_key(partition);
    struct resp_client *client = &log->search->connection.client;
    struct buf stream = {0};
    char from[24], most[24];
    snprintf(from, sizeof from, "%lu", log->partitions[partition].from);
    snprintf(most, sizeof most, "%lu", count);
    const char *const words[] = {from, count == 1 ? from : "+", "COUNT",     most,      "FIELDS",
                                 "4",  "stream_version",        "timestamp", "payload", "metadata"};
    const size_t word_count = count > 0 ? sizeof words / sizeof *words : 0;
    stream_name_print(&stream, &key, span_str(DELETIONS_STREAM));
    log->command.len = 0;
    resp_command_head(&log->command, 2 + word_count);
    resp_command_add(&log->command, span_str(count > 0 ? "ESCAN" : "ESVER"));
    resp_command_add(&log->command, buf_span(&stream));
    for (size_t i = 0; i < word_count; i++)
        resp_command_add(&log->command, span_str(words[i]));
    buf_release(&stream);
    log->broken = !resp_client_send(client, buf_span(&log->command)) ||
                  resp_client_read(client, ret_reply) != ERR_OK;
    if (log->broken) {
        buf_printf(&stream, "the list is incomplete");
        tell(log, &stream, span_str("the connection ended before the reply came"));
    }
    return !log->broken;
}

static void give_up(struct deletion_log *log, uint32_t partition, struct span why)
{
    struct partition_log *own = &log->partitions[partition];
    struct buf text = {0};
    own->is_read = true;
    buf_printf(&text, "$deletions-%u isn't listed from %lu-1 on", partition, own->from);
    tell(log, &text, why);
}

/* Releases the text. */
static void tell(struct deletion_log *log, struct buf *text, struct span why)
{
    buf_printf(text, ": ");
    utf8_put_visible(text, why);
    search_flush(log->search);
    fprintf(stderr, "sierradb: %.*s\n", (int)text->len, (const char *)text->ptr);
    buf_release(text);
    log->has_gaps = true;
}
