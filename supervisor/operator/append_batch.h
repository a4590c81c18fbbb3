/* Sends the lines of `sierradb append` to a node, so that none is stored after a refused one of its
 * partition, and keeps account of what became of each.
 *
 * A *batch* has up to BATCH_LINES_MAX lines, which are sent in pipelines, each of which waits for
 * all its replies. Usually one pipeline takes the whole batch. A pipeline is a chain
 * (netd/commands/chain.h), so the node skips the lines after a failure. If that failure turns out
 * to be none, or the connection is lost, the next pipeline sends the rest again. Each event has an
 * id, so it is stored once.
 *
 * A deferred signal (interrupt.h) fails the first line of the next pipeline. The pipeline in flight
 * gets its replies, unless the node falls silent. */
#pragma once

#include "supervisor/operator/connection.h"
#include "supervisor/operator/placeholders.h"

#define BATCH_LINES_MAX   1000U
#define BATCH_INTERRUPTED "interrupted by a signal"

enum line_outcome {
    LINE_STORED,
    LINE_REFUSED,
    LINE_UNKNOWN,
    LINE_OF_DELETION, /* The line is kept or left out, and counts as no event. */
    LINE_PENDING,     /* The line wasn't sent, or is to be sent again. */
};

/* A packed EAPPEND without its head and EXPECTED_VERSION, so that further arguments can follow. */
struct packed_command {
    size_t at, len; /* the command's range in the batch's `commands` */
    uint32_t count; /* the number of its arguments */
};

struct batch_line {
    uint64_t number;
    struct packed_command command;
    uint64_t version;   /* the one that the event must have, or EVENT_NOT_GIVEN */
    bool is_deletion;   /* The event is a placeholder (placeholders.h). */
    bool may_be_stored; /* A copy was sent, and nobody has said what became of it. */
    enum line_outcome outcome;
};

struct append_batch {
    struct connection connection;
    struct placeholders placeholders;
    struct batch_line lines[BATCH_LINES_MAX];
    unsigned count;
    unsigned window; /* the most lines of the next pipeline */
    struct buf commands, pipeline;
    uint64_t pipelines;
    uint64_t stored;    /* the events of all batches before this one */
    uint64_t stored_to; /* the last line of them */
    struct buf error;   /* the error of the first line that has failed; empty: none has */
    uint64_t error_line;
};

/* Takes a zeroed batch. False: a message went to stderr, and nothing is to be closed. */
bool append_batch_open(struct append_batch *batch, const struct options *options);
void append_batch_close(struct append_batch *batch);

/* Adds a line, and sends the batch if that is full. Returns as append_batch_send does. */
bool append_batch_add(struct append_batch *batch, uint64_t number, const struct event_line *event);
/* Sends all lines and empties the batch. False: a line has failed, or the node is gone. The batch
 * then stays as it is, for the report. */
bool append_batch_send(struct append_batch *batch);
/* Sends a command that stores nothing, for the sake of this line. False: the node is gone. */
bool append_batch_ask(struct append_batch *batch, uint64_t number, const struct span words[],
                      size_t count, struct span *ret_reply);
/* Notes that this line has failed, unless an earlier one has. */
void append_batch_fail(struct append_batch *batch, uint64_t number, struct span why);
/* The event has an id of a store's own, as those have that `sierradb tail` prints. */
bool append_batch_is_copy(const struct event_line *event);
