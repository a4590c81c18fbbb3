/* A line of `sierradb dump`. The walk over a file gives it named values, and a printer writes it as
 * text (dump.c) or as JSON (dump_json.c).
 *
 * JSON has the values in the order in which they were put. Text follows the line's layout:
 *   {key}        the value
 *   [key:...]    left out if that value is missing, 0 or empty; these don't nest
 *   {*}          ", key value" for each value that the layout doesn't name, unless it is 0 or empty
 * So with {*}, one call of dump_put adds a field to both forms. */
#pragma once

#include "common/buf.h"
#include "common/err.h"
#include "common/uuid.h"

enum dump_type {
    DUMP_NUMBER,
    DUMP_HASH,     /* 16 hexadecimal digits */
    DUMP_POSITION, /* JSON leaves out 0 */
    DUMP_TIME,     /* Unix milliseconds; a date in text */
    DUMP_VOTE,     /* node + 1, or 0; in JSON the node, or null */
    DUMP_FLAG,
    DUMP_UUID,
    DUMP_WORD,  /* the program's own text */
    DUMP_BYTES, /* a user's bytes, which are escaped */
    DUMP_TAGS,  /* an event's tags, also escaped; in JSON a list, left out if it is empty */
    DUMP_LIST,  /* an empty list, which dump_add_item fills */
};

struct dump_value {
    enum dump_type type;
    uint64_t number;
    struct span bytes;
};

enum dump_form { DUMP_TEXT, DUMP_JSON };

struct dump_line;

struct dump_printer {
    enum dump_form form;
    void (*put)(struct dump_line *line, const char *key, struct dump_value value);
    /* Prints the line, or adds it to the list that `parent` got last; then releases it. */
    void (*end)(struct dump_line *line, const char *layout, struct dump_line *parent);
    /* Each printer formats group changes, `groups` files and index files itself. `changes` returns
     * false at a change that can't be parsed. */
    bool (*changes)(struct span changes);
    int (*groups_file)(struct span bytes); /* returns the exit status */
    enum err (*index_file)(struct span bytes);
};

struct dump {
    const struct dump_printer *printer;
    bool payload; /* print payloads and metadata, too */
    struct buf scratch;
};

struct dump_line {
    const struct dump_printer *printer;
    struct json_t *object, *list; /* the JSON printer's state */
    struct buf fields, texts;     /* the text printer's state */
};

static inline struct dump_value dump_as(enum dump_type type, uint64_t number)
{
    return (struct dump_value){.type = type, .number = number};
}

static inline struct dump_value dump_number(uint64_t number)
{
    return dump_as(DUMP_NUMBER, number);
}

static inline struct dump_value dump_uuid(const struct uuid *uuid)
{
    return (struct dump_value){.type = DUMP_UUID, .bytes = span_of(uuid, sizeof *uuid)};
}

static inline struct dump_value dump_word(const char *word)
{
    return (struct dump_value){.type = DUMP_WORD, .bytes = span_str(word)};
}

static inline struct dump_value dump_bytes(struct span bytes)
{
    return (struct dump_value){.type = DUMP_BYTES, .bytes = bytes};
}

/* The key must outlive the line; the value is copied. */
static inline void dump_put(struct dump_line *line, const char *key, struct dump_value value)
{
    line->printer->put(line, key, value);
}

/* Puts a value that only this form of output shows. */
static inline void dump_put_in(enum dump_form form, struct dump_line *line, const char *key,
                               struct dump_value value)
{
    if (line->printer->form == form)
        dump_put(line, key, value);
}

/* Begins a line, which dump_end must finish. `type` appears only in JSON. */
static inline struct dump_line dump_begin(const struct dump *dump, const char *type)
{
    struct dump_line line = {.printer = dump->printer};
    dump_put_in(DUMP_JSON, &line, "type", dump_word(type));
    return line;
}

static inline void dump_end(struct dump_line *line, const char *layout)
{
    line->printer->end(line, layout, NULL);
}

/* Begins an item of a list, which dump_add_item must finish. */
static inline struct dump_line dump_begin_item(const struct dump_line *line)
{
    return (struct dump_line){.printer = line->printer};
}

/* Adds the item to the line's last value, which must be a DUMP_LIST, and releases the item. */
static inline void dump_add_item(struct dump_line *line, struct dump_line *item, const char *layout)
{
    line->printer->end(item, layout, line);
}

static inline void dump_problem(const struct dump *dump, const char *type, const char *what,
                                const char *layout)
{
    struct dump_line line = dump_begin(dump, type);
    dump_put(&line, "what", dump_word(what));
    dump_end(&line, layout);
}
