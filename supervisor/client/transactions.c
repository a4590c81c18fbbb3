/* Runs `sierradb transactions`, a client of ETRANSACTIONS. It lists the locks (holds) of open
 * two-phase commits as a table or as lines of JSON, and names the buckets that didn't reply. With
 * `settle`, it passes on the operator's decision about one transaction, which the node checks. */
#include "supervisor/client/transactions.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "common/cli/table.h"
#include "common/cli/terminal.h"
#include "common/json_line.h"
#include "common/utf8.h"
#include "supervisor/client/search.h"
#include "supervisor/operator/reply_text.h"

enum { ID, AGE, BUCKET, DECIDING, KEYS, STREAMS, COLUMNS };

/* Views into the reply. */
struct transaction {
    struct span values[COLUMNS]; /* a list has its items, as on the wire */
};

static bool is_settle(const struct options *options);
static bool settle(struct search *search, const char *id, const char *outcome);
static bool list(struct search *search);
static void print_holds(struct search *search, struct span *reply, uint64_t count);
static bool ask(struct search *search, const struct span args[], size_t count,
                struct span *ret_reply);
static struct transaction take_transaction(struct span *reply);
static struct resp_item next_item(struct span *reply);
static void add_row(const struct transaction *transaction, struct table *table);
static void print_items(struct span items, struct buf *out);

int transactions_run(const struct options *options)
{
    if (options->words_count > 1 && !is_settle(options)) {
        fprintf(stderr, "sierradb: expected `sierradb transactions`, or `sierradb transactions "
                        "settle ID commit|abort`\n");
        return 2;
    }
    struct search search;
    const int status = search_open(&search, options);
    if (status != EXIT_SUCCESS)
        return status;
    const bool done = options->words_count > 1
                          ? settle(&search, options->words[2], options->words[3])
                          : list(&search);
    search_close(&search);
    return done ? EXIT_SUCCESS : EXIT_FAILURE;
}

static bool is_settle(const struct options *options)
{
    char *const *words = options->words;
    return options->words_count == 4 && strcmp(words[1], "settle") == 0 &&
           (strcmp(words[3], "commit") == 0 || strcmp(words[3], "abort") == 0);
}

static bool settle(struct search *search, const char *id, const char *outcome)
{
    const struct span args[] = {span_str("ETRANSACTIONS"), span_str("SETTLE"), span_str(id),
                                span_str(outcome)};
    struct span reply;
    if (!ask(search, args, sizeof args / sizeof *args, &reply))
        return false;
    const uint64_t holds = resp_text_number(next_item(&reply).text);
    const char *done = strcmp(outcome, "commit") == 0 ? "committed" : "aborted";
    if (search->json)
        json_line_append(&search->out, json_pack("{s:s,s:s,s:I}", "transaction_id", id, "outcome",
                                                 done, "holds", (json_int_t)holds));
    else
        buf_printf(&search->out, "%s is %s in %lu bucket%s\n", id, done, holds,
                   holds == 1 ? "" : "s");
    return true;
}

/* An empty list is a failure if a bucket is silent, because it would pass for "nothing is held". */
static bool list(struct search *search)
{
    const struct span args[] = {span_str("ETRANSACTIONS"), span_str("LIST")};
    struct span reply;
    if (!ask(search, args, sizeof args / sizeof *args, &reply))
        return false;
    uint64_t total = 0, silent = 0;
    for (uint64_t pairs = next_item(&reply).parts / 2; pairs > 0; pairs--) {
        const struct span name = next_item(&reply).text;
        const struct resp_item value = next_item(&reply);
        if (span_equal(name, span_str("total")))
            total = resp_text_number(value.text);
        else if (span_equal(name, span_str("transactions")))
            print_holds(search, &reply, value.parts);
        else if (span_equal(name, span_str("unreachable")))
            for (; silent < value.parts; silent++)
                fprintf(stderr, "sierradb: bucket %lu didn't reply, so its holds aren't listed\n",
                        resp_text_number(next_item(&reply).text));
    }
    search_flush(search);
    if (total > search->rows)
        fprintf(stderr, "These are the oldest of %lu holds.\n", total);
    else if (total == 0 && silent == 0 && !search->json)
        fprintf(stderr, "No transaction holds keys.\n");
    return total > 0 || silent == 0;
}

static void print_holds(struct search *search, struct span *reply, uint64_t count)
{
    static const char *const titles[COLUMNS] = {"TRANSACTION",     "AGE",  "BUCKET",
                                                "DECIDING BUCKET", "KEYS", "STREAMS"};
    struct table table;
    table_init(&table, titles, COLUMNS, 1U << ID | 1U << STREAMS);
    for (; search->rows < count; search->rows++) {
        const struct span rest = *reply;
        const struct transaction transaction = take_transaction(reply);
        if (search->json)
            reply_print_json(span_of(rest.ptr, rest.len - reply->len), &search->out);
        else
            add_row(&transaction, &table);
    }
    if (!search->json && count > 0)
        table_print(&table, terminal_columns(STDOUT_FILENO), &search->out);
    table_release(&table);
}

static bool ask(struct search *search, const struct span args[], size_t count,
                struct span *ret_reply)
{
    struct buf command = {0};
    resp_command(&command, args, count);
    const bool answered = search_ask(search, buf_span(&command), ret_reply);
    buf_release(&command);
    return answered;
}

static struct transaction take_transaction(struct span *reply)
{
    static const char *const names[COLUMNS] = {"transaction_id",  "age_ms", "bucket",
                                               "deciding_bucket", "keys",   "streams"};
    struct transaction transaction = {0};
    for (uint64_t pairs = next_item(reply).parts / 2; pairs > 0; pairs--) {
        const struct span name = next_item(reply).text;
        const struct resp_item head = next_item(reply);
        struct span items = *reply;
        for (uint64_t i = 0; i < head.parts; i++)
            next_item(reply);
        items.len -= reply->len;
        for (unsigned column = 0; column < COLUMNS; column++) {
            if (span_equal(name, span_str(names[column])))
                transaction.values[column] = head.type == '*' ? items : head.text;
        }
    }
    return transaction;
}

/* Takes the next item off a reply, or returns an empty one at its end. */
static struct resp_item next_item(struct span *reply)
{
    struct resp_item item;
    return resp_item_next(reply, &item) == ERR_OK ? item : (struct resp_item){0};
}

static void add_row(const struct transaction *transaction, struct table *table)
{
    table_duration(table_row(table)[AGE], (long long)resp_text_number(transaction->values[AGE]));
    for (unsigned column = 0; column < COLUMNS; column++) {
        struct buf text = {0};
        if (column == STREAMS)
            print_items(transaction->values[column], &text);
        else if (column != AGE)
            utf8_put_visible(&text, transaction->values[column]);
        if (text.len > 0) {
            buf_append(&text, "", 1);
            table_put(table, column, (const char *)text.ptr);
        }
        buf_release(&text);
    }
}

static void print_items(struct span items, struct buf *out)
{
    struct resp_item item;
    for (const char *gap = ""; resp_item_next(&items, &item) == ERR_OK; gap = " ") {
        buf_printf(out, "%s", gap);
        utf8_put_visible(out, item.text);
    }
}
