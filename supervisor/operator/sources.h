/* A "source" is what `sierradb tail` prints events of: a stream, a partition, or a key in the
 * global order such as `$all`. Each has a checkpoint, so a lost connection neither loses nor
 * repeats an event. */
#pragma once

#include "common/uuid.h"
#include "proto/resp_client.h"
#include "supervisor/operator/selection.h"

enum source_kind {
    SOURCE_STREAM,    /* its events are numbered by their versions */
    SOURCE_PARTITION, /* by their sequences */
    SOURCE_ORDER      /* by their positions: `$all` or another ordered key, the only source then */
};

/* What commands call things, for a kind of source. */
struct source_words {
    const char *scan, *subscribe;
    const char *number; /* the field that numbers its events */
};

struct source {
    const char *text; /* as commands name it */
    struct uuid key;  /* of the stream */
    struct span stream;
    uint64_t next; /* events are printed from this number on */
    uint64_t end;  /* behind the last event that was stored when we began */
};

/* Where each source begins: so many events behind its first one, or before its end. */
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
    char (*numbers)[12];        /* of partitions, as texts */
    uint64_t common_start;      /* of all partitions; it may lie beyond the end of some */
    bool share_names;           /* only the partition keys of some streams differ */
};

/* Keeps pointers into the selection. */
void sources_init(struct sources *sources, const struct selection *selection, enum source_kind kind,
                  uint32_t partition_count);
void sources_release(struct sources *sources);
/* Asks where the sources end. ERR_DOWN: the connection has ended. Any other error: *why says it;
 * ERR_DENIED: this user lacks a permission. */
enum err sources_begin(struct sources *sources, struct resp_client *client, struct start start,
                       struct buf *why) MUST_CHECK;
/* Returns an event's source, or NULL. `key` is the partition key as events have it. */
struct source *sources_find(const struct sources *sources, uint64_t partition,
                            const struct uuid *key, struct span stream);
/* The same by what a push with a position names: the partition, the stream or the key. Not where
 * streams share names. */
struct source *sources_find_named(const struct sources *sources, struct span name);
/* Moves the checkpoint to `next`. Returns false if it had got that far already. */
bool sources_move(struct sources *sources, struct source *source, uint64_t next);
/* Goes back to an event that stands before the end. */
void sources_rewind(struct sources *sources, struct source *source, uint64_t next);
/* Appends the arguments FROM ... of a subscription; returns how many. */
uint32_t sources_add_from(const struct sources *sources, struct buf *command);
