/* The data format is the number that decides which versions of the program are compatible.
 *
 * Each change that an older program can't read, on disk or in messages between nodes, takes the
 * next number. meta.json has the highest format that may be in the data directory, and nodes tell
 * one another theirs. It rises only when a command stores something newer, so a downgrade is
 * possible until then. docs/operate/upgrading.md lists the numbers for operators. */
#pragma once

enum data_format {
    DATA_FORMAT_FIRST = 1,
    DATA_FORMAT_LONG_NAMES, /* names of streams over STREAM_SHORT_LEN_MAX bytes */
    /* TLS between nodes (netd/peers/tls.h). It stores nothing, so it doesn't raise a directory's
     * format or prevent a downgrade. Once a newer feature has raised the format above this, all
     * nodes support TLS, and none is dialled without it. */
    DATA_FORMAT_TLS,
    DATA_FORMAT_FILTERS, /* reads with a filter (proto/filter.h), which store nothing */
    DATA_FORMAT_GROUPS,  /* consumer groups: their entries in the log, and requests for them */
    DATA_FORMAT_FIND,    /* find_req, which stores nothing */
    /* meta.json has a membership list (common/roster.h), and replicas move between nodes. */
    DATA_FORMAT_GROWTH,
    /* `$deletions`, events without content, streams that have lost their first events. */
    DATA_FORMAT_DELETION,
    DATA_FORMAT_ORDER,        /* positions in events, bounds in the log (common/position.h) */
    DATA_FORMAT_ZONES,        /* zones in the membership list, and placement by them */
    DATA_FORMAT_TRANSACTIONS, /* prepares in the log, events that are parts of a transaction */
    DATA_FORMAT_TAGS,         /* events with tags and their index, filters with items, conditions */
    /* Sorted runs with copies of events: an older program would leave erased content in them. */
    DATA_FORMAT_RUNS,
    /* Settings and delays in groups, extensions of events, timers in the file `groups`. */
    DATA_FORMAT_WORKERS,
    /* Hashes of commands in events, guards and tickets in prepares, histories among the groups. */
    DATA_FORMAT_COMMITS,
    DATA_FORMAT_RECEIPTS, /* marks of erasures in a divided log (proto/receipts.h) */
    DATA_FORMAT_EVEN,     /* the flag for even placement in the membership list */
    DATA_FORMAT_SPLIT,    /* plans and steps of a split in the log (proto/split.h) */
    DATA_FORMAT_END
};
/* The newest format that this program supports. */
#define DATA_FORMAT (DATA_FORMAT_END - 1u)

/* The first version of the program that knows this format. */
static inline const char *data_format_version(unsigned format)
{
    static const char *const versions[DATA_FORMAT_END] = {
        [DATA_FORMAT_FIRST] = "0.1.0",        [DATA_FORMAT_LONG_NAMES] = "0.2.0",
        [DATA_FORMAT_TLS] = "0.2.0",          [DATA_FORMAT_FILTERS] = "0.2.0",
        [DATA_FORMAT_GROUPS] = "0.2.0",       [DATA_FORMAT_FIND] = "0.2.0",
        [DATA_FORMAT_GROWTH] = "0.2.0",       [DATA_FORMAT_DELETION] = "0.2.0",
        [DATA_FORMAT_ORDER] = "0.3.0",        [DATA_FORMAT_ZONES] = "0.3.0",
        [DATA_FORMAT_TRANSACTIONS] = "0.3.0", [DATA_FORMAT_TAGS] = "0.3.0",
        [DATA_FORMAT_RUNS] = "0.4.0",         [DATA_FORMAT_WORKERS] = "0.4.0",
        [DATA_FORMAT_COMMITS] = "0.5.0",      [DATA_FORMAT_RECEIPTS] = "0.6.0",
        [DATA_FORMAT_EVEN] = "0.6.0",         [DATA_FORMAT_SPLIT] = "0.6.0",
    };
    return format < DATA_FORMAT_END && versions[format] != 0 ? versions[format] : "a newer one";
}
