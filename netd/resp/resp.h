/* RESP2 and RESP3: a request reader and a reply writer. Pure: bytes in, values out; no I/O.
 *
 * Reader: resumable at every byte, no recursion, no allocation in proportion to an announced
 * length, and the work for a request is linear in its bytes however they are cut. Requests are
 * arrays of bulk strings (simple strings, numbers, verbatim strings, booleans, nulls, doubles and
 * big numbers as arguments too), or inline lines. */
#pragma once

#include "common/buf.h"
#include "common/err.h"

enum resp_arg_type {
    RESP_STRING, /* bulk, simple, verbatim (txt), big number, inline word */
    RESP_NUMBER, /* :n ; value is its decimal text */
    RESP_NULL,
    RESP_BOOLEAN, /* value is "t" or "f" */
    RESP_DOUBLE,  /* value is its text */
    RESP_OTHER,   /* an aggregate inside a request: value empty, `kind` names it */
};

struct resp_arg {
    struct span value; /* view into the input buffer */
    enum resp_arg_type type;
    const char *kind; /* "string", "number", "null", "boolean", "double", "array", "map", ... for
                         error texts */
};

/* What a copy of arguments takes: they themselves, and their bytes behind them. */
static inline size_t resp_args_size(const struct resp_arg *args, uint32_t count)
{
    size_t size = count * sizeof *args;
    for (uint32_t i = 0; i < count; i++)
        size += args[i].value.len;
    return size;
}

static inline void resp_args_copy(struct resp_arg *copy, const struct resp_arg *args,
                                  uint32_t count)
{
    uint8_t *to = (uint8_t *)(copy + count);
    for (uint32_t i = 0; i < count; i++) {
        size_t len = args[i].value.len;
        copy[i] = args[i];
        copy[i].value.ptr = to;
        if (len > 0)
            memcpy(to, args[i].value.ptr, len);
        to += len;
    }
}

struct resp_limits {
    uint64_t bulk_bytes_max; /* one argument */
    uint32_t arguments_max;
    uint32_t inline_bytes_max;
    uint64_t request_bytes_max; /* all of a request */
    /* Where this isn't 0, a request that is too large is refused with -MAXSIZE and skipped, as long
     * as no string in it is longer than this; else it ends the connection. */
    uint64_t skip_bytes_max;
    /* Refusals name the configuration keys that these two limits follow from; NULL: none. */
    const char *bulk_key, *request_key;
};

struct resp_reader;

struct resp_reader *resp_reader_new(const struct resp_limits *limits);
void resp_reader_free(struct resp_reader *reader);
void resp_reader_set_limits(struct resp_reader *reader, const struct resp_limits *limits);

/* Where to read bytes into: at least `want` bytes of room; then tell how many came. Invalidates
 * earlier args. */
uint8_t *resp_reader_room(struct resp_reader *reader, size_t want, size_t *ret_len);
void resp_reader_fed(struct resp_reader *reader, size_t len);

/* The next whole request: ERR_OK and its arguments (valid until the next call of any resp_reader_
 * function); *ret_count 0 for an empty line (ignore it). ERR_AGAIN: more bytes are needed.
 * ERR_PROTOCOL: the stream can't be trusted any more; *ret_error is the whole error line without
 * the '-' ("ERR Protocol error: invalid bulk length"); reply it and close. ERR_INVALID: this
 * request is refused with *ret_error but was skipped whole; the connection lives on (an aggregate
 * where a command was expected, or a request that is too large). */
enum err resp_reader_next(struct resp_reader *reader, const struct resp_arg **ret_args,
                          uint32_t *ret_count, const char **ret_error);
/* Bytes that are buffered and not yet consumed. */
size_t resp_reader_buffered(const struct resp_reader *reader);
/* Memory that requests hold: bytes, and what their arguments cost where they are many. */
size_t resp_reader_held(const struct resp_reader *reader);
/* The rest of the request that is being read is skipped, and then it is refused with this error
 * ("CODE text"): its memory goes back now. False: there is no such request. */
bool resp_reader_give_up(struct resp_reader *reader, const char *error);
/* After ERR_INVALID: the request was skipped, and had begun with this word, in any case. */
bool resp_reader_has_skipped(const struct resp_reader *reader, const char *command);
/* Gives back the memory that what is buffered can do without: for a connection that has gone quiet.
 * Invalidates args. */
void resp_reader_trim(struct resp_reader *reader);

/* --- writer; proto is 2 or 3 --- */
/* Decimal digits of value at `to`; returns how many. */
#define REPLY_NUMBER_LEN_MAX 20u
size_t reply_number(uint8_t *to, uint64_t value);

/* How many it writes. 1233 / 4096 is about the logarithm of 2, so the bits tell the digits but for
 * one. */
static inline size_t reply_number_len(uint64_t value)
{
    static const uint64_t powers[] = {0,    1e1,  1e2,  1e3,  1e4,  1e5,  1e6,  1e7,  1e8,  1e9,
                                      1e10, 1e11, 1e12, 1e13, 1e14, 1e15, 1e16, 1e17, 1e18, 1e19};
    const size_t least = (size_t)(64 - __builtin_clzll(value | 1)) * 1233 / 4096;
    return least + (value >= powers[least]);
}

void resp_simple(struct buf *out, struct span text); /* CR and LF become spaces */
void resp_simple_str(struct buf *out, const char *text);
void resp_error(struct buf *out, const char *code,
                struct span text); /* "-CODE text"; CR and LF become spaces */
void resp_bulk(struct buf *out, struct span bytes);
void resp_bulk_str(struct buf *out, const char *text);
/* Names and ids in the answers of the event store's own commands: simple strings in RESP3, bulk
 * strings in RESP2. */
void resp_text(struct buf *out, int proto, struct span text);
void resp_number(struct buf *out, int64_t value);
/* A key of a map, and its value. */
void resp_named_number(struct buf *out, const char *name, uint64_t value);
void resp_null(struct buf *out, int proto);
/* Where the reply would have been an array. */
void resp_null_array(struct buf *out, int proto);
void resp_boolean(struct buf *out, int proto, bool value);
void resp_double(struct buf *out, int proto, double value);
void resp_array(struct buf *out, uint64_t count);
void resp_map(struct buf *out, int proto, uint64_t pairs);
void resp_push(struct buf *out, int proto, uint64_t count);
