/* What programs of different versions can read of each other.
 *
 * Each change that an older program can't read, on disk or in messages between nodes, takes the
 * next number. meta.json has the highest that may be in the data directory, and nodes tell one
 * another theirs. It rises only when a command stores something newer, so until then one can go
 * back to an older program. docs/operate/upgrading.md lists the numbers for operators. */
#pragma once

enum data_format {
    DATA_FORMAT_FIRST = 1,
    DATA_FORMAT_LONG_NAMES, /* names of streams over STREAM_SHORT_LEN_MAX bytes */
    /* Nodes talk by TLS (netd/peers/tls.h). Nothing is stored for that, so no directory gets this
     * format for it, and one can go back to a program without TLS. When something newer has raised
     * the format above this, all nodes know TLS, and none is dialled without it any more. */
    DATA_FORMAT_TLS,
    DATA_FORMAT_FILTERS, /* reads with a filter (proto/filter.h); nothing is stored for that, too */
    DATA_FORMAT_GROUPS,  /* consumer groups: their entries in the log, and requests for them */
    DATA_FORMAT_FIND,    /* find_req; nothing is stored for that, too */
    /* meta.json has a list of the nodes (common/roster.h), and copies of buckets move. */
    DATA_FORMAT_GROWTH,
    /* `$deletions`, events without content, streams that have lost their first events. */
    DATA_FORMAT_DELETION,
    DATA_FORMAT_ORDER,        /* positions in events, bounds in the log (common/position.h) */
    DATA_FORMAT_ZONES,        /* zones in the list of the nodes, and placement by them */
    DATA_FORMAT_TRANSACTIONS, /* prepares in the log, events that are parts of a transaction */
    DATA_FORMAT_TAGS,         /* events with tags and their index, filters with items, conditions */
    /* Sorted runs with copies of events: an older program would leave erased content in them. */
    DATA_FORMAT_RUNS,
    /* Settings and delays in groups, extensions of events, timers in the file `groups`. */
    DATA_FORMAT_WORKERS,
    /* Hashes of commands in events, guards and tickets in prepares, histories among the groups. */
    DATA_FORMAT_COMMITS,
    DATA_FORMAT_RECEIPTS, /* marks of erasures in a divided log (proto/receipts.h) */
    DATA_FORMAT_EVEN,     /* the flag for even placement in the list of the nodes */
    DATA_FORMAT_SPLIT,    /* plans and steps of a split in the log (proto/split.h) */
    DATA_FORMAT_END
};
/* The newest that this program knows. */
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
