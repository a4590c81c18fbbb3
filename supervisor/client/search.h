/* The part that the commands of this directory share: a command that is sent page by page, the
 * options that narrow it, and a line on the terminal that shows its progress. */
#pragma once

#include "supervisor/operator/connection.h"

/* The most values that a row is asked for. */
#define SEARCH_VALUES_MAX 11u

struct search {
    struct connection connection;
    bool json, in_terminal, in_colours;
    struct buf words; /* the command's arguments after its cursor */
    unsigned word_count;
    uint64_t rows_max; /* the value of -n, or UINT64_MAX */
    uint64_t rows;     /* counted by who prints them */
    struct buf out;    /* goes to stdout behind each page */
    bool shows_progress, is_shown;
    uint64_t begun_ms;
};

/* Takes --event, --tag, --since, --until, -n and --json, and connects. Returns 0, or the exit
 * status after a message; search_close follows only after 0. */
int search_open(struct search *search, const struct options *options);
/* Checks a pattern, which may be NULL. Returns false, after a message to stderr, if it is a key. */
bool search_check_pattern(const char *pattern);
void search_close(struct search *search);
void search_add(struct search *search, const char *keyword, const char *value);
/* FIELDS with these names. */
void search_add_fields(struct search *search, const char *const fields[], unsigned count);

/* Gets the values of one row, without their names. */
typedef void search_taker(void *ctx, const struct span values[SEARCH_VALUES_MAX]);
/* Sends EFIND, ESTREAMS, ENAMES or SCAN until its end, or until there are rows_max rows. False: a
 * message went to stderr. */
bool search_run(struct search *search, const char *command, search_taker *take, void *ctx);
/* Sends commands, none if the span is empty, and waits for the next reply. False: there is none, or
 * an error, and a message went to stderr. */
bool search_ask(struct search *search, struct span commands, struct span *ret_reply);
/* Takes an item off a reply: the values of a map or an array, or the one text that it is. */
void search_take_row(struct span *reply, struct span values[SEARCH_VALUES_MAX]);
void search_flush(struct search *search);
/* "2026-12-24 18:30:05" in this machine's zone. */
void search_print_time(struct buf *out, uint64_t ms);
