/* An EXEC under way. ECOMMIT (../commit) fills the same struct from its arguments.
 *
 *   ../multi.c    MULTI, DISCARD, EXEC: one command after another
 *   watch.c       WATCH, UNWATCH, and the check of an EXEC that appends nothing
 *   appends.c     the appends: prepared, sent together, and answered one by one
 *   conditions.c  EUNLESS
 *   keys.c        all three sorted by partition key, for the coordinator */
#pragma once

#include "netd/commands/args/query.h"
#include "netd/commands/command.h"
#include "netd/commands/groups/acks.h"

/* One append command's share of the transaction. */
struct exec_append {
    const struct command *command;
    struct uuid partition_key;
    bool given_id, given_key;     /* the flags of struct request_append */
    uint64_t first, count;        /* the command's events, among those of all commands */
    size_t events_at, events_end; /* the events' records in the request's bytes */
    size_t trims_at, trims_end;   /* ... and in its trims */
    uint32_t key;                 /* the index of its partition key, set by exec_keys_pack */
    uint64_t first_in_key;        /* ... and its first event among those of that key */
    uint64_t first_sequence;      /* once it is stored */
    bool (*write)(struct request *request, const struct msg_append_reply *reply);
};

/* A watched stream, or a guard of ECOMMIT. */
struct exec_guard {
    struct uuid partition_key;
    size_t record_at, record_end; /* offsets in guard_records */
};

/* One EUNLESS. */
struct exec_condition {
    struct uuid partition_key;
    uint32_t partition;
    uint32_t key;                 /* the index of its partition key */
    size_t record_at, record_end; /* offsets in condition_records */
};

/* The keys of a transaction as the coordinator takes them. Zeroed is empty. */
struct exec_keys {
    struct buf list; /* struct rec_prepared_key, with views into the others */
    struct buf events, guards, conditions, trims; /* key after key */
};

enum exec_outcome {
    EXEC_GOES_ON,
    EXEC_CONFLICT, /* a guard doesn't hold: EXEC answers null */
    EXEC_FAILED,   /* EXEC's error is written */
};

struct exec {
    struct replies replies; /* the replies of the queued commands */
    struct request *request;
    struct transaction transaction;
    struct queued *next; /* command whose turn it is */
    bool stepping;       /* a command that ends within its own start must not start the next one */
    /* Is called when the watched streams are checked, or the appends are answered. */
    void (*go_on)(struct exec *exec, enum exec_outcome outcome);
    /* Is called instead if a bucket or the coordinator has failed the appends. */
    void (*on_failure)(struct exec *exec, const struct msg *reply);

    struct exec_append *appends; /* one for each append command, in order */
    uint32_t append_count, next_append;
    struct buf conditions, condition_records; /* struct exec_condition; packed, in that order */
    struct buf guards, guard_records;         /* the same of struct exec_guard */
    struct exec_keys keys;                    /* where it takes two phases */
    struct group_acks acks;
    struct span request_id; /* the field of that name in append_req */
    bool stored;
    struct buf appended;       /* appended_event records of all events */
    struct span appended_left; /* the records whose commands aren't answered yet */
};

/* --- watch.c --- */
/* Where nothing is appended, no bucket checks the watched streams. Ends with `go_on`. */
void watch_check(struct exec *exec);
/* A WATCH with these arguments has failed before any bucket was asked. */
void watch_refused(struct client *client, struct args keys);
/* Adds a guard for each watched stream. */
void watch_add_guards(struct exec *exec);
/* The transaction appends to a stream that a failed WATCH has named. */
bool watch_lacks_a_stream(const struct exec *exec);

/* --- appends.c --- */
/* Packs the events of all appends into EXEC's own request. HANDLED_PASSED: they can be sent. */
enum handled exec_appends_prepare(struct exec *exec, struct buf *error);
/* The next three are its steps. Between the first two, one append packs its events into the
 * request. */
void exec_append_begin(struct exec *exec, const struct command *command);
void exec_append_end(struct exec *exec);
/* Chooses between one entry and two phases. Without appends, it only fills exec->keys. */
enum handled exec_appends_plan(struct exec *exec);
/* Ends with `go_on`, unless the client has left. */
void exec_appends_send(struct exec *exec);
/* Writes the reply of the next append command. */
void exec_appends_answer(struct exec *exec);
void exec_appends_release(struct exec *exec);
/* The new_event records of one append command. */
static inline struct span exec_append_events(const struct exec *exec, uint32_t index)
{
    const struct exec_append *append = &exec->appends[index];
    return span_of(exec->request->bytes.ptr + append->events_at,
                   append->events_end - append->events_at);
}

/* --- conditions.c --- */
/* Call it after the appends are packed. Returns HANDLED_DONE if the transaction is refused. */
enum handled exec_conditions_prepare(struct exec *exec, struct buf *error);
/* The partition key of all appends; nil unless there is exactly one. */
struct uuid exec_written_key(const struct exec *exec);
/* `written` is that key, and `label` goes into the record. Returns false with the error in
 * `args`. */
bool exec_add_condition(struct exec *exec, struct args *args, const struct eunless_args *eunless,
                        const struct uuid *written, uint64_t label);
/* Notes that a condition has met a match, which the connection's next read must show. */
void exec_conditions_failed(struct exec *exec, const struct msg_fail_reply *failure);
static inline uint32_t exec_condition_count(const struct exec *exec)
{
    return (uint32_t)BUF_COUNT(struct exec_condition, &exec->conditions);
}
static inline struct exec_condition *exec_condition_at(const struct exec *exec, uint32_t index)
{
    return &BUF_ITEMS(struct exec_condition, &exec->conditions)[index];
}

/* --- keys.c --- */
/* Appends, guards and conditions: there are no more partition keys than these. */
static inline uint32_t exec_member_count(const struct exec *exec)
{
    return exec->append_count + (uint32_t)BUF_COUNT(struct exec_guard, &exec->guards) +
           exec_condition_count(exec);
}
/* All of them have the same partition key. Sharing a partition isn't enough. */
bool exec_has_one_key(const struct exec *exec);
void exec_add_guard(struct exec *exec, const struct uuid *key, const struct rec_guard *guard);
/* Fills exec->keys. */
void exec_keys_pack(struct exec *exec);
void exec_keys_release(struct exec_keys *keys);
