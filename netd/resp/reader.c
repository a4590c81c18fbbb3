/* RESP requests: a state machine over an input buffer of its own.
 *
 *   START ──'*'──> ELEMENTS <──> BODY (a bulk's bytes are awaited)
 *     │                │
 *     └─inline line──> DONE ──next call──> START
 *
 * What is nested is counted on a small stack of levels, level 1 being the request's own array; only
 * its direct elements become arguments. A frame that is no request is walked the same way and then
 * refused.
 *
 * Linear work: all positions are kept between calls, relative to the request's first byte; a
 * header of at most 23 bytes is the longest thing ever looked at twice. */
#include "netd/resp/resp.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <strings.h>

#include "common/assert.h"
#include "common/limits.h"
#include "netd/resp/inline.h"
#include "netd/resp/input.h"
#include "netd/resp/types.h"

/* Kept when a large request is through. */
#define ARGUMENTS_KEEP  1024u
#define ARGUMENTS_FIRST 16u
/* What an argument costs beside its bytes. */
#define ARGUMENT_OVERHEAD   (sizeof(struct resp_arg) + sizeof(size_t))
#define VERBATIM_PREFIX_LEN 4u /* "txt:" */

enum state { START, ELEMENTS, BODY, DONE, FAILED };

struct resp_reader {
    struct resp_limits limits;
    struct input in; /* begins with the current request; the positions are relative to that */
    size_t at;       /* parsed up to here */
    size_t scanned;  /* no line end before here */
    enum state state;
    bool request; /* within a request's array: level 1 holds arguments */
    bool refused; /* within a frame that is no request */
    /* Within a request that is too large: what comes is dropped, and at its end it is refused. */
    bool skipping;
    unsigned depth;
    uint64_t left[RESP_NESTING_MAX]; /* elements still to come at each level */
    char body_type;
    uint64_t body_len;
    struct resp_arg *args;
    size_t *offsets; /* of each argument's value */
    uint32_t args_count, args_cap;
    char error[160];
    char skipped[16]; /* the beginning of that request's first argument */
};

static void shrink_args(struct resp_reader *reader, uint32_t keep);
static void begin_request(struct resp_reader *reader);
static enum err advance(struct resp_reader *reader);
static enum err read_start(struct resp_reader *reader);
static enum err read_inline(struct resp_reader *reader);
static void take_bulks(struct resp_reader *reader);
static enum err read_element(struct resp_reader *reader);
static enum err read_bulk_header(struct resp_reader *reader, char type);
static enum err read_aggregate(struct resp_reader *reader, char type);
static enum err read_scalar(struct resp_reader *reader, char type);
static enum err read_body(struct resp_reader *reader);
static void settle(struct resp_reader *reader);
static enum err read_count(struct resp_reader *reader, uint64_t *ret_count, bool *ret_null,
                           size_t *ret_after);
static enum err read_line(struct resp_reader *reader, const char *what, size_t *ret_len);
static enum err check_size(struct resp_reader *reader, size_t after, uint64_t body_len);
static void drop(struct resp_reader *reader, size_t more);
static void take_element(struct resp_reader *reader, char type, size_t offset, size_t len);
static void add_arg(struct resp_reader *reader, enum resp_arg_type type, const char *kind,
                    size_t offset, size_t len);
static enum err too_large(struct resp_reader *reader, const char *what, uint64_t limit,
                          const char *key);
static void begin_skipping(struct resp_reader *reader);
static enum err fail(struct resp_reader *reader, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

static inline uint8_t *base_of(const struct resp_reader *reader)
{
    return input_at(&reader->in);
}

static inline size_t available(const struct resp_reader *reader)
{
    return input_left(&reader->in);
}

struct resp_reader *resp_reader_new(const struct resp_limits *limits)
{
    struct resp_reader *reader = calloc(1, sizeof *reader);
    ASSERT(reader != NULL);
    reader->limits = *limits;
    return reader;
}

void resp_reader_free(struct resp_reader *reader)
{
    if (reader == NULL)
        return;
    buf_release(&reader->in.bytes);
    free(reader->args);
    free(reader->offsets);
    free(reader);
}

void resp_reader_set_limits(struct resp_reader *reader, const struct resp_limits *limits)
{
    reader->limits = *limits;
}

uint8_t *resp_reader_room(struct resp_reader *reader, size_t want, size_t *ret_len)
{
    if (reader->state == DONE)
        begin_request(reader);
    return input_room(&reader->in, want, ret_len);
}

void resp_reader_fed(struct resp_reader *reader, size_t len)
{
    ASSERT(len <= reader->in.bytes.cap - reader->in.bytes.len);
    reader->in.bytes.len += len;
}

enum err resp_reader_next(struct resp_reader *reader, const struct resp_arg **ret_args,
                          uint32_t *ret_count, const char **ret_error)
{
    if (reader->state == DONE)
        begin_request(reader);
    enum err err = reader->state == FAILED ? ERR_PROTOCOL : advance(reader);
    if (err == ERR_OK) {
        for (uint32_t i = 0; i < reader->args_count; i++)
            reader->args[i].value.ptr = base_of(reader) + reader->offsets[i];
        *ret_args = reader->args;
        *ret_count = reader->args_count;
    } else if (err == ERR_INVALID) {
        *ret_error =
            reader->skipping ? reader->error : "ERR expected a command as an array of bulk strings";
    } else if (err == ERR_PROTOCOL) {
        reader->state = FAILED;
        *ret_error = reader->error;
    }
    return err;
}

size_t resp_reader_buffered(const struct resp_reader *reader)
{
    return available(reader) - (reader->state == DONE ? reader->at : 0);
}

size_t resp_reader_held(const struct resp_reader *reader)
{
    uint32_t args = reader->args_cap > ARGUMENTS_KEEP ? reader->args_cap : 0;
    return available(reader) + args * ARGUMENT_OVERHEAD;
}

bool resp_reader_give_up(struct resp_reader *reader, const char *error)
{
    if (reader->skipping || (reader->state != ELEMENTS && reader->state != BODY))
        return false;
    snprintf(reader->error, sizeof reader->error, "%s", error);
    begin_skipping(reader);
    reader->scanned = reader->args_count = 0;
    shrink_args(reader, 0);
    size_t here =
        reader->state == BODY ? min_u64(available(reader) - reader->at, reader->body_len) : 0;
    drop(reader, here);
    reader->body_len -= here;
    input_shrink(&reader->in, 0);
    return true;
}

bool resp_reader_has_skipped(const struct resp_reader *reader, const char *command)
{
    return reader->skipping && strcasecmp(reader->skipped, command) == 0;
}

void resp_reader_trim(struct resp_reader *reader)
{
    if (reader->state == DONE)
        begin_request(reader);
    if (available(reader) > 0) {
        input_shrink(&reader->in, 0);
        return;
    }
    buf_release(&reader->in.bytes);
    reader->in.start = 0;
    shrink_args(reader, 0);
}

/* For the next request: what arguments a large one had is given back. */
static void shrink_args(struct resp_reader *reader, uint32_t keep)
{
    if (reader->args_cap <= keep)
        return;
    free(reader->args);
    free(reader->offsets);
    reader->args = NULL;
    reader->offsets = NULL;
    reader->args_cap = 0;
}

/* --- The state machine ------------------------------------------------------------------------ */

static void begin_request(struct resp_reader *reader)
{
    ASSERT(reader->at <= available(reader));
    reader->in.start += reader->at;
    reader->at = reader->scanned = 0;
    reader->state = START;
    reader->request = reader->refused = reader->skipping = false;
    reader->depth = 0;
    reader->args_count = 0;
    shrink_args(reader, ARGUMENTS_KEEP);
    /* Room for what is read next stays: else each batch of a pipeline would need a new buffer. */
    input_shrink(&reader->in, INPUT_KEEP_BYTES);
}

static enum err advance(struct resp_reader *reader)
{
    for (;;) {
        enum err err = ERR_OK;
        switch (reader->state) {
        case START:
            err = read_start(reader);
            break;
        case ELEMENTS:
            if (reader->request && reader->depth == 1 && !reader->skipping)
                take_bulks(reader);
            if (reader->state == ELEMENTS)
                err = read_element(reader);
            break;
        case BODY:
            err = read_body(reader);
            break;
        case DONE:
            return reader->refused || reader->skipping ? ERR_INVALID : ERR_OK;
        case FAILED:
            return ERR_PROTOCOL;
        }
        if (err != ERR_OK)
            return err;
    }
}

static enum err read_start(struct resp_reader *reader)
{
    if (reader->at == available(reader))
        return ERR_AGAIN;
    char type = (char)base_of(reader)[reader->at];
    if (type == '\0' || strchr("*+-:$_#,(>~%=!|", type) == NULL)
        return read_inline(reader);
    if (type != '*') {
        reader->refused = type != '|'; /* an attribute may stand before a request */
        return read_element(reader);
    }
    uint64_t count;
    bool null;
    size_t after;
    enum err err = read_count(reader, &count, &null, &after);
    if (err != ERR_OK)
        return err;
    reader->at = after;
    reader->request = true;
    reader->depth = 1;
    reader->left[0] = count;
    settle(reader);
    return ERR_OK;
}

/* One level's elements are through: back to the level above, or the whole is done. */
static void settle(struct resp_reader *reader)
{
    reader->scanned = 0;
    if (reader->skipping)
        drop(reader, 0);
    while (reader->depth > 0 && reader->left[reader->depth - 1] == 0)
        reader->depth--;
    if (reader->depth > 0)
        reader->state = ELEMENTS;
    else
        reader->state = reader->request || reader->refused || reader->skipping ? DONE : START;
}

/* The fast path: bulk strings that are wholly here. Stops before anything else, which read_element
 * then takes, or finds fault with. */
static void take_bulks(struct resp_reader *reader)
{
    const uint8_t *base = base_of(reader);
    const uint8_t *end = base + available(reader);
    while (reader->left[0] > 0) {
        const uint8_t *at = base + reader->at;
        if (end - at < 4 || *at != '$')
            return;
        uint64_t len = 0;
        const uint8_t *digit = at + 1;
        for (; digit < end && *digit >= '0' && *digit <= '9'; digit++)
            len = len * 10 + (*digit - '0');
        unsigned digits = (unsigned)(digit - at) - 1;
        if (digits == 0 || digits > 9 || end - digit < 2 || digit[0] != '\r' || digit[1] != '\n')
            return;
        const uint8_t *body = digit + 2;
        if (len > reader->limits.bulk_bytes_max || (uint64_t)(end - body) < len + 2)
            return;
        if (body[len] != '\r' || body[len + 1] != '\n')
            return;
        size_t after = (size_t)(body - base) + len + 2;
        if (after + (reader->args_count + 1) * ARGUMENT_OVERHEAD > reader->limits.request_bytes_max)
            return;
        add_arg(reader, RESP_STRING, "string", (size_t)(body - base), len);
        reader->at = after;
        reader->left[0]--;
    }
    settle(reader);
}

/* Takes an element of any type, or its header where more follows. */
static enum err read_element(struct resp_reader *reader)
{
    if (reader->at == available(reader))
        return ERR_AGAIN;
    uint8_t type = base_of(reader)[reader->at];
    switch (type) {
    case '$':
    case '=':
    case '!':
        return read_bulk_header(reader, (char)type);
    case '*':
    case '~':
    case '>':
    case '%':
    case '|':
        return read_aggregate(reader, (char)type);
    case '+':
    case '-':
    case ':':
    case '(':
    case ',':
    case '#':
    case '_':
        return read_scalar(reader, (char)type);
    default:
        return fail(reader,
                    type > ' ' && type <= '~' ? "expected '$', got '%c'"
                                              : "expected '$', got '\\x%02x'",
                    type);
    }
}

/* $ bulk, = verbatim, ! error: a length, then that many bytes. */
static enum err read_bulk_header(struct resp_reader *reader, char type)
{
    uint64_t len;
    bool null;
    size_t after;
    enum err err = read_count(reader, &len, &null, &after);
    if (err != ERR_OK)
        return err;
    if (len > reader->limits.bulk_bytes_max && !reader->skipping) {
        char what[48];
        snprintf(what, sizeof what, "argument of %" PRIu64 " bytes", len);
        err = too_large(reader, what, reader->limits.bulk_bytes_max, reader->limits.bulk_key);
    }
    if (err != ERR_OK || (err = check_size(reader, after, null ? 0 : len + 2)) != ERR_OK)
        return err;
    reader->at = after;
    if (null) {
        take_element(reader, '_', after, 0);
        settle(reader);
        return ERR_OK;
    }
    reader->body_type = type;
    reader->body_len = len;
    reader->state = BODY;
    return ERR_OK;
}

static enum err read_body(struct resp_reader *reader)
{
    if (reader->skipping) {
        size_t here = min_u64(available(reader) - reader->at, reader->body_len);
        drop(reader, here);
        reader->body_len -= here;
    }
    size_t len = (size_t)reader->body_len;
    if (available(reader) - reader->at < len + 2)
        return ERR_AGAIN;
    const uint8_t *body = base_of(reader) + reader->at;
    if (body[len] != '\r' || body[len + 1] != '\n')
        return fail(reader, "expected CRLF after a bulk of %zu bytes", len);
    size_t prefix = 0;
    if (reader->body_type == '=' && !reader->skipping) {
        if (len < VERBATIM_PREFIX_LEN || body[VERBATIM_PREFIX_LEN - 1] != ':')
            return fail(reader, "invalid verbatim string: expected a format like 'txt:' first");
        prefix = VERBATIM_PREFIX_LEN;
    }
    take_element(reader, reader->body_type, reader->at + prefix, len - prefix);
    reader->at += len + 2;
    settle(reader);
    return ERR_OK;
}

/* * array, ~ set, > push, % map, | attribute: a count of elements, or of pairs. */
static enum err read_aggregate(struct resp_reader *reader, char type)
{
    uint64_t count;
    bool null;
    size_t after;
    enum err err = read_count(reader, &count, &null, &after);
    if (err != ERR_OK)
        return err;
    if (reader->depth == RESP_NESTING_MAX)
        return fail(reader, "nesting deeper than %u", RESP_NESTING_MAX);
    if ((err = check_size(reader, after, 0)) != ERR_OK)
        return err;
    reader->at = after;
    if (null)
        take_element(reader, '_', after, 0);
    else if (type != '|') /* an attribute describes the element behind it, and is none itself */
        take_element(reader, type, after, 0);
    reader->left[reader->depth++] = type == '%' || type == '|' ? 2 * count : count;
    settle(reader);
    return ERR_OK;
}

/* The types of one line. */
static enum err read_scalar(struct resp_reader *reader, char type)
{
    size_t len = 0;
    enum err err = read_line(reader, "simple value", &len);
    if (err != ERR_OK)
        return err;
    struct span text = span_of(base_of(reader) + reader->at + 1, len - 1);
    if (text.len == 0 || text.ptr[text.len - 1] != '\r')
        return fail(reader, "expected CRLF at the end of a line");
    text.len--;
    if (!resp_scalar_is_valid(type, text))
        return fail(reader, "invalid value of type '%c'", type);
    if ((err = check_size(reader, reader->at + len + 1, 0)) != ERR_OK)
        return err;
    size_t plus = type == ':' && text.ptr[0] == '+'; /* a decimal text has none */
    take_element(reader, type, reader->at + 1 + plus, text.len - plus);
    reader->at += len + 1;
    settle(reader);
    return ERR_OK;
}

/* --- Inline commands -------------------------------------------------------------------------- */

static enum err read_inline(struct resp_reader *reader)
{
    size_t len = 0;
    enum err err = read_line(reader, "inline request", &len);
    if (err != ERR_OK)
        return err;
    uint8_t *line = base_of(reader) + reader->at;
    size_t at = 0;
    struct span word;
    while ((err = resp_inline_next(line, len, &at, &word)) == ERR_OK)
        add_arg(reader, RESP_STRING, "string", (size_t)(word.ptr - base_of(reader)), word.len);
    if (err != ERR_NOTFOUND)
        return fail(reader, "unbalanced quotes in request");
    reader->at += len + 1;
    reader->state = DONE;
    return ERR_OK;
}

/* --- Tokens ----------------------------------------------------------------------------------- */

/* The number behind the type byte at `at`, with its CRLF: a bulk's length or an aggregate's count,
 * within its limit. *ret_after is the position behind. -1 is a null, of a bulk or an array. */
static enum err read_count(struct resp_reader *reader, uint64_t *ret_count, bool *ret_null,
                           size_t *ret_after)
{
    const uint8_t *end = base_of(reader) + available(reader);
    const uint8_t *at = base_of(reader) + reader->at;
    const bool bulk = *at == '$' || *at == '=' || *at == '!';
    const char *const what = bulk ? "bulk" : "multibulk";
    bool null = end - at > 1 && at[1] == '-' && (*at == '$' || *at == '*');
    const uint8_t *first = at + 1 + null;
    uint64_t count = 0;
    if (first < end && *first == '?')
        return fail(reader, "streamed strings and aggregates are not supported");
    for (at = first; at < end && *at >= '0' && *at <= '9'; at++) {
        if ((unsigned)(at - first) == RESP_NUMBER_DIGITS_MAX)
            return fail(reader, "invalid %s length", what);
        count = count * 10 + (*at - '0');
        if (null && count != 1)
            return fail(reader, "invalid %s length", what);
    }
    if (at < end && (at == first || *at != '\r'))
        return fail(reader, "invalid %s length", what);
    if (end - at < 2)
        return ERR_AGAIN;
    if (at[1] != '\n')
        return fail(reader, "invalid %s length", what);
    if (bulk && count > max_u64(reader->limits.bulk_bytes_max, reader->limits.skip_bytes_max))
        return fail(reader, "argument of %" PRIu64 " bytes exceeds the limit of %" PRIu64 " bytes",
                    count, reader->limits.bulk_bytes_max);
    if (!bulk && count > reader->limits.arguments_max)
        return fail(reader, "invalid multibulk length: %" PRIu64 " exceeds the limit of %u", count,
                    reader->limits.arguments_max);
    *ret_count = null ? 0 : count;
    *ret_null = null;
    *ret_after = (size_t)(at + 2 - base_of(reader));
    return ERR_OK;
}

/* Looks for the end of the line that starts at `at`: its length without the LF. */
static enum err read_line(struct resp_reader *reader, const char *what, size_t *ret_len)
{
    const uint8_t *line = base_of(reader) + reader->at;
    size_t len = available(reader) - reader->at;
    size_t from = reader->scanned > reader->at ? reader->scanned - reader->at : 0;
    const uint8_t *lf = len > from ? memchr(line + from, '\n', len - from) : NULL;
    if (lf != NULL)
        len = (size_t)(lf - line);
    if (len > reader->limits.inline_bytes_max)
        return fail(reader, "too big %s: the limit is %u bytes", what,
                    reader->limits.inline_bytes_max);
    if (lf == NULL) {
        reader->scanned = reader->at + len;
        return ERR_AGAIN;
    }
    *ret_len = len;
    return ERR_OK;
}

/* --- Arguments -------------------------------------------------------------------------------- */

/* Refuses a request above its limit; the element read now ends body_len bytes behind `after`. */
static enum err check_size(struct resp_reader *reader, size_t after, uint64_t body_len)
{
    uint64_t limit = reader->limits.request_bytes_max;
    uint64_t size = after + body_len + (reader->args_count + 1) * ARGUMENT_OVERHEAD;
    bool passes = size <= limit || reader->skipping;
    return passes ? ERR_OK : too_large(reader, "request", limit, reader->limits.request_key);
}

/* Forgets what was read of the request, and `more` bytes behind that. */
static void drop(struct resp_reader *reader, size_t more)
{
    reader->in.start += reader->at + more;
    reader->at = 0;
}

/* An element of the current level was read: on the request's own level it is an argument. */
static void take_element(struct resp_reader *reader, char type, size_t offset, size_t len)
{
    if (reader->depth == 0)
        return;
    ASSERT(reader->left[reader->depth - 1] > 0);
    reader->left[reader->depth - 1]--;
    if (!reader->request || reader->skipping || reader->depth > 1)
        return;
    const char *kind;
    enum resp_arg_type arg = resp_type_of(type, &kind);
    bool empty = arg == RESP_NULL || arg == RESP_OTHER;
    add_arg(reader, arg, kind, offset, empty ? 0 : len);
}

/* The arrays grow as arguments arrive, whatever number was announced. */
static void add_arg(struct resp_reader *reader, enum resp_arg_type type, const char *kind,
                    size_t offset, size_t len)
{
    if (reader->args_count == reader->args_cap) {
        uint32_t cap = reader->args_cap == 0 ? ARGUMENTS_FIRST : 2 * reader->args_cap;
        struct resp_arg *args = realloc(reader->args, cap * sizeof *args);
        ASSERT(args != NULL);
        reader->args = args;
        size_t *offsets = realloc(reader->offsets, cap * sizeof *offsets);
        ASSERT(offsets != NULL);
        reader->offsets = offsets;
        reader->args_cap = cap;
    }
    reader->args[reader->args_count] =
        (struct resp_arg){.value = {NULL, len}, .type = type, .kind = kind};
    reader->offsets[reader->args_count++] = offset;
}

/* ERR_OK: the rest of the request is skipped. */
static enum err too_large(struct resp_reader *reader, const char *what, uint64_t limit,
                          const char *key)
{
    if (reader->limits.skip_bytes_max == 0)
        return fail(reader, "%s exceeds the limit of %" PRIu64 " bytes", what, limit);
    snprintf(reader->error, sizeof reader->error,
             "MAXSIZE %s exceeds the limit of %" PRIu64 " bytes%s%s", what, limit,
             key != NULL ? ", which follows from " : "", key != NULL ? key : "");
    begin_skipping(reader);
    return ERR_OK;
}

static void begin_skipping(struct resp_reader *reader)
{
    reader->skipping = true;
    memset(reader->skipped, 0, sizeof reader->skipped);
    if (reader->args_count > 0)
        memcpy(reader->skipped, base_of(reader) + reader->offsets[0],
               min_u64(reader->args[0].value.len, sizeof reader->skipped - 1));
}

static enum err fail(struct resp_reader *reader, const char *format, ...)
{
    ASSERT(format != NULL);
    static const char prefix[] = "ERR Protocol error: ";
    memcpy(reader->error, prefix, sizeof prefix);
    va_list args;
    va_start(args, format);
    vsnprintf(reader->error + sizeof prefix - 1, sizeof reader->error - sizeof prefix + 1, format,
              args);
    va_end(args);
    return ERR_PROTOCOL;
}
