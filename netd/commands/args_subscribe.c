/* The grammar of ESUB and EPSUB. */
#include <stdlib.h>

#include "common/assert.h"
#include "common/limits.h"
#include "common/stream_name.h"
#include "netd/commands/args/order.h"

/* The options, which both commands share. */
struct tail_args {
    const struct key *ordered;  /* NULL unless it is $all, $ce-, $et- or $tag- */
    bool takes_tags;            /* not behind streams, where TAGS is a stream's name */
    bool from_given, window_given, tells_caught_up;
    uint64_t window;
    struct start_args start; /* of all that no MAP entry names */
    struct event_form form;
    struct buf *filter;         /* of the subscription */
    const struct resp_arg *map; /* the MAP's entries */
    uint32_t map_count;
};

static bool parse_ordered(struct args *args, struct subscribe_args *subscribe);
static bool is_option(struct span word);
static bool parse_tail(struct args *args, struct tail_args *tail, const char *map_what);
static bool parse_from(struct args *args, struct tail_args *tail, const char *map_what);
static bool parse_from_position(struct args *args, struct tail_args *tail);
static bool parse_map(struct args *args, struct tail_args *tail, const char *map_what);
static bool map_entry(const struct resp_arg *arg, struct span *ret_name, uint64_t *ret_position);
static bool add_stream(struct args *args, struct subscribe_args *subscribe, uint32_t *cap);
static void collapse_streams(struct subscribe_args *subscribe);
static bool apply_map(struct subscribe_args *subscribe, const struct tail_args *tail);
/* Chosen partitions are stored as the edges of their ranges: +1 where a range begins, -1 behind its
 * end. So a range costs the same however long it is. */
static bool parse_selector(struct args *args, uint32_t partition_count, int32_t *edges);
static bool select_item(struct args *args, struct span item, uint32_t partition_count,
                        int32_t *edges);
static void select_range(int32_t *edges, uint32_t first, uint32_t last);
static struct span trim(struct span text);

static const char selector_what[] = "*, partition id or comma-separated partition ids";

bool args_esub(struct args *args, struct subscribe_args *ret_subscribe)
{
    *ret_subscribe = (struct subscribe_args){0};
    if (args_is_ordered_key(args))
        return parse_ordered(args, ret_subscribe);
    uint32_t cap = 0;
    if (!add_stream(args, ret_subscribe, &cap))
        return false;
    struct stream_source_args *last = &ret_subscribe->streams[0];
    /* Only the first argument may be a stream named FROM. From here on FROM is the keyword. */
    while (args->left > 0) {
        struct span word = args->at->value;
        if (args->at->type == RESP_STRING && (text_is(word, "FROM") || is_option(word)))
            break;
        if (args_take_word(args, "PARTITION_KEY")) {
            if (last->key_given) {
                buf_printf(args->error, "partition key already specified");
                return false;
            }
            if (!args_uuid(args, "partition key", &last->key))
                return false;
            last->key_given = true;
        } else if (add_stream(args, ret_subscribe, &cap)) {
            last = &ret_subscribe->streams[ret_subscribe->count - 1];
        } else {
            return false;
        }
    }
    struct tail_args tail = {.filter = &ret_subscribe->filter};
    if (!parse_tail(args, &tail, "stream=version"))
        return false;
    ret_subscribe->window = tail.window;
    ret_subscribe->tells_caught_up = tail.tells_caught_up;
    ret_subscribe->form = tail.form;
    for (uint32_t i = 0; i < ret_subscribe->count; i++)
        ret_subscribe->streams[i].start = tail.start;
    collapse_streams(ret_subscribe);
    if (!apply_map(ret_subscribe, &tail))
        args_doubt(args, DOUBT_UNUSED_START);
    return true;
}

bool args_epsub(struct args *args, uint32_t partition_count, struct subscribe_args *ret_subscribe)
{
    *ret_subscribe = (struct subscribe_args){0};
    int32_t *edges = calloc(partition_count + 1, sizeof *edges);
    struct start_args *starts = calloc(partition_count, sizeof *starts);
    ASSERT(edges != NULL && starts != NULL);
    struct tail_args tail = {.takes_tags = true, .filter = &ret_subscribe->filter};
    bool ok = parse_selector(args, partition_count, edges) &&
              parse_tail(args, &tail, "partition id=sequence");
    for (uint32_t p = 0; ok && p < partition_count; p++)
        starts[p] = tail.start;
    for (uint32_t m = 0; ok && m < tail.map_count; m++) {
        struct span name;
        uint64_t position, partition;
        ok = map_entry(&tail.map[m], &name, &position);
        ASSERT(ok);
        if (!text_parse_u64(name, &partition)) {
            struct args entry = {.at = &tail.map[m], .left = 1, .error = args->error};
            ok = args_unexpected(&entry, "partition id=sequence");
        } else if (partition < partition_count) {
            starts[partition] = (struct start_args){.position = position, .is_checkpoint = true};
        } else {
            args_doubt(args, DOUBT_UNUSED_START);
        }
    }
    if (ok) {
        ret_subscribe->window = tail.window;
        ret_subscribe->tells_caught_up = tail.tells_caught_up;
        ret_subscribe->form = tail.form;
        ret_subscribe->partitions = calloc(partition_count, sizeof *ret_subscribe->partitions);
        ASSERT(ret_subscribe->partitions != NULL);
        int32_t ranges = 0;
        for (uint32_t p = 0; p < partition_count; p++)
            if ((ranges += edges[p]) > 0)
                ret_subscribe->partitions[ret_subscribe->count++] =
                    (struct partition_source_args){.partition = p, .start = starts[p]};
    }
    free(edges);
    free(starts);
    return ok;
}

void subscribe_args_release(struct subscribe_args *subscribe)
{
    free(subscribe->streams);
    free(subscribe->partitions);
    buf_release(&subscribe->filter);
    *subscribe = (struct subscribe_args){0};
}

static bool parse_ordered(struct args *args, struct subscribe_args *subscribe)
{
    struct tail_args tail = {
        .ordered = &subscribe->key,
        .takes_tags = true,
        .form.kind = FORM_ORDER_MAP,
        .filter = &subscribe->filter,
    };
    if (!args_ordered_key(args, &subscribe->key) || !parse_tail(args, &tail, NULL))
        return false;
    subscribe->start = tail.start;
    subscribe->window = tail.window;
    subscribe->tells_caught_up = tail.tells_caught_up;
    subscribe->form = tail.form;
    return true;
}

static bool add_stream(struct args *args, struct subscribe_args *subscribe, uint32_t *cap)
{
    struct stream_source_args source = {0};
    if (args_is_ordered_key(args))
        return args_fail(args, "$all, $ce-, $et- and $tag- stand alone: subscribe to $all, with a "
                               "MATCH for each stream or category");
    if (!args_lack_partition(args, "EPSUB") || !args_read_stream(args, &source.key, &source.stream))
        return false;
    if (subscribe->count > 0 && text_is(source.stream, "TAGS"))
        args_doubt(args, DOUBT_TAGS_IN_ESUB);
    if (subscribe->count > 0 && text_is(source.stream, "CAUGHTUP"))
        args_doubt(args, DOUBT_CAUGHTUP_IN_ESUB);
    if (subscribe->count == *cap) {
        *cap = *cap == 0 ? 4 : *cap * 2;
        subscribe->streams = realloc(subscribe->streams, *cap * sizeof *subscribe->streams);
        ASSERT(subscribe->streams != NULL);
    }
    subscribe->streams[subscribe->count++] = source;
    return true;
}

static int compare_names(struct span a, struct span b)
{
    if (a.len != b.len)
        return a.len < b.len ? -1 : 1;
    return a.len == 0 ? 0 : memcmp(a.ptr, b.ptr, a.len);
}

static int compare_streams(const void *left, const void *right)
{
    const struct stream_source_args *a = left, *b = right;
    int order = compare_names(a->stream, b->stream);
    return order != 0 ? order : memcmp(&a->key, &b->key, sizeof a->key);
}

/* The same stream under the same key is followed once. */
static void collapse_streams(struct subscribe_args *subscribe)
{
    qsort(subscribe->streams, subscribe->count, sizeof *subscribe->streams, compare_streams);
    uint32_t kept = 0;
    for (uint32_t i = 0; i < subscribe->count; i++)
        if (i == 0 || compare_streams(&subscribe->streams[kept - 1], &subscribe->streams[i]) != 0)
            subscribe->streams[kept++] = subscribe->streams[i];
    subscribe->count = kept;
}

/* One entry of a MAP. */
struct map_start {
    struct stream_source_args of;
    const struct resp_arg *arg;
};

typedef int stream_order(const void *left, const void *right);

static int compare_stream_names(const void *left, const void *right)
{
    const struct stream_source_args *a = left, *b = right;
    return compare_names(a->stream, b->stream);
}

/* Sorts a MAP's entries by *order. Among equal entries, the last one given comes first. */
static int compare_starts(const void *left, const void *right, void *order)
{
    const struct map_start *a = left, *b = right;
    int result = (*(stream_order **)order)(&a->of, &b->of);
    return result != 0 ? result : a->arg > b->arg ? -1 : 1;
}

/* Streams and entries are in the same order, so that one walk over both finds each stream's start.
 * Sets has_start for the streams that have one. */
static void apply_starts(struct subscribe_args *subscribe, struct map_start *starts, uint32_t count,
                         stream_order *order, bool *has_start)
{
    qsort_r(starts, count, sizeof *starts, compare_starts, &order);
    for (uint32_t i = 0, m = 0; i < subscribe->count; i++) {
        struct stream_source_args *stream = &subscribe->streams[i];
        while (m < count && order(&starts[m].of, stream) < 0)
            m++;
        if (m < count && order(&starts[m].of, stream) == 0) {
            stream->start = starts[m].of.start;
            has_start[i] = true;
        }
    }
}

/* A bare name stands for all streams of that name, unless one has an entry with its own partition
 * key. False: a stream has no entry, while an entry has no stream. */
static bool apply_map(struct subscribe_args *subscribe, const struct tail_args *tail)
{
    uint32_t bare = 0, keyed = tail->map_count, applied = 0;
    if (tail->map_count == 0)
        return true;
    struct map_start *starts = calloc(tail->map_count, sizeof *starts);
    bool *has_start = calloc(subscribe->count, sizeof *has_start);
    ASSERT(starts != NULL && has_start != NULL);
    for (uint32_t m = 0; m < tail->map_count; m++) {
        struct map_start start = {.arg = &tail->map[m]};
        struct span text;
        bool valid = map_entry(start.arg, &text, &start.of.start.position);
        ASSERT(valid);
        stream_name_parse(text, &start.of.key, &start.of.stream);
        starts[start.of.stream.len == text.len ? bare++ : --keyed] = start;
    }
    apply_starts(subscribe, starts, bare, compare_stream_names, has_start);
    apply_starts(subscribe, starts, tail->map_count, compare_streams, has_start);
    for (uint32_t i = 0; i < subscribe->count; i++)
        applied += has_start[i];
    free(starts);
    free(has_start);
    return applied >= min_u64(subscribe->count, tail->map_count);
}

/* An option that may stand where a stream or a MAP's entry could. */
static bool is_option(struct span word)
{
    return text_is(word, "WINDOW") || text_is(word, "FIELDS") || text_is(word, "MATCH") ||
           text_is(word, "EVENT");
}

/* The options in any order, up to the end. */
static bool parse_tail(struct args *args, struct tail_args *tail, const char *map_what)
{
    tail->start.latest = true;
    while (args->left > 0) {
        if (!tail->from_given && args_take_word(args, "FROM")) {
            tail->from_given = true;
            if (!parse_from(args, tail, map_what))
                return false;
        } else if (!tail->window_given && args_take_word(args, "WINDOW")) {
            tail->window_given = true;
            if (!args_u64(args, "WINDOW number", &tail->window))
                return false;
            if (tail->window == 0) {
                buf_printf(args->error, "number 0 must not be less than 1");
                return false;
            }
        } else if (tail->form.count == 0 && args_take_word(args, "FIELDS")) {
            if (!args_fields(args, &tail->form))
                return false;
        } else if (args_take_word(args, "MATCH")) {
            if (!args_match(args, tail->filter))
                return false;
        } else if (args_take_word(args, "EVENT")) {
            if (!args_event_names(args, tail->filter))
                return false;
        } else if (tail->takes_tags && args_take_word(args, "TAGS")) {
            if (!args_tags_filter(args, tail->filter))
                return false;
        } else if (!tail->tells_caught_up && args_take_word(args, "CAUGHTUP")) {
            /* Before FROM it may be a stream's name, so no command takes it there. */
            if (!tail->from_given)
                return args_fail(args, "CAUGHTUP must come after FROM");
            tail->tells_caught_up = true;
        } else {
            return args_unexpected(
                args, tail->takes_tags
                          ? "FROM, WINDOW, FIELDS, EVENT, TAGS, each once, MATCH or end of input"
                          : "FROM, WINDOW, FIELDS, EVENT, each once, MATCH or end of input");
        }
    }
    return true;
}

static bool parse_from(struct args *args, struct tail_args *tail, const char *map_what)
{
    if (args_take_word(args, "LATEST"))
        return true;
    if (tail->ordered != NULL)
        return parse_from_position(args, tail);
    if (args_take_word(args, "MAP"))
        return parse_map(args, tail, map_what);
    tail->start.latest = false;
    return args_u64(args, "LATEST, number or MAP", &tail->start.position) &&
           args_position_is_sound(args, tail->start.position);
}

/* MAP takes what a `position` push has told, as it does for streams. */
static bool parse_from_position(struct args *args, struct tail_args *tail)
{
    struct span name;
    uint64_t position;
    tail->start.latest = false;
    if (!args_take_word(args, "MAP"))
        return args_event_position(args, "LATEST, a position or MAP", &tail->start.position);
    if (args->left == 0 || !map_entry(args->at, &name, &position) ||
        !span_equal(name, tail->ordered->text))
        return args_unexpected(args, "the subscription's key=position");
    if (!args_position_is_no_time(args, position))
        return false;
    tail->start.position = min_u64(position, POSITION_MAX);
    args->at++;
    args->left--;
    return true;
}

static bool parse_map(struct args *args, struct tail_args *tail, const char *map_what)
{
    struct span name;
    uint64_t position;
    tail->map = args->at;
    while (args->left > 0 && map_entry(args->at, &name, &position)) {
        if (!args_position_is_sound(args, position))
            return false;
        tail->map_count++;
        args->at++;
        args->left--;
    }
    if (args_take_word(args, "DEFAULT")) {
        tail->start.latest = false;
        return args_u64(args, "DEFAULT number", &tail->start.position) &&
               args_position_is_sound(args, tail->start.position);
    }
    if (tail->map_count == 0)
        return args_unexpected(args, map_what);
    if (args->left == 0)
        return true;
    const struct span word = args->at->type == RESP_STRING ? args->at->value : span_str("");
    return is_option(word) || text_is(word, "CAUGHTUP") ||
           (tail->takes_tags && text_is(word, "TAGS")) || args_unexpected(args, map_what);
}

/* name=position, split at the last '=': a stream id may hold one, a number can't. */
static bool map_entry(const struct resp_arg *arg, struct span *ret_name, uint64_t *ret_position)
{
    if (arg->type != RESP_STRING)
        return false;
    const uint8_t *equals =
        arg->value.len > 0 ? memrchr(arg->value.ptr, '=', arg->value.len) : NULL;
    if (equals == NULL || equals == arg->value.ptr)
        return false;
    size_t name_len = (size_t)(equals - arg->value.ptr);
    *ret_name = span_of(arg->value.ptr, name_len);
    return text_parse_u64(span_of(equals + 1, arg->value.len - name_len - 1), ret_position);
}

static bool parse_selector(struct args *args, uint32_t partition_count, int32_t *edges)
{
    if (args->left == 0 || (args->at->type != RESP_STRING && args->at->type != RESP_NUMBER))
        return args_unexpected(args, selector_what);
    struct span rest = args->at->value;
    if (text_is(trim(rest), "*")) {
        select_range(edges, 0, partition_count - 1);
    } else {
        for (bool more = true; more;) {
            const uint8_t *comma = rest.len > 0 ? memchr(rest.ptr, ',', rest.len) : NULL;
            size_t len = comma != NULL ? (size_t)(comma - rest.ptr) : rest.len;
            if (!select_item(args, trim(span_of(rest.ptr, len)), partition_count, edges))
                return false;
            more = comma != NULL;
            if (more)
                rest = span_of(comma + 1, rest.len - len - 1);
        }
    }
    args->at++;
    args->left--;
    return true;
}

/* One id, one a-b range, or one key. */
static bool select_item(struct args *args, struct span item, uint32_t partition_count,
                        int32_t *edges)
{
    struct uuid key;
    uint64_t first, last;
    if (uuid_parse(item, &key) || stream_name_parse_tag(item, &key)) {
        select_range(edges, uuid_hash(&key) % partition_count, uuid_hash(&key) % partition_count);
        return true;
    }
    const uint8_t *dash = item.len > 0 ? memchr(item.ptr, '-', item.len) : NULL;
    size_t len = dash != NULL ? (size_t)(dash - item.ptr) : item.len;
    if (!text_parse_u64(trim(span_of(item.ptr, len)), &first))
        return args_unexpected(args, selector_what);
    last = first;
    if (dash != NULL && !text_parse_u64(trim(span_of(dash + 1, item.len - len - 1)), &last))
        return args_unexpected(args, selector_what);
    if (first > last || last >= partition_count) {
        buf_printf(args->error, "partition id %lu is out of range: expected %s0 to %u", last,
                   first > last ? "an ascending range within " : "", partition_count - 1);
        return false;
    }
    select_range(edges, (uint32_t)first, (uint32_t)last);
    return true;
}

static void select_range(int32_t *edges, uint32_t first, uint32_t last)
{
    edges[first]++;
    edges[last + 1]--;
}

static struct span trim(struct span text)
{
    while (text.len > 0 && text.ptr[0] == ' ')
        text = span_of(text.ptr + 1, text.len - 1);
    while (text.len > 0 && text.ptr[text.len - 1] == ' ')
        text.len--;
    return text;
}
