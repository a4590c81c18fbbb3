/* Handles the searches for events (EFIND), streams (ESTREAMS) and event types (ENAMES).
 *
 * Each call asks every bucket that isn't done for one page, which the bucket finds by searching its
 * own log backwards. The pages of events or streams are merged by time, newest first, and those of
 * event types are added up. The merge stops where some bucket hasn't searched that far back yet.
 * The reply's cursor (args/find.h) says where each bucket goes on, so netd keeps no state between
 * calls. The buckets apply the user's read permissions. */
#include <stdlib.h>

#include "common/assert.h"
#include "common/merge.h"
#include "common/stream_name.h"
#include "netd/commands/args/find.h"
#include "netd/commands/lookup.h"
#include "netd/users/user.h"
#include "proto/filter.h"

/* All buckets together are asked for PAGE_BYTES, and each for at least BUCKET_BYTES_MIN. */
#define PAGE_BYTES       (1u << 20)
#define BUCKET_BYTES_MIN (16u << 10)

/* The rest of one bucket's page that isn't merged yet. */
struct page {
    struct span found;
    struct chunk_events events; /* iterates over `found`, unless that has names */
    struct find_place behind;   /* where the bucket goes on once the whole page is taken */
    uint64_t reached_ms, left;
};

static enum handled find(struct request *request, struct args *args, enum find_what what);
static bool put_readable(const struct request *request, struct buf *patterns);
static void ask_buckets(struct request *request, struct span cursor, struct msg_find_req *req);
static void on_page(struct call *call, const struct msg *reply);
static void write_pages(struct request *request);
static void write_reply(struct request *request, struct page *pages);
static uint64_t merge_events(struct request *request, struct page *pages, struct buf *out);
static void add_page(struct merge *merge, const struct page *pages, uint32_t bucket);
static void write_stream(struct buf *out, int proto, const struct rec_stored_event *event);
static uint64_t merge_names(struct request *request, struct page *pages, struct buf *out);
static int compare_names(const void *a, const void *b);
static void write_name(struct buf *out, int proto, const struct rec_name_count *count);
static void write_number(struct buf *out, int proto, const char *key, uint64_t value);

enum handled cmd_efind(struct request *request, struct args *args)
{
    return find(request, args, FIND_EVENTS);
}

enum handled cmd_estreams(struct request *request, struct args *args)
{
    return find(request, args, FIND_STREAMS);
}

enum handled cmd_enames(struct request *request, struct args *args)
{
    return find(request, args, FIND_NAMES);
}

/* request->bytes has the filter, the text and the user's patterns. */
static enum handled find(struct request *request, struct args *args, enum find_what what)
{
    struct services *services = request->services;
    const struct config *config = services->config;
    struct find_args asked = {.form = request->lookup.form};
    struct buf *kept = &request->bytes;
    bool parsed = args_find(args, what, config->bucket.count, config->partition.count, &asked);
    const size_t filter_len = asked.filter.len;
    buf_reserve(kept, 1); /* the spans below need an address */
    buf_append_span(kept, buf_span(&asked.filter));
    buf_release(&asked.filter);
    if (!parsed)
        return HANDLED_FAILED;
    request->find_what = (uint8_t)what;
    request->read_ns = 0; /* a search is slow by design, so it isn't timed as a read */
    request->lookup.form = asked.form;
    buf_append_span(kept, asked.text);
    const size_t readable_at = kept->len;
    if (!put_readable(request, kept)) {
        request->lookup_count = 0;
        write_pages(request);
        return HANDLED_LATER;
    }
    struct msg_find_req req = {
        .what = what,
        .count = asked.count,
        .bytes = max_u64(PAGE_BYTES / config->bucket.count, BUCKET_BYTES_MIN),
        .omit = what == FIND_EVENTS ? reply_omits(&asked.form)
                                    : PART_METADATA | PART_PAYLOAD | PART_TAGS,
        .filter = span_of(kept->ptr, filter_len),
        .text = span_of(kept->ptr + filter_len, asked.text.len),
        .since_ms = asked.since_ms,
        .until_ms = asked.until_ms,
        .readable = span_of(kept->ptr + readable_at, kept->len - readable_at)};
    request_keep(request, kept->len);
    ask_buckets(request, asked.cursor, &req);
    return HANDLED_LATER;
}

/* Adds the patterns that the user may read, for the buckets to apply. If netd filtered instead, the
 * cursor would reveal where a string occurs in the events of others. Returns false if the user may
 * read nothing. */
static bool put_readable(const struct request *request, struct buf *patterns)
{
    const struct user *user = request->replies->client->account;
    if (rights_cover_all(request, KEY_READ) ||
        user_may_pattern(user, span_str("$partition-*"), KEY_READ))
        return true;
    const size_t before = patterns->len;
    for (uint32_t i = 0; i < user->pattern_count; i++) {
        const struct key_pattern *pattern = &user->patterns[i];
        if ((pattern->rights & KEY_READ) != 0 && pattern->text.len <= STREAM_PATTERN_LEN_MAX)
            rec_pack_filter_word(patterns, &(struct rec_filter_word){.text = pattern->text});
    }
    return patterns->len > before;
}

/* Asks the buckets that aren't done. A valid cursor has at least one. */
static void ask_buckets(struct request *request, struct span cursor, struct msg_find_req *req)
{
    const uint32_t bucket_count = request->services->config->bucket.count;
    const bool begins = cursor.len == 0;
    struct lookup *lookups = lookups_new(request, bucket_count);
    request->lookup_count = 0;
    for (uint32_t bucket = 0; bucket < bucket_count; bucket++) {
        struct find_place place = {0};
        if (!begins && (!find_cursor_next(&cursor, &place) || place.need == 0))
            continue;
        struct lookup *lookup = &lookups[request->lookup_count++];
        req->partition = place.partition;
        req->need = place.need;
        lookup->partition = LOOKUP_BUCKET;
        lookup->bucket = bucket;
        lookup->call.msg = (struct msg){.tag = TAG_find_req, .u.find_req = *req};
    }
    lookups_send(request, on_page, write_pages);
}

static void on_page(struct call *call, const struct msg *reply)
{
    struct lookup *lookup = lookup_of_call(call);
    lookup_keep(lookup, reply);
    if (reply->tag == TAG_find_reply)
        buf_append_span(&lookup->body, reply->u.find_reply.found);
    lookup_finish(lookup);
}

static void write_pages(struct request *request)
{
    struct page *pages = calloc(request->services->config->bucket.count, sizeof *pages);
    ASSERT(pages != NULL);
    if (lookups_succeeded(request, TAG_find_reply)) {
        for (uint32_t i = 0; i < request->lookup_count; i++) {
            const struct lookup *lookup = &request->lookups[i];
            const struct msg_find_reply *reply = &lookup->answer.u.find_reply;
            pages[lookup->bucket] = (struct page){.found = buf_span(&lookup->body),
                                                  .behind = {reply->partition, reply->need},
                                                  .reached_ms = reply->reached_ms,
                                                  .left = min_u64(reply->left, 1000)};
        }
        write_reply(request, pages);
    }
    free(pages);
    lookups_done(request);
}

static void write_reply(struct request *request, struct page *pages)
{
    static const char *const keys[] = {
        [FIND_EVENTS] = "events", [FIND_STREAMS] = "streams", [FIND_NAMES] = "names"};
    const uint32_t bucket_count = request->services->config->bucket.count;
    ASSERT(bucket_count > 0);
    struct buf rows = {0};
    struct buf cursor = {0};
    const uint64_t count = request->find_what == FIND_NAMES ? merge_names(request, pages, &rows)
                                                            : merge_events(request, pages, &rows);
    uint64_t left = 0;
    for (uint32_t bucket = 0; bucket < bucket_count; bucket++) {
        const struct page *page = &pages[bucket];
        struct find_place place = page->behind;
        const struct rec_stored_event *head = &page->events.head;
        if (page->events.has_head)
            place = (struct find_place){head->partition, head->sequence + 1};
        find_cursor_add(&cursor, bucket, place);
        left += place.need > 0 ? max_u64(page->left, 1) : 0;
    }
    struct buf *out = request_out(request);
    resp_map(out, request->proto, 3);
    resp_text(out, request->proto, span_str("cursor"));
    resp_bulk(out, left > 0 ? buf_span(&cursor) : span_str("0"));
    write_number(out, request->proto, "percent",
                 (1000ULL * bucket_count - left) / 10 / bucket_count);
    resp_text(out, request->proto, span_str(keys[request->find_what]));
    resp_array(out, count);
    buf_append_span(out, buf_span(&rows));
    buf_release(&rows);
    buf_release(&cursor);
}

/* Returns the number of rows. A bucket that hasn't searched as far back ends the merge, because its
 * next event might be the newer one. That bucket has advanced, so every call makes progress. */
static uint64_t merge_events(struct request *request, struct page *pages, struct buf *out)
{
    const uint32_t bucket_count = request->services->config->bucket.count;
    const uint64_t count_max =
        request->lookup_count > 0 ? request->lookups->call.msg.u.find_req.count : 0;
    struct merge merge = {0};
    for (uint32_t bucket = 0; bucket < bucket_count; bucket++) {
        chunk_events_begin(&pages[bucket].events, pages[bucket].found);
        add_page(&merge, pages, bucket);
    }
    uint64_t count = 0;
    const struct merge_entry *first;
    while (count < count_max && (first = merge_first(&merge)) != NULL &&
           first->source < BUCKET_COUNT_MAX) {
        const uint32_t bucket = first->source;
        const struct rec_stored_event *event = &pages[bucket].events.head;
        const size_t before = out->len;
        if (request->find_what != FIND_STREAMS)
            reply_event(out, &request->lookup.form, event);
        else if (!is_deletions(&event->partition_key, event->stream)) /* SCAN omits it too */
            write_stream(out, request->proto, event);
        count += out->len > before;
        chunk_events_pop(&pages[bucket].events);
        merge_remove_first(&merge);
        add_page(&merge, pages, bucket);
    }
    merge_release(&merge);
    if (request->find_what == FIND_EVENTS)
        request->services->stats.events_read += count;
    return count;
}

/* Enters a bucket's next event into the merge, keyed so that the latest time comes first. A bucket
 * that must be asked again is entered as a source from BUCKET_COUNT_MAX on, so it comes after the
 * events of its time, and stops the merge there. */
static void add_page(struct merge *merge, const struct page *pages, uint32_t bucket)
{
    const struct page *page = &pages[bucket];
    if (page->events.has_head)
        merge_add(merge, bucket, ~page->events.head.timestamp_ms);
    else if (page->behind.need > 0)
        merge_add(merge, BUCKET_COUNT_MAX + bucket, ~page->reached_ms);
}

static void write_stream(struct buf *out, int proto, const struct rec_stored_event *event)
{
    struct buf name = {0};
    stream_name_print(&name, &event->partition_key, event->stream);
    resp_map(out, proto, 4);
    resp_text(out, proto, span_str("stream"));
    resp_bulk(out, buf_span(&name));
    write_number(out, proto, "stream_version", event->version);
    resp_text(out, proto, span_str("event_name"));
    resp_bulk(out, event->name);
    write_number(out, proto, "timestamp", event->timestamp_ms);
    buf_release(&name);
}

/* Adds up the buckets' counts, and writes one row for each event type, sorted by name. */
static uint64_t merge_names(struct request *request, struct page *pages, struct buf *out)
{
    struct buf all = {0};
    struct rec_name_count sum;
    for (uint32_t bucket = 0; bucket < request->services->config->bucket.count; bucket++) {
        while (rec_next_name_count(&pages[bucket].found, &sum) == ERR_OK)
            buf_append(&all, &sum, sizeof sum);
    }
    struct rec_name_count *counts = (struct rec_name_count *)all.ptr;
    const size_t len = all.len / sizeof sum;
    uint64_t names = 0;
    if (len > 0)
        qsort(counts, len, sizeof sum, compare_names);
    for (size_t i = 0; i < len; names++) {
        for (sum = counts[i++]; i < len && span_equal(counts[i].name, sum.name); i++) {
            sum.events += counts[i].events;
            sum.bytes += counts[i].bytes;
            sum.first_ms = min_u64(sum.first_ms, counts[i].first_ms);
            sum.last_ms = max_u64(sum.last_ms, counts[i].last_ms);
        }
        write_name(out, request->proto, &sum);
    }
    buf_release(&all);
    return names;
}

static int compare_names(const void *a, const void *b)
{
    const struct span left = ((const struct rec_name_count *)a)->name;
    const struct span right = ((const struct rec_name_count *)b)->name;
    return span_compare(left, right);
}

static void write_name(struct buf *out, int proto, const struct rec_name_count *count)
{
    resp_map(out, proto, 5);
    resp_text(out, proto, span_str("event_name"));
    resp_bulk(out, count->name);
    write_number(out, proto, "events", count->events);
    write_number(out, proto, "bytes", count->bytes);
    write_number(out, proto, "first_timestamp", count->first_ms);
    write_number(out, proto, "last_timestamp", count->last_ms);
}

static void write_number(struct buf *out, int proto, const char *key, uint64_t value)
{
    resp_text(out, proto, span_str(key));
    resp_number(out, (int64_t)value);
}
