/* Declares a client ("actor") of the simulator of whole nodes. It speaks RESP to one node at a
 * time, in virtual time. It runs on a fiber, so its role, the function that it executes, reads like
 * a program that blocks. */
#pragma once

#include "proto/resp_reply.h"
#include "tests/sim/nodes/socket.h"

struct actor;
typedef void actor_role(struct actor *actor);

struct actor {
    struct world *world;
    struct prng prng;
    actor_role *role;
    struct fiber *fiber;
    uint64_t waits; /* numbers the waits, so that a late wake-up is void */
    uint32_t number, node;
    bool is_dismissed;             /* the actor waits for no reply any more */
    uint64_t patience_ns;          /* the timeout for a reply */
    struct socket *socket;         /* NULL: the next command connects */
    uint64_t seen[ORACLE_STREAMS]; /* stream lengths seen on this connection */
    struct buf reply;
    struct buf items; /* struct resp_item: the last reply, flat */
};

/* An event in a reply. */
struct entry {
    struct span id, type;
    uint32_t stream; /* the oracle's number of the stream; the payload has it and the token */
    uint64_t version, token, timestamp;
};

struct actor *actor_begin(struct world *world, actor_role *role, uint32_t node);
void actor_dismiss(struct actor *actor);
void actor_sleep(struct actor *actor, uint64_t ns);
void actor_disconnect(struct actor *actor);
/* Sends a command whose words are separated by blanks, without waiting. */
void actor_send(struct actor *actor, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Waits for the next reply. Returns false if that is an error, or if none comes, in which case the
 * actor disconnects. The errors ERR, INVALIDARG and READERR fail the run. */
bool actor_read(struct actor *actor);
/* Sends a command, and waits for the next reply. */
#define actor_ask(actor, ...) (actor_send((actor), __VA_ARGS__), actor_read(actor))
/* Tells whether the last reply is an error with this code. */
bool actor_got(const struct actor *actor, const char *code);
/* The first item of the last reply. */
struct resp_item actor_item(const struct actor *actor);
/* Returns the value of the field `name` in the last reply, which must have that field. */
const struct resp_item *actor_value(const struct actor *actor, const char *name);
/* Iterates over the events of the last reply, and returns false at their end. *at begins at 0. */
bool actor_next_entry(const struct actor *actor, size_t *at, struct entry *ret_entry);
