/* `sierradb cluster buckets` asks for a plan, and then polls the cluster's status.
 *
 * The node reloads at the switch, so the command dials again whenever it gets no answer. The node
 * may still report an earlier plan for a moment, so only a plan with a higher number than the one
 * before the request counts.
 *
 * --cancel ends the open plan. If the store has an archive, the command then waits until the nodes
 * have stopped uploading the new buckets, and removes their generation. */
#include "supervisor/operator/buckets.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "common/cli/table.h"
#include "common/cli/terminal.h"
#include "common/cli/text.h"
#include "common/clock.h"
#include "common/config_keys.h"
#include "common/generation.h"
#include "common/json_line.h"
#include "proto/split.h"
#include "supervisor/node/control.h"
#include "supervisor/node/meta.h"
#include "supervisor/operator/answer_json.h"
#include "supervisor/operator/operate.h"
#include "supervisor/operator/tasks.h"

#define POLL_US 200000U
/* A node that reloads or is restarted replies again within this time. */
#define SILENT_MS_MAX 30000U
/* All reachable nodes store a cancel within this many polls. */
#define CANCEL_POLLS_MAX 150U
/* Output that isn't a terminal gets at most one line of progress in this many polls. */
#define LINE_POLLS 25U
#define LINE_LEN   512U
#define LINE_UP    "\033[A\r\033[K"

enum outcome { OUTCOME_OPEN, OUTCOME_SERVING, OUTCOME_CANCELLED };

struct watch {
    struct config config;
    struct control_client *client;
    bool is_json;
    unsigned columns;         /* the terminal's width; 0: the output is no terminal */
    json_int_t from, to;      /* the bucket counts */
    json_int_t number_before; /* the number of the last plan before the command's own */
    bool is_introduced;
    char line[LINE_LEN]; /* the state as it was printed last */
    unsigned polls, printed_poll;
};

static bool parse(const struct options *options, uint64_t *ret_count);
static bool begin(struct watch *watch, uint64_t count);
static void warn_of_list(const struct watch *watch, const json_t *status);
static bool read_is_listed(const char *dir);
static bool ask_change(struct watch *watch, enum node_change change, uint64_t count);
static bool cancel(struct watch *watch, const struct options *options);
static bool await_uploads_end(struct watch *watch, const json_t *cancelled);
static bool follow(struct watch *watch);
static json_t *poll_status(struct watch *watch);
static enum outcome show(struct watch *watch, const json_t *status);
static void print_plan(const struct watch *watch, const json_t *plan);
static void print_state(struct watch *watch, const json_t *plan, size_t leaderless);
static void print_json(struct watch *watch, const json_t *plan, bool is_serving);
static void print_end(struct watch *watch, enum outcome outcome, const json_t *plan);
static void print_removal(const struct watch *watch, const json_t *plan, enum outcome outcome,
                          FILE *to);
static void print_text(const struct watch *watch, struct buf *text, FILE *to);
static json_int_t number_of(const json_t *object, const char *name);
static const char *text_of(const json_t *object, const char *name);

int buckets_run(const struct options *options)
{
    struct watch watch = {.is_json = options_get(options, "json") != NULL,
                          .columns = terminal_columns(STDOUT_FILENO)};
    uint64_t count = 0;
    if (!parse(options, &count))
        return 2;
    if (!operate_open(options, &watch.config, &watch.client))
        return EXIT_FAILURE;
    const bool is_done = options_get(options, "cancel") != NULL
                             ? cancel(&watch, options)
                             : begin(&watch, count) && follow(&watch);
    control_client_close(watch.client);
    config_release(&watch.config);
    return is_done ? EXIT_SUCCESS : EXIT_FAILURE;
}

static bool parse(const struct options *options, uint64_t *ret_count)
{
    if (options_get(options, "cancel") != NULL
            ? options->words_count == 2
            : options->words_count == 3 && config_parse_u64(options->words[2], ret_count))
        return true;
    fprintf(stderr,
            "sierradb: expected `cluster buckets COUNT` with a power of two, such as 16, or "
            "`cluster buckets --cancel`\n");
    return false;
}

static bool begin(struct watch *watch, uint64_t count)
{
    json_t *status = poll_status(watch);
    if (status == NULL)
        return false;
    const json_t *plan = json_object_get(status, "split");
    watch->from = (json_int_t)json_array_size(json_object_get(status, "buckets"));
    watch->to = (json_int_t)count;
    watch->number_before = number_of(plan, "number");
    if (strcmp(text_of(plan, "phase"), "open") == 0) /* the request succeeds only for that plan */
        watch->number_before--;
    warn_of_list(watch, status);
    json_decref(status);
    return ask_change(watch, NODE_BUCKETS, count);
}

/* A split needs a membership list, and the first one has lasting effects of its own. */
static void warn_of_list(const struct watch *watch, const json_t *status)
{
    const json_int_t replicas = number_of(status, "replication_factor");
    struct buf text = {0};
    if (number_of(status, "node_count") < LISTED_COPIES_MIN || watch->to <= watch->from ||
        read_is_listed(watch->config.dir))
        return;
    buf_printf(&text, "sierradb: warning: a split is this cluster's first membership change, which "
                      "--cancel doesn't undo. From its start, ");
    if (replicas < LISTED_COPIES_MIN)
        buf_printf(&text, "every bucket gets %u replicas instead of %lld, with their disk space; ",
                   LISTED_COPIES_MIN, replicas);
    buf_printf(&text, "leaders and replicas may move, and lost nodes are replaced after "
                      "cluster.replace_after_ms.");
    print_text(watch, &text, stderr);
}

static bool read_is_listed(const char *dir)
{
    struct meta *meta;
    struct buf ignored = {0};
    const bool is_read = meta_read(dir, &meta, &ignored) == ERR_OK;
    const bool is_listed = is_read && meta->roster.count > 0;
    if (is_read)
        meta_close(meta);
    buf_release(&ignored);
    return is_listed;
}

/* The answer comes when the change is committed, which may take longer than other requests. A
 * switch may close the connection first, so a request without any reply is sent once more. */
static bool ask_change(struct watch *watch, enum node_change change, uint64_t count)
{
    const struct msg request = {.tag = TAG_change_req,
                                .u.change_req = {.change = change, .node = count}};
    for (unsigned attempt = 1;; attempt++) {
        struct msg answer = request;
        struct span refusal;
        json_t *status = poll_status(watch);
        if (status == NULL)
            return false;
        json_decref(status);
        control_client_set_timeout(watch->client, CONTROL_SPLIT_MS_MAX + CONTROL_ANSWER_MS_MAX);
        const bool is_done = control_client_try(watch->client, &request, &answer, &refusal);
        control_client_set_timeout(watch->client, CONTROL_ANSWER_MS_MAX);
        if (is_done)
            return true;
        if (answer.tag == TAG_refusal || attempt == 2) {
            fprintf(stderr, "sierradb: %.*s\n", (int)refusal.len, (const char *)refusal.ptr);
            return false;
        }
    }
}

/* The cancel has succeeded even if the removal fails, and the operator is then told what to run. */
static bool cancel(struct watch *watch, const struct options *options)
{
    if (!ask_change(watch, NODE_CANCEL_BUCKETS, 0))
        return false;
    puts(watch->is_json
             ? "{\"phase\":\"cancelled\"}"
             : "cancelled: the store keeps its buckets, and the nodes delete the new ones");
    (void)fflush(stdout);
    json_t *status = poll_status(watch);
    const json_t *plan = json_object_get(status, "split");
    struct msg_archive_task removal = {.task = ARCHIVE_TASK_REMOVE, .ends_split = 1};
    if (status == NULL)
        fprintf(stderr, "If the store has an archive, remove the unfinished split that `sierradb "
                        "archive list` shows.\n");
    if (generation_parse(text_of(plan, "next_generation"), &removal.generation) &&
        !(await_uploads_end(watch, plan) && watch->config.archive.url[0] != '\0' &&
          tasks_run_command(options, NULL, removal) == EXIT_SUCCESS))
        print_removal(watch, plan, OUTCOME_CANCELLED, watch->is_json ? stderr : stdout);
    json_decref(status);
    return true;
}

/* An upload that ends after the removal would bring the generation back. A node has killed its
 * uploader by the time it reports that it has stored the cancel. */
static bool await_uploads_end(struct watch *watch, const json_t *cancelled)
{
    bool have_ended = false;
    for (unsigned poll = 0; !have_ended && poll < CANCEL_POLLS_MAX; poll++) {
        usleep(POLL_US);
        json_t *status = poll_status(watch);
        if (status == NULL)
            break;
        const json_t *plan = json_object_get(status, "split");
        have_ended = json_is_false(json_object_get(plan, "spreading")) &&
                     (number_of(plan, "number") > number_of(cancelled, "number") ||
                      strcmp(text_of(plan, "phase"), "cancelled") == 0);
        json_decref(status);
    }
    if (!have_ended)
        fprintf(stderr, "sierradb: some nodes haven't confirmed the cancel, and may still upload: "
                        "see `sierradb cluster status`\n");
    return have_ended;
}

static bool follow(struct watch *watch)
{
    enum outcome outcome = OUTCOME_OPEN;
    for (; outcome == OUTCOME_OPEN; watch->polls++) {
        usleep(POLL_US);
        json_t *status = poll_status(watch);
        if (status == NULL) {
            fprintf(stderr, "The work continues when the node runs: see `sierradb cluster status`, "
                            "or repeat this command.\n");
            return false;
        }
        outcome = show(watch, status);
        json_decref(status);
        (void)fflush(stdout);
    }
    return outcome == OUTCOME_SERVING;
}

/* NULL: the node has been silent for too long or has no cluster, and stderr has said so. */
static json_t *poll_status(struct watch *watch)
{
    for (const uint64_t until_ms = clock_monotonic_ms() + SILENT_MS_MAX;
         clock_monotonic_ms() < until_ms; usleep(POLL_US)) {
        struct span refusal;
        struct msg answer;
        if (control_client_try(watch->client, &(struct msg){.tag = TAG_cluster_req}, &answer,
                               &refusal))
            return cluster_json(&answer.u.cluster_reply);
        if (span_equal(refusal, span_str(CONTROL_WAITS_TO_JOIN))) {
            fprintf(stderr, "sierradb: " CONTROL_WAITS_TO_JOIN "\n");
            return NULL;
        }
        (void)control_client_redial(watch->client);
    }
    fprintf(stderr, "sierradb: the node doesn't answer: see `sierradb status`\n");
    return NULL;
}

static enum outcome show(struct watch *watch, const json_t *status)
{
    const json_t *buckets = json_object_get(status, "buckets");
    const json_t *plan = json_object_get(status, "split");
    const bool has_switched = (json_int_t)json_array_size(buckets) == watch->to;
    if (!has_switched && number_of(plan, "number") <= watch->number_before)
        return OUTCOME_OPEN;
    size_t leaderless = (size_t)watch->to;
    for (size_t i = 0; has_switched && i < json_array_size(buckets); i++)
        leaderless -= json_is_integer(json_object_get(json_array_get(buckets, i), "leader"));
    enum outcome outcome = leaderless == 0 ? OUTCOME_SERVING : OUTCOME_OPEN;
    if (!has_switched &&
        (strcmp(text_of(plan, "phase"), "cancelled") == 0 || number_of(plan, "to") != watch->to))
        outcome = OUTCOME_CANCELLED;
    if (watch->is_json) {
        print_json(watch, plan, outcome == OUTCOME_SERVING);
    } else if (outcome == OUTCOME_OPEN) {
        if (!watch->is_introduced && strcmp(text_of(plan, "phase"), "open") == 0)
            print_plan(watch, plan);
        watch->is_introduced = true;
        print_state(watch, plan, leaderless);
    }
    if (outcome != OUTCOME_OPEN)
        print_end(watch, outcome, plan);
    return outcome;
}

static void print_plan(const struct watch *watch, const json_t *plan)
{
    const json_t *nodes = json_object_get(plan, "nodes");
    json_int_t most_bytes = 0;
    char bytes[TABLE_CELL_LEN];
    struct buf text = {0};
    for (size_t i = 0; i < json_array_size(nodes); i++) {
        const json_int_t node_bytes = number_of(json_array_get(nodes, i), "bytes");
        most_bytes = node_bytes > most_bytes ? node_bytes : most_bytes;
    }
    table_bytes(bytes, most_bytes);
    buf_printf(&text, "Splitting %lld bucket%s into %lld. The new ones need ", watch->from,
               watch->from == 1 ? "" : "s", watch->to);
    if (json_array_size(nodes) == 1)
        buf_printf(&text, "about %s of disk space", bytes);
    else
        buf_printf(&text, "up to about %s of disk space on each of %zu nodes", bytes,
                   json_array_size(nodes));
    buf_printf(&text, ".");
    print_text(watch, &text, stdout);
    buf_printf(&text,
               "Ctrl-C stops only the waiting. To cancel: sierradb cluster buckets --cancel");
    print_text(watch, &text, stdout);
}

/* A terminal has one line that is rewritten. The cursor waits below it, as in
 * common/cli/progress.c.
 */
static void print_state(struct watch *watch, const json_t *plan, size_t leaderless)
{
    char line[LINE_LEN];
    const char *waits_for = text_of(plan, "waits_for");
    const bool is_open = strcmp(text_of(plan, "phase"), "open") == 0;
    if (is_open)
        (void)snprintf(line, sizeof line, "copied: %lld %%%s%s", number_of(plan, "percent"),
                       waits_for[0] != '\0' ? "; " : "", waits_for);
    else
        (void)snprintf(line, sizeof line, "switched: %zu of %lld buckets have no leader yet",
                       leaderless, watch->to);
    const bool is_first = watch->line[0] == '\0';
    if (strcmp(line, watch->line) == 0 ||
        (watch->columns == 0 && !is_first && watch->polls - watch->printed_poll < LINE_POLLS))
        return;
    if (watch->columns == 0)
        puts(line);
    else
        printf("%s%.*s\n", is_first ? "" : LINE_UP, (int)watch->columns - 1, line);
    memcpy(watch->line, line, sizeof line);
    watch->printed_poll = watch->polls;
}

/* Each change gets a line. The nodes never change, so the comparison leaves them out. */
static void print_json(struct watch *watch, const json_t *plan, bool is_serving)
{
    char line[LINE_LEN];
    (void)snprintf(line, sizeof line, "%d %s %lld %lld %s", is_serving, text_of(plan, "phase"),
                   number_of(plan, "percent"), number_of(plan, "failed_rounds"),
                   text_of(plan, "waits_for"));
    if (strcmp(line, watch->line) == 0)
        return;
    memcpy(watch->line, line, sizeof line);
    json_t *json = plan != NULL ? json_deep_copy(plan) : json_object();
    json_object_set_new(json, "serving", json_boolean(is_serving));
    json_line_print(json);
}

static void print_end(struct watch *watch, enum outcome outcome, const json_t *plan)
{
    struct buf text = {0};
    if (watch->columns > 0 && !watch->is_json && watch->line[0] != '\0')
        printf(LINE_UP);
    (void)fflush(stdout);
    if (outcome == OUTCOME_CANCELLED) {
        const char *reason = text_of(plan, "reason");
        const bool is_known = number_of(plan, "to") == watch->to && reason[0] != '\0';
        fprintf(stderr, "sierradb: the split into %lld buckets was cancelled%s%s\n", watch->to,
                is_known ? ": " : "", is_known ? reason : "");
    } else if (!watch->is_json) {
        buf_printf(&text,
                   "The store has %lld buckets. Settings with a lower bucket.count stay valid.",
                   watch->to);
        print_text(watch, &text, stdout);
    }
    /* If an operator has cancelled the plan, that `--cancel` removes the generation itself. A
     * repeat after the switch can't know whether the old one is still there. */
    if (!watch->is_json && watch->from != watch->to &&
        strcmp(text_of(plan, "reason"), SPLIT_REASON_OPERATOR) != 0)
        print_removal(watch, plan, outcome, stdout);
}

/* The plan names its generations only if the store has an archive. Either may have got no upload,
 * as when archive.url was set just before the switch. */
static void print_removal(const struct watch *watch, const json_t *plan, enum outcome outcome,
                          FILE *to)
{
    const bool is_cancelled = outcome == OUTCOME_CANCELLED;
    const char *generation = text_of(plan, is_cancelled ? "next_generation" : "generation");
    struct buf text = {0};
    if (generation[0] == '\0' ||
        (is_cancelled && watch->to != 0 && number_of(plan, "to") != watch->to))
        return;
    buf_printf(
        &text, "If the archive has %s, erasures wait until you run `sierradb archive remove %s`%s.",
        is_cancelled ? "some of the new buckets" : "the old buckets", generation,
        watch->config.archive.url[0] == '\0' ? " with the node's configuration (--config)" : "");
    print_text(watch, &text, to);
}

/* Releases the text. */
static void print_text(const struct watch *watch, struct buf *text, FILE *to)
{
    struct buf out = {0};
    text_wrap(&out, buf_span(text), 0, 0, watch->columns);
    (void)fwrite(out.ptr, 1, out.len, to);
    buf_release(&out);
    buf_release(text);
}

static json_int_t number_of(const json_t *object, const char *name)
{
    return json_integer_value(json_object_get(object, name));
}

static const char *text_of(const json_t *object, const char *name)
{
    const char *text = json_string_value(json_object_get(object, name));
    return text != NULL ? text : "";
}
