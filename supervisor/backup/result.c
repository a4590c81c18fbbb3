/* Prints the result of a restore, as text or as JSON: what was restored, and what the operator must
 * know about checkpoints, schedules and retention. Warnings follow on stderr, so that they come
 * last. */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "common/cli/time_text.h"
#include "common/clock.h"
#include "common/generation.h"
#include "common/json_line.h"
#include "common/json_quote.h"
#include "common/lines.h"
#include "common/stream_name.h"
#include "proto/resp_reply.h"
#include "supervisor/backup/restoring.h"

static void print_text(const struct restore *restore, uint64_t events);
static void print_aging(const struct schedule_count *count);
static void print_json(const struct restore *restore, uint64_t events);
static json_t *json_of_sequences(struct span text);

void result_warn(struct restore *restore, const char *format, ...)
{
    char text[400];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    buf_printf(&restore->warnings, "sierradb: warning: %s\n", text);
}

void result_print(const struct restore *restore)
{
    uint64_t events = 0;
    for (uint32_t i = 0; i < restore->sources[0].meta->bucket_count; i++)
        events += restore->buckets[i].events;
    (options_get(restore->options, "json") != NULL ? print_json : print_text)(restore, events);
    fflush(stdout);
    until_warn(&restore->until);
    for (uint32_t i = 0; i < restore->sources[0].meta->bucket_count; i++) {
        if (restore->buckets[i].note != NULL)
            fprintf(stderr, "sierradb: warning: %s\n", restore->buckets[i].note);
    }
    if (restore->warnings.len > 0)
        fprintf(stderr, "%.*sThe restored data is incomplete.\n", (int)restore->warnings.len,
                (char *)restore->warnings.ptr);
}

static void print_text(const struct restore *restore, uint64_t events)
{
    const struct meta *meta = restore->sources[0].meta;
    printf("%s: restored %" PRIu64 " events (bucket.count %" PRIu64 ", partition.count %" PRIu32
           ")\n",
           restore->config->dir, events, restore->bucket_count, meta->partition_count);
    if (restore->bucket_count != meta->bucket_count && restore->member == NULL)
        printf("The backup had bucket.count %" PRIu32 ". Set it to %" PRIu64
               " for this node, or leave it unset.\n",
               meta->bucket_count, restore->bucket_count);
    until_print(&restore->until, events);
    printf("Checkpoints up to position %" PRIu64
           " stay valid. Projections with a later one must be rebuilt.\n",
           restore->history.shared);
    if (restore->schedules.waiting > 0)
        printf("Scheduled events that wait: %" PRIu64 ". Of these, %" PRIu64
               " are due, and fire as soon as the node starts.\n",
               restore->schedules.waiting, restore->schedules.due);
    if (restore->schedules.aging > 0)
        print_aging(&restore->schedules);
    if (restore->sequences.len > 0)
        printf("The last sequence of each partition:%.*s\n"
               "Subscribers with a later checkpoint are ahead of this data.\n",
               (int)restore->sequences.len, (char *)restore->sequences.ptr);
    if (restore->member != NULL)
        printf("The node starts on this data, and any other nodes follow it. `sierradb cluster "
               "status` says \"nothing is wrong\" once all replicas are filled.\n");
    members_print(&restore->members);
    if (restore->sources[0].is_unpacked)
        printf("With archive.url, the store uploads everything again, as the generation %s.\n",
               generation_name(restore->generation).text);
}

static void print_aging(const struct schedule_count *count)
{
    struct buf out = {0};
    struct buf name = {0};
    buf_printf(&out,
               "Streams with MAXAGE: %" PRIu64
               ". Once the node runs, their events go on aging from "
               "where the backup left off. "
               "To keep them, run `XCFGSET key PERSIST` at once.\n",
               count->aging);
    for (size_t i = 0; i < min_u64(count->aging, AGING_NAMED_MAX); i++) {
        const struct aging_stream *stream = &count->shortest[i];
        const struct stored_retention *retention = &stream->retention;
        name.len = 0;
        stream_name_print(&name, &retention->partition_key,
                          span_of(stream->name, retention->stream_len));
        buf_printf(&out, "  ");
        json_text_quote_any(buf_span(&name), &out);
        buf_printf(&out, ": MAXAGE %" PRIu64 "%s\n", retention->max_age_s,
                   retention->acked ? " ACKED" : "");
    }
    if (count->aging > AGING_NAMED_MAX)
        buf_printf(&out, "  and %" PRIu64 " more, which `sierradb deletions` shows\n",
                   count->aging - AGING_NAMED_MAX);
    fwrite(out.ptr, 1, out.len, stdout);
    buf_release(&name);
    buf_release(&out);
}

static void print_json(const struct restore *restore, uint64_t events)
{
    const struct meta *meta = restore->sources[0].meta;
    const struct until *until = &restore->until;
    const bool is_unpacked = restore->sources[0].is_unpacked;
    char asked[TIME_TEXT_LEN];
    json_t *json = json_pack("{s:o, s:I, s:I, s:I, s:o}", "dir",
                             json_line_bytes(span_str(restore->config->dir)), "events",
                             (json_int_t)events, "bucket_count", (json_int_t)restore->bucket_count,
                             "partition_count", (json_int_t)meta->partition_count, "last_sequences",
                             json_of_sequences(buf_span(&restore->sequences)));
    if (is_unpacked || restore->member != NULL)
        json_object_set_new(json, "generation",
                            json_string(generation_name(restore->generation).text));
    if (restore->schedules.waiting > 0) {
        json_line_set_number(json, "schedules", restore->schedules.waiting);
        json_line_set_number(json, "schedules_due", restore->schedules.due);
    }
    if (restore->schedules.aging > 0)
        json_line_set_number(json, "streams_with_max_age", restore->schedules.aging);
    json_object_set_new(json, "shared_position", json_sprintf("%" PRIu64, restore->history.shared));
    if (restore->partial_count > 0)
        json_line_set_number(json, "partial_transactions", restore->partial_count);
    if (until->position != 0) {
        time_text_print_zoned(until->asked / POSITIONS_PER_MS, asked);
        json_object_set_new(json, "position", json_sprintf("%" PRIu64, until->position));
        json_object_set_new(json, "until", json_string(asked));
    }
    if (until->position != 0 || until->erasure_count > 0)
        json_line_set_number(json, "undone_erasures", until->erasure_count);
    if (is_unpacked || until->left_out > 0)
        json_line_set_number(json, "left_out", until->left_out);
    if (restore->warnings.len > 0)
        json_object_set_new(json, "incomplete", json_true());
    json_line_print(json);
}

/* " 4:17 20:3" becomes {"4":17,"20":3}. */
static json_t *json_of_sequences(struct span text)
{
    json_t *json = json_object();
    for (lines_take_until(&text, ' '); text.len > 0;) {
        const struct span partition = lines_take_until(&text, ':');
        const uint64_t sequence = resp_text_number(lines_take_until(&text, ' '));
        json_object_setn_new(json, (const char *)partition.ptr, partition.len,
                             json_integer((json_int_t)sequence));
    }
    return json;
}
