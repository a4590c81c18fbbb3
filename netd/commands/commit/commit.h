/* ECOMMIT: a transaction in one request, with all its guards, so that any copy of it is safe.
 *
 *   build.c    turns its arguments into the appends, guards and conditions of an EXEC
 *   commit.c   sends them, asks what a refusal leaves open, and replies
 *   state.c    the reads before it: ESCAN and EQUERY with STATE
 *
 * A command is recorded by one of the request's own events. That has an id derived from the
 * command, so the search for duplicates finds it, and a hash of the request's id, which tells this
 * request's copies from other requests.
 *
 * Most commits are one append, which keeps its place among its connection's writes as an XADD does.
 * Others take several steps: two phases, a read for a condition, or checks and then an ACK. Such a
 * commit overlaps with no write of its connection but other commits. If it may take two phases,
 * later commits that share a key with it wait, too. Earlier ones are ahead of it in the key's wait
 * queue in the bucket. */
#pragma once

#include "netd/commands/args/commit.h"
#include "netd/commands/exec/exec.h"

/* The facts about a guard that a conflict's reply needs. */
struct commit_guard {
    enum clause_kind kind;
    uint32_t partition;
};

struct commit {
    struct exec exec;  /* first, so that callbacks can cast it to the commit */
    struct buf guards; /* struct commit_guard, by number */
    uint32_t ack_count;
    struct buf keys; /* struct hash_entry: what it has in its connection's commit_keys */
    uint8_t request_id[TOKEN_LEN_MAX];

    /* The next fields are used only with COMMAND. */
    struct uuid scope_key;
    struct rec_guard command; /* has the kind GUARD_COMMAND only then */
    bool asks_command;        /* a refusal by one bucket doesn't rule out a repeat in another */
    struct buf packed_command;

    struct msg_fail_reply failure; /* `error` is ERR_OK while there is none */
    struct buf failure_text;
};

/* --- build.c --- */
/* Returns HANDLED_PASSED if the commit must be sent now. */
enum handled commit_build(struct commit *commit, struct args *args);

/* Lets the commits go on that wait for its keys. */
void commit_release_keys(struct commit *commit);

/* --- state.c --- */
/* The command will be marked as deciding (netd/clients/replies.h). */
bool commit_is_deciding(const struct command *command, const struct resp_arg *arguments,
                        uint32_t count);
/* Applies the options to a read. */
void commit_begin_read(struct request *request, const struct deciding_args *deciding);
/* Replies with the stream's page and its state, as request->range.then. */
void commit_answer_state(struct request *request);
/* Writes the field `token` of a page that this lookup has read. */
void commit_write_token(struct buf *out, int proto, const struct lookup *lookup);
