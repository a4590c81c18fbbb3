/* A "source" is what `sierradb tail` prints events of: a stream, a partition, or a key in the
 * global order such as `$all`. Each has a checkpoint, so a lost connection neither loses nor
 * repeats an event. */
#pragma once

#include "common/uuid.h"
#include "proto/resp_client.h"
#include "supervisor/operator/selection.h"

enum source_kind {
    SOURCE_STREAM,    /* events are numbered by version */
    SOURCE_PARTITION, /* events are numbered by sequence */
    SOURCE_ORDER      /* events are numbered by position; the only source is a key such as `$all` */
};

/* The names of the commands and the field with which a kind of source is read. */
struct source_words {
    const char *scan, *subscribe;
    const char *number; /* the field that numbers its events */
};

struct source {
    const char *text; /* the source's name in commands */
    struct uuid key;  /* a stream's partition key */
    struct span stream;
    uint64_t next; /* the checkpoint: events are printed from this number on */
    uint64_t end;  /* the last event's number + 1 at sources_begin; 0: there was none */
};

/* Each source begins at the number `count`, or with from_end that far before its end. */
struct start {
    bool from_end;
    uint64_t count;
};

struct sources {
    const struct selection *selection;
    enum source_kind kind;
    const struct source_words *words;
    struct source *list;
    uint32_t count, unfinished; /* unfinished: those with `next` before `end` */
    char (*numbers)[12];        /* the partitions' numbers as strings, for source.text */
    uint64_t common_start;      /* all partitions' start, even past their end; 0 with from_end */
    bool share_names;           /* some streams differ only in their partition keys */
};

/* Keeps pointers into the selection. */
void sources_init(struct sources *sources, const struct selection *selection, enum source_kind kind,
                  uint32_t partition_count);
void sources_release(struct sources *sources);
/* Asks the node where the sources end, and sets their checkpoints from `start`. ERR_DOWN: the
 * connection is lost. *why explains any other error, such as ERR_DENIED for a missing
 * permission. */
enum err sources_begin(struct sources *sources, struct resp_client *client, struct start start,
                       struct buf *why);
/* Returns an event's source, or NULL. `key` is the partition key as events have it. */
struct source *sources_find(const struct sources *sources, uint64_t partition,
                            const struct uuid *key, struct span stream);
/* Returns the source that a subscription's position push names, or NULL. The name is a partition's,
 * a stream's or a key's, so it is ambiguous if share_names is set. */
struct source *sources_find_named(const struct sources *sources, struct span name);
/* Moves the checkpoint to `next`. Returns false if it had got that far already. */
bool sources_move(struct sources *sources, struct source *source, uint64_t next);
/* Moves the checkpoint back to `next`, which must be before the source's end. */
void sources_rewind(struct sources *sources, struct source *source, uint64_t next);
/* Appends the arguments FROM ... of a subscription; returns how many. */
uint32_t sources_add_from(const struct sources *sources, struct buf *command);
