/* Parses the trims of XTRIM and XADD, lists of ids, EERASE's versions, and XCFGSET's retention.
 *
 * An event's id is VERSION-1, whereas Redis's ids are times. A MINID that looks like a time, from
 * DELETION_TIME_SURE (10^12) on, would remove every event, so it is refused, or ignored in XADD's
 * approximate trim. */
#include "netd/commands/args/deletion.h"

#include <stdlib.h>

#include "common/limits.h"

static bool trim_is_whole(struct args *args, const struct trim_args *trim);
static bool trim_is_no_time(struct args *args, const struct trim_args *trim);
static int compare_versions(const void *a, const void *b);
static bool take_limit(struct args *args, const char *what, uint64_t most, uint64_t *limit);

static bool is_policy(struct span word)
{
    return text_is(word, "KEEPREF") || text_is(word, "DELREF") || text_is(word, "ACKED");
}

bool args_xtrim(struct args *args, struct trim_args *ret_trim)
{
    *ret_trim = (struct trim_args){0};
    while (args_is_trim_option(args, ret_trim))
        if (!args_trim_option(args, ret_trim))
            return false;
    if (args->left > 0)
        return args_fail(args, "syntax error");
    return trim_is_whole(args, ret_trim) &&
           (ret_trim->given ||
            args_fail(args, "syntax error, XTRIM must be called with a trimming strategy")) &&
           trim_is_no_time(args, ret_trim);
}

bool args_is_trim_option(const struct args *args, const struct trim_args *trim)
{
    struct span word = args->left > 0 ? args->at->value : span_str("");
    if (is_policy(
            word)) /* ACKED stands alone; earlier versions took the others any number of times */
        return !trim->acked && !(trim->has_policy && text_is(word, "ACKED"));
    return args->left > 1 &&
           (text_is(word, "MAXLEN") || text_is(word, "MINID") || text_is(word, "LIMIT"));
}

/* Parses one option of a trim. LIMIT is checked and ignored: it bounds Redis's work, but here a
 * trim is one write, however many events it removes. */
bool args_trim_option(struct args *args, struct trim_args *trim)
{
    int64_t number = 0;
    /* KEEPREF and DELREF change nothing: a trimmed event always counts as acknowledged. */
    if (is_policy(args->at->value)) {
        trim->has_policy = true;
        trim->acked = text_is(args->at->value, "ACKED");
        args->at++;
        args->left--;
        return true;
    }
    if (args_take_word(args, "LIMIT")) {
        trim->limited = true;
        return args_integer(args, NULL, &number) &&
               (number >= 0 || args_fail(args, "The LIMIT argument must be >= 0."));
    }
    if (trim->given)
        return args_fail(args, "syntax error, MAXLEN and MINID options at the same time are not "
                               "compatible");
    trim->given = true;
    trim->kind = text_is(args->at->value, "MINID") ? DELETION_BELOW : DELETION_KEEP;
    args->at++;
    args->left--;
    if (args->left > 1 && !args_take_word(args, "="))
        trim->approximate = args_take_word(args, "~");
    if (trim->kind == DELETION_KEEP) {
        if (!args_integer(args, NULL, &number))
            return false;
        trim->number = (uint64_t)number;
        return number >= 0 || args_fail(args, "The MAXLEN argument must be >= 0.");
    }
    struct entry_id id;
    if (!text_parse_id(args->at->value, 0, &id))
        return args_entry_id(args, &id) /* fails, and writes the error */;
    args->at++;
    args->left--;
    trim->number = id.number + (id.sub > 1 && id.number < UINT64_MAX); /* ids end in 1 */
    return true;
}

bool args_end_trim(struct args *args, struct trim_args *trim)
{
    /* Frameworks send MINID ~ with a time. Taken as a version it would remove all events. */
    trim->is_time = trim->kind == DELETION_BELOW && trim->number >= DELETION_TIME_SURE;
    if (!trim_is_whole(args, trim) || (!trim->approximate && !trim_is_no_time(args, trim)))
        return false;
    trim->given &= !trim->is_time;
    return true;
}

/* Refuses LIMIT without `~`, as Redis does. */
static bool trim_is_whole(struct args *args, const struct trim_args *trim)
{
    if (!trim->limited || trim->approximate)
        return true;
    buf_printf(args->error, "syntax error, LIMIT cannot be used without %s",
               trim->given ? "the special ~ option" : "specifying a trimming strategy");
    return false;
}

/* Refuses a MINID that is higher than any stream's version can be. A time in seconds is lower, and
 * only the bucket can tell it from a version. */
static bool trim_is_no_time(struct args *args, const struct trim_args *trim)
{
    if (trim->kind != DELETION_BELOW || trim->number < DELETION_TIME_SURE)
        return true;
    buf_printf(args->error, "%lu" DELETION_TIME_TEXT, trim->number);
    return false;
}

/* An id that no event can have is noted for a warning in the log (args_doubt). */
bool args_versions(struct args *args, struct buf *versions)
{
    while (args->left > 0) {
        struct entry_id id;
        if (!args_entry_id(args, &id))
            return false;
        BUF_PUSH(uint64_t, versions, id.sub == 1 ? id.number : NO_VERSION);
        if (id.sub != 1)
            args_doubt(args, DOUBT_NO_EVENT);
    }
    return true;
}

void versions_sort(struct buf *versions)
{
    uint64_t *list = BUF_ITEMS(uint64_t, versions);
    size_t count = BUF_COUNT(uint64_t, versions), kept = 0;
    if (count > 1)
        qsort(list, count, sizeof *list, compare_versions);
    for (size_t i = 0; i < count; i++)
        if (list[i] != NO_VERSION && (kept == 0 || list[i] != list[kept - 1]))
            list[kept++] = list[i];
    versions->len = kept * sizeof *list;
}

size_t versions_find(struct span sorted, uint64_t version)
{
    const uint8_t *found = sorted.len > 0
                               ? bsearch(&version, sorted.ptr, sorted.len / sizeof version,
                                         sizeof version, compare_versions)
                               : NULL;
    return found != NULL ? (size_t)(found - sorted.ptr) / sizeof version : SIZE_MAX;
}

static int compare_versions(const void *a, const void *b)
{
    uint64_t x = load_u64(a), y = load_u64(b);
    return (x > y) - (x < y);
}

bool args_dequeue(struct args *args, bool *ret_acked, struct args *ret_ids)
{
    static const char no_count[] = "Number of IDs must be a positive integer";
    bool has_policy = false;
    *ret_acked = false;
    *ret_ids = (struct args){.error = args->error, .doubts = args->doubts};
    while (args->left > 0) {
        int64_t count = 0;
        if (!has_policy && is_policy(args->at->value)) {
            has_policy = true;
            *ret_acked = text_is(args->at->value, "ACKED");
            count = 1;
        } else if (args->left < 2 || !args_take_word(args, "IDS")) {
            return args_fail(args, "syntax error");
        } else if (!args_integer(args, no_count, &count) ||
                   (count < 1 && !args_fail(args, no_count))) {
            return false;
        } else if (count > args->left) {
            return args_fail(args, "The `numids` parameter must match the number of arguments");
        } else {
            ret_ids->at = args->at;
            ret_ids->left = (uint32_t)count;
        }
        args->at += count;
        args->left -= (uint32_t)count;
    }
    return ret_ids->left > 0 || args_fail(args, "IDS option is required");
}

bool args_retention(struct args *args, struct rec_stream_retention *ret_retention)
{
    *ret_retention = (struct rec_stream_retention){0};
    if (args->left == 1 && args_take_word(args, "PERSIST"))
        return true;
    while (args->left > 0) {
        bool is_taken = true;
        if (args_take_word(args, "MAXLEN"))
            is_taken = take_limit(args, "MAXLEN", INT64_MAX, &ret_retention->max_len);
        else if (args_take_word(args, "MAXAGE"))
            is_taken = take_limit(args, "MAXAGE in seconds", RETENTION_AGE_S_MAX,
                                  &ret_retention->max_age_s);
        else if (args_take_word(args, "ACKED"))
            ret_retention->acked = true;
        else if (args_take_word(args, "IDMP-DURATION") || args_take_word(args, "IDMP-MAXSIZE"))
            return args_fail(
                args,
                "syntax error: XADD with IDMP records an idempotency key, and it never expires");
        else
            return args_fail(
                args,
                "syntax error: expected [MAXLEN n] [MAXAGE seconds] [ACKED], or PERSIST alone");
        if (!is_taken)
            return false;
    }
    return ret_retention->max_len > 0 || ret_retention->max_age_s > 0 ||
           args_fail(args, "At least one parameter must be specified: MAXLEN, MAXAGE or PERSIST");
}

static bool take_limit(struct args *args, const char *what, uint64_t most, uint64_t *limit)
{
    if (*limit == 0)
        return args_bounded(args, what, 1, most, limit);
    buf_printf(args->error, "syntax error: %s is given twice", what);
    return false;
}

/* Parses `THROUGH version` or `VERSIONS version ...`. With DELETION_BOUNDED the stream must have
 * had `number` events, and THROUGH erases just those, so a repeat can't hit newer ones. */
bool args_eerase(struct args *args, struct buf *versions, struct rec_deletion_ask *ret_ask)
{
    const bool is_whole = args_take_word(args, "THROUGH");
    uint64_t last = 0;
    if (!is_whole && !args_take_word(args, "VERSIONS"))
        return args_unexpected(args, "THROUGH and the last version to erase, or VERSIONS");
    if (args->left > DELETION_VERSIONS_MAX) {
        buf_printf(args->error, "%u versions: expected at most %u", args->left,
                   DELETION_VERSIONS_MAX);
        return false;
    }
    do {
        uint64_t version;
        if (!args_u64(args, "a version", &version))
            return false;
        last = max_u64(last, min_u64(version, INT64_MAX));
        if (!is_whole)
            BUF_PUSH(uint64_t, versions, version);
    } while (!is_whole && args->left > 0);
    versions_sort(versions);
    *ret_ask = (struct rec_deletion_ask){.kind = is_whole ? DELETION_STREAM : DELETION_EVENTS,
                                         .flags = DELETION_BOUNDED,
                                         .number = last + 1,
                                         .versions = buf_span(versions)};
    return args_end(args);
}
