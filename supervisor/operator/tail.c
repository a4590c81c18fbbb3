/* Prints events as they are stored: first the last ones, then what comes. */
#include "supervisor/operator/tail.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "common/assert.h"
#include "common/cli/time_text.h"
#include "common/clock.h"
#include "common/config_keys.h"
#include "common/position.h"
#include "common/time_unit.h"
#include "common/utf8.h"
#include "proto/client/commands.h"
#include "proto/client/push.h"
#include "proto/client/scan_reply.h"
#include "supervisor/operator/connection.h"
#include "supervisor/operator/event_line.h"
#include "supervisor/operator/newest.h"

/* Events on their way without an acknowledgement. */
#define WINDOW             1000u
#define FLUSH_BYTES        (64u << 10)
#define TERMINAL_BYTES_MAX 2000u
/* So many events come first on a terminal. */
#define TERMINAL_LAST 10u
#define LAST_MAX      1000000u
/* So long these ten are looked for, unless somebody asks for them. */
#define TERMINAL_SECONDS 3u
/* With --no-follow: after such a silence, a stream that is waited for may have been deleted. */
#define SILENCE_MS 200

/* What is asked of each event, in this order. NUMBER: its position, or else its sequence. */
enum { PARTITION, NUMBER, KEY, STREAM, VERSION, NAME, ID, TIME, METADATA, PAYLOAD, TAGS };
enum { DUE = TAGS + 1, DUE_NAME, COMMAND_HASH, FIELDS };

struct tail {
    struct connection connection;
    struct selection selection;
    struct sources sources;
    const char *fields[FIELDS];
    struct start start;
    uint64_t last; /* so many events of all sources together come before that */
    unsigned last_seconds_max;
    bool json, follow, in_terminal, in_colours;
    bool has_subscribed;
    size_t payload_max;
    struct newest newest;
    unsigned steps_done;  /* of print_all() */
    struct source *asked; /* ESVER is on its way for it */
    uint32_t turn;        /* the source that is asked about next */
    struct buf out;
};

static bool choose_start(struct tail *tail, const struct options *options);
static bool parse_from(const char *from, struct start *ret_start);
static bool parse_after(const char *after, struct start *ret_start);
static bool parse_since(const char *since, struct start *ret_start);
static enum err print_selection(struct tail *tail);
static bool check_after(const struct tail *tail);
static enum err print_sources(struct tail *tail, enum source_kind kind);
static enum err print_all(struct tail *tail);
static enum err begin(struct tail *tail);
static void tell_of_missing(const struct sources *sources);
static enum err explain_names(struct tail *tail);
static bool needs_search(const struct tail *tail);
static enum err find_last(struct tail *tail);
static enum err print_last(struct tail *tail);
static enum err report(const struct tail *tail, enum err err, struct buf *why);
static bool may_fall_back(const struct tail *tail);
static enum err announce(struct tail *tail);
static enum err follow(struct tail *tail);
static enum err subscribe(struct tail *tail);
static void wait_for_events(struct tail *tail);
static void ask_version(struct tail *tail);
static void take_version(struct tail *tail, struct span reply);
static void take(struct tail *tail, struct span reply);
static void take_event(struct tail *tail, const struct span event[FIELDS]);
static void print(void *ctx, const struct span event[]);
static void flush(struct tail *tail);

int tail_run(const struct options *options)
{
    bool in_terminal = isatty(STDOUT_FILENO);
    struct tail tail = {.json = options_get(options, "json") != NULL,
                        .follow = options_get(options, "no-follow") == NULL,
                        .in_terminal = in_terminal,
                        .in_colours = in_terminal && getenv("NO_COLOR") == NULL,
                        .payload_max = in_terminal ? TERMINAL_BYTES_MAX : SIZE_MAX};
    int status = 2;
    if (selection_make(options, &tail.selection) && choose_start(&tail, options)) {
        status = EXIT_FAILURE;
        if (connection_open(options, &tail.connection)) {
            status = print_selection(&tail) == ERR_OK ? EXIT_SUCCESS : EXIT_FAILURE;
            connection_close(&tail.connection);
        }
    }
    sources_release(&tail.sources);
    selection_release(&tail.selection);
    newest_release(&tail.newest);
    buf_release(&tail.out);
    return status;
}

/* False: a message went to stderr. */
static bool choose_start(struct tail *tail, const struct options *options)
{
    const char *from = options_get(options, "from"), *last = options_get(options, "last");
    const char *after = options_get(options, "after"), *since = options_get(options, "since");
    const char *const names[] = {"--from", "-n", "--after", "--since"};
    const char *const values[] = {from, last, after, since};
    const char *given = NULL;
    for (unsigned i = 0; i < sizeof names / sizeof *names; i++) {
        if (values[i] != NULL && given != NULL) {
            fprintf(stderr, "sierradb: %s and %s exclude each other: both say where to begin\n",
                    given, names[i]);
            return false;
        }
        given = values[i] != NULL ? names[i] : given;
    }
    if (after != NULL)
        return parse_after(after, &tail->start);
    if (since != NULL)
        return parse_since(since, &tail->start);
    tail->start.from_end = true;
    if (from != NULL && !parse_from(from, &tail->start)) {
        fprintf(stderr,
                "sierradb: --from: expected a version, start, or -N for the last N events, got "
                "'%s'\n",
                from);
        return false;
    }
    if (tail->start.count > 0 && tail->selection.key != NULL) {
        fprintf(stderr, "sierradb: --from: this key has no versions: use --from start, -n N, "
                        "--after POSITION or --since TIME\n");
        return false;
    }
    if (given == NULL && !tail->follow && !tail->in_terminal)
        fprintf(stderr, "sierradb: warning: --no-follow prints nothing unless you say where to "
                        "begin: --from start, -n N, --after POSITION or --since TIME\n");
    if (last != NULL && (!config_parse_u64(last, &tail->last) || tail->last > LAST_MAX)) {
        fprintf(stderr, "sierradb: -n: expected a number of events, 0 to %u, got '%s'\n", LAST_MAX,
                last);
        return false;
    }
    if (given == NULL && tail->in_terminal) {
        tail->last = TERMINAL_LAST;
        tail->last_seconds_max = TERMINAL_SECONDS;
    }
    return true;
}

static bool parse_from(const char *from, struct start *ret_start)
{
    ret_start->from_end = from[0] == '-';
    if (strcmp(from, "start") == 0)
        return true;
    const char *digits = from + ret_start->from_end;
    ret_start->count = strtoull(digits, NULL, 10);
    return digits[0] != '\0' && strspn(digits, "0123456789") == strlen(digits) &&
           strlen(digits) < 20;
}

static bool parse_after(const char *after, struct start *ret_start)
{
    uint64_t position;
    if (!time_text_parse_position(after, &position) || position >= POSITION_MAX ||
        (position > 0 && position < POSITION_OLD_FIRST - 1)) {
        fprintf(stderr,
                "sierradb: --after: expected a position such as 1797501025919000123, or 0 for all "
                "events, got '%s'. A version goes with --from, and a time with --since\n",
                after);
        return false;
    }
    *ret_start = (struct start){.count = position + 1};
    return true;
}

static bool parse_since(const char *since, struct start *ret_start)
{
    uint64_t ms;
    if (!time_text_parse_option("since", since, clock_wall_ms(), &ms))
        return false;
    uint64_t position = min_u64(ms, POSITION_MAX / POSITIONS_PER_MS) * POSITIONS_PER_MS;
    /* The computed positions of older events aren't times. */
    *ret_start = (struct start){.count = position < POSITION_FLOOR ? 0 : position};
    return true;
}

/* In the global order, if the user may read it. */
static enum err print_selection(struct tail *tail)
{
    const struct selection *selection = &tail->selection;
    bool counts_in_partitions = !selection->needs_order && tail->start.count > 0; /* --from N */
    if (!selection->of_all)
        return print_sources(tail, SOURCE_STREAM);
    if (!check_after(tail))
        return ERR_INVALID;
    if (!counts_in_partitions) {
        enum err err = print_sources(tail, SOURCE_ORDER);
        if (err != ERR_DENIED || !may_fall_back(tail))
            return err;
    }
    return print_sources(tail, SOURCE_PARTITION);
}

/* Refuses a time in place of a position. The node's own refusal would name the number after it. */
static bool check_after(const struct tail *tail)
{
    const uint64_t after = tail->start.count - 1;
    const enum time_unit unit = time_unit_of(after);
    if (options_get(tail->selection.options, "after") == NULL || unit == TIME_NONE ||
        unit == TIME_NS ||
        (unit == TIME_MS && position_may_be_old(after, tail->connection.partition_count)))
        return true;
    fprintf(stderr, "sierradb: --after: %lu is a time in %s: use --since, or --after %lu-0\n",
            after, time_unit_name(unit), time_unit_to_ms(unit, after));
    return false;
}

static enum err print_sources(struct tail *tail, enum source_kind kind)
{
    static const char *const fields[FIELDS] = {[PARTITION] = "partition_id",
                                               [KEY] = "partition_key",
                                               [STREAM] = "stream_id",
                                               [VERSION] = "stream_version",
                                               [NAME] = "event_name",
                                               [ID] = "event_id",
                                               [TIME] = "timestamp",
                                               [METADATA] = "metadata",
                                               [PAYLOAD] = "payload",
                                               [TAGS] = "tags",
                                               [DUE] = "due",
                                               [DUE_NAME] = "due_name",
                                               [COMMAND_HASH] = "command_hash"};
    enum err err;
    sources_release(&tail->sources);
    newest_release(&tail->newest);
    sources_init(&tail->sources, &tail->selection, kind, tail->connection.partition_count);
    memcpy((void *)tail->fields, (const void *)fields, sizeof fields);
    tail->fields[NUMBER] = kind == SOURCE_ORDER ? "position" : "partition_sequence";
    tail->steps_done = 0;
    while ((err = print_all(tail)) == ERR_DOWN && connection_renew(&tail->connection))
        ;
    return err;
}

/* Goes on behind the last step that was done. ERR_DOWN: the connection has ended. Of any other
 * error, a message went to stderr. */
static enum err print_all(struct tail *tail)
{
    static enum err (*const steps[])(struct tail *) = {begin,      explain_names, find_last,
                                                       print_last, announce,      follow};
    enum err err = ERR_OK;
    while (err == ERR_OK && tail->steps_done < sizeof steps / sizeof *steps) {
        err = steps[tail->steps_done](tail);
        tail->steps_done += err == ERR_OK;
    }
    return err;
}

/* Finds where the sources end. The last events of a single one without gaps need no search. */
static enum err begin(struct tail *tail)
{
    struct buf why = {0};
    struct start start = tail->start;
    start.count += needs_search(tail) ? 0 : tail->last;
    enum err err = sources_begin(&tail->sources, &tail->connection.client, start, &why);
    if (err == ERR_OK && tail->sources.kind != SOURCE_ORDER && !start.from_end &&
        tail->sources.unfinished == 0 && time_unit_of(start.count) != TIME_NONE) {
        buf_printf(&why,
                   "--from: %lu is no version: a time goes with --since, and a position with "
                   "--after",
                   start.count);
        err = ERR_INVALID;
    }
    if (err == ERR_OK && !tail->follow && tail->sources.kind == SOURCE_STREAM)
        tell_of_missing(&tail->sources);
    return report(tail, err, &why);
}

/* An export of a misspelt name would be an empty file. */
static void tell_of_missing(const struct sources *sources)
{
    for (uint32_t i = 0; i < sources->count; i++) {
        struct buf name = {0};
        if (sources->list[i].end > 0)
            continue;
        utf8_put_visible(&name, span_str(sources->list[i].text));
        fprintf(stderr, "sierradb: %.*s has no events; `sierradb streams` lists the names\n",
                (int)name.len, (const char *)name.ptr);
        buf_release(&name);
    }
}

static bool needs_search(const struct tail *tail)
{
    return tail->last > 0 && (tail->sources.count > 1 || tail->selection.filter_words > 0 ||
                              tail->selection.tags.len > 0 || tail->sources.kind == SOURCE_ORDER);
}

/* Whoever means the stream sensor[3] would wait for it in vain. */
static enum err explain_names(struct tail *tail)
{
    const struct options *options = tail->selection.options;
    struct resp_client *client = &tail->connection.client;
    enum err err = ERR_OK;
    for (unsigned i = 1; i < options->words_count && err == ERR_OK; i++) {
        struct buf text = {0}, escaped = {0};
        struct span reply;
        if (!selection_misses(options->words[i]))
            continue;
        resp_command(&text, (struct span[]){span_str("ESVER"), span_str(options->words[i])}, 2);
        err =
            resp_client_send(client, buf_span(&text)) ? resp_client_read(client, &reply) : ERR_DOWN;
        if (err == ERR_OK && reply.ptr[0] == ':') {
            selection_escape(options->words[i], &escaped);
            text.len = 0;
            utf8_put_visible(&text, buf_span(&escaped));
            fprintf(stderr,
                    "sierradb: this is a pattern, which the stream of exactly this name doesn't "
                    "match; to follow that, write '%.*s'\n",
                    (int)text.len, (const char *)text.ptr);
        }
        buf_release(&text);
        buf_release(&escaped);
    }
    return err;
}

static enum err find_last(struct tail *tail)
{
    struct buf why = {0};
    if (!needs_search(tail))
        return ERR_OK;
    enum err err = newest_find(&tail->newest, &tail->connection.client, &tail->sources, tail->last,
                               tail->last_seconds_max, &why);
    return report(tail, err, &why);
}

/* In the global order they are one range, and the subscription begins with it. */
static enum err print_last(struct tail *tail)
{
    struct sources *sources = &tail->sources;
    struct buf why = {0};
    enum err err = ERR_OK;
    if (sources->kind != SOURCE_ORDER)
        err = newest_read(&tail->newest, &tail->connection.client, sources, tail->fields,
                          FIELDS, print, tail, &why);
    else if (tail->newest.count > 0)
        sources_rewind(sources, sources->list, newest_first(&tail->newest));
    flush(tail);
    if (err == ERR_OK && tail->newest.is_cut)
        fprintf(stderr, "Only the newest part was looked at for these; -n %lu looks at all.\n",
                tail->last);
    return report(tail, err, &why);
}

static enum err report(const struct tail *tail, enum err err, struct buf *why)
{
    if (err != ERR_OK && err != ERR_DOWN && !(err == ERR_DENIED && may_fall_back(tail)))
        fprintf(stderr, "sierradb: %.*s\n", (int)why->len, (const char *)why->ptr);
    buf_release(why);
    return err;
}

/* A user without access to `$all` may still read the partitions, as long as nothing is printed. */
static bool may_fall_back(const struct tail *tail)
{
    return tail->sources.kind == SOURCE_ORDER && !tail->selection.needs_order &&
           !tail->has_subscribed;
}

/* Somebody who sees nothing learns what is waited for. */
static enum err announce(struct tail *tail)
{
    struct buf what = {0};
    if (!tail->follow || !tail->in_terminal || tail->sources.unfinished > 0 ||
        tail->newest.count > 0)
        return ERR_OK;
    selection_print(&tail->selection, &what);
    fprintf(stderr, "Waiting for new events of %.*s; Ctrl-C stops.\n", (int)what.len,
            (const char *)what.ptr);
    buf_release(&what);
    return ERR_OK;
}

static enum err follow(struct tail *tail)
{
    struct resp_client *client = &tail->connection.client;
    struct span reply;
    enum err err = subscribe(tail);
    tail->asked = NULL;
    while (err == ERR_OK && (tail->follow || tail->sources.unfinished > 0)) {
        if (!resp_client_has_reply(client)) {
            flush(tail);
            wait_for_events(tail);
        }
        err = resp_client_read(client, &reply);
        if (err == ERR_OK && reply.ptr[0] == '>')
            take(tail, reply);
        else if (err == ERR_OK && reply.ptr[0] != '+' && tail->asked != NULL)
            take_version(tail, reply);
    }
    flush(tail);
    return err;
}

static enum err subscribe(struct tail *tail)
{
    const struct selection *selection = &tail->selection;
    struct resp_client *client = &tail->connection.client;
    struct buf command = {0}, arguments = {0}, why = {0};
    struct span reply;
    char window[16], fields[16];
    bool by_partition = tail->sources.kind == SOURCE_PARTITION;
    /* Positions name only the stream: where streams share a name, the filter is applied here. */
    unsigned filter_words = tail->sources.share_names ? 0 : selection->filter_words;
    /* A node may be set to leave the deletion log out where there is no filter. */
    bool asks_for_deletions = selection->of_all && selection->filter_words == 0;
    unsigned count = 5 + FIELDS + filter_words;
    snprintf(window, sizeof window, "%u", WINDOW);
    snprintf(fields, sizeof fields, "%u", FIELDS);
    resp_command_add(&arguments, span_str(tail->sources.words->subscribe));
    if (by_partition)
        resp_command_add(&arguments, span_str("*"));
    for (uint32_t i = 0; !by_partition && i < tail->sources.count; i++)
        resp_command_add(&arguments, span_str(tail->sources.list[i].text));
    count += by_partition ? 1 : tail->sources.count;
    count += sources_add_from(&tail->sources, &arguments);
    resp_command_add(&arguments, span_str("WINDOW"));
    resp_command_add(&arguments, span_str(window));
    resp_command_add(&arguments, span_str("FIELDS"));
    resp_command_add(&arguments, span_str(fields));
    for (unsigned i = 0; i < FIELDS; i++)
        resp_command_add(&arguments, span_str(tail->fields[i]));
    if (filter_words > 0)
        buf_append_span(&arguments, buf_span(&selection->filter));
    if (asks_for_deletions) {
        resp_command_add(&arguments, span_str("MATCH"));
        resp_command_add(&arguments, span_str("*"));
    }
    resp_command_head(&command, count + (asks_for_deletions ? 2 : 0));
    buf_append_span(&command, buf_span(&arguments));
    enum err err = resp_client_send(client, buf_span(&command)) ? ERR_OK : ERR_DOWN;
    buf_release(&arguments);
    buf_release(&command);
    if (err == ERR_OK)
        err = resp_client_read(client, &reply);
    if (err == ERR_OK && reply.ptr[0] == '-')
        err = scan_reply_refusal(reply, &why);
    tail->has_subscribed |= err == ERR_OK;
    return report(tail, err, &why);
}

/* Whoever reads the output may leave before the next event comes. */
static void wait_for_events(struct tail *tail)
{
    struct pollfd fds[] = {{.fd = tail->connection.client.fd, .events = POLLIN},
                           {.fd = STDOUT_FILENO}};
    bool may_ask = !tail->follow && tail->sources.kind == SOURCE_STREAM && tail->asked == NULL;
    int ready;
    while ((ready = poll(fds, 2, may_ask ? SILENCE_MS : -1)) < 0 && errno == EINTR)
        ;
    if (ready == 0)
        ask_version(tail);
    if (fds[0].revents != 0 || (fds[1].revents & POLLERR) == 0)
        return;
    raise(SIGPIPE); /* as the next write would */
    exit(EXIT_FAILURE);
}

static void ask_version(struct tail *tail)
{
    struct buf command = {0};
    do
        tail->asked = &tail->sources.list[tail->turn++ % tail->sources.count];
    while (tail->asked->next >= tail->asked->end);
    resp_command(&command, (struct span[]){span_str("ESVER"), span_str(tail->asked->text)}, 2);
    /* Where the connection has ended, the next read says so. */
    (void)resp_client_send(&tail->connection.client, buf_span(&command));
    buf_release(&command);
}

/* The events of a stream that is gone won't come. */
static void take_version(struct tail *tail, struct span reply)
{
    if (reply.ptr[0] == RESP_ITEM_NULL)
        sources_move(&tail->sources, tail->asked, tail->asked->end);
    tail->asked = NULL;
}

static void take(struct tail *tail, struct span reply)
{
    struct span values[FIELDS] = {0};
    struct push push = push_read(reply);
    if (push.kind == PUSH_POSITION) {
        struct source *source = sources_find_named(&tail->sources, push.source);
        if (source != NULL)
            sources_move(&tail->sources, source, push.next);
    }
    if (!push_values(&push, values, FIELDS))
        return;
    take_event(tail, values);
    if (push.cursor % (WINDOW / 4) == 0)
        client_acknowledge(&tail->connection.client, push.subscription, push.cursor);
}

static void take_event(struct tail *tail, const struct span event[FIELDS])
{
    struct uuid key;
    bool is_stream = tail->sources.kind == SOURCE_STREAM;
    if (!uuid_parse(event[KEY], &key))
        return;
    struct source *source =
        sources_find(&tail->sources, resp_text_number(event[PARTITION]), &key, event[STREAM]);
    uint64_t number = resp_text_number(event[is_stream ? VERSION : NUMBER]);
    if (source != NULL && sources_move(&tail->sources, source, number + 1) &&
        selection_has_event(&tail->selection, event[NAME], event[TAGS]))
        print(tail, event);
}

static void print(void *ctx, const struct span event[])
{
    struct tail *tail = ctx;
    struct uuid key;
    struct buf stream = {0};
    if (uuid_parse(event[KEY], &key))
        event_line_print_stream(&key, event[STREAM], &stream);
    struct event_line line = {.stream = buf_span(&stream),
                              .name = event[NAME],
                              .id = event[ID],
                              .payload = event[PAYLOAD],
                              .metadata = event[METADATA],
                              .tags = event[TAGS],
                              .due_ms = resp_text_number(event[DUE]),
                              .due_name = event[DUE_NAME],
                              .command_hash = event[COMMAND_HASH],
                              .version = resp_text_number(event[VERSION]),
                              .timestamp_ms = resp_text_number(event[TIME])};
    if (tail->selection.needs_order)
        line.position = resp_text_number(event[NUMBER]);
    if (tail->json)
        event_line_print_json(&line, &tail->out);
    else
        event_line_print_text(&line, tail->in_colours, tail->payload_max, &tail->out);
    buf_release(&stream);
    if (tail->out.len > FLUSH_BYTES)
        flush(tail);
}

static void flush(struct tail *tail)
{
    if (tail->out.len > 0)
        fwrite(tail->out.ptr, 1, tail->out.len, stdout);
    fflush(stdout);
    tail->out.len = 0;
}
