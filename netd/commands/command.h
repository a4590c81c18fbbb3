/* Commands as data: one row of commands.def each; COMMAND, COMMAND DOCS and HELP come from it too.
 */
#pragma once

#include "netd/clients/client.h"
#include "netd/commands/act_table.h"
#include "netd/commands/args.h"
#include "netd/services.h"

/* Whose commands, replies and texts we follow where we have the same command. */
#define REDIS_VERSION "7.0.0"

enum handled {
    HANDLED_DONE,    /* the reply is written (request_done is the caller's) */
    HANDLED_LATER,   /* an answer is awaited, and the reply comes then */
    HANDLED_PASSED,  /* a check or a step has passed, and its caller goes on. From the handler of an
                        append or a condition: it is prepared, but not sent */
    HANDLED_FAILED,  /* the error's text is in args->error; its code is INVALIDARG, or ERR for
                        Redis's own commands */
    HANDLED_TOO_BIG, /* the same with MAXSIZE */
    HANDLED_STALL,   /* can't be started now: nothing happened, try again later */
};

typedef enum handled command_handler(struct request *request, struct args *args);

enum command_flags {
    COMMAND_WRITE = 1,
    COMMAND_READ = 2,
    COMMAND_PUBSUB = 4,
    COMMAND_ADMIN = 8,
    COMMAND_NO_AUTH = 16, /* before AUTH too */
    COMMAND_REDIS_FLAGS = 31,
    /* Redis knows no such flags, and isn't shown them: */
    COMMAND_EVENTS = 32,    /* the event store's own */
    COMMAND_AT_ONCE = 64,   /* not queued between MULTI and EXEC */
    COMMAND_NO_MULTI = 128, /* refused there */
    COMMAND_ACKS = 256,     /* there it is a part of the appends, if there are any */
    COMMAND_ANY_REPLICA = 512, /* it tells of the replicas that it finds, however old they are */
    COMMAND_ORDERED = 1024,    /* it reads `$all` and other ordered keys, too */
    COMMAND_CONDITION = 2048, /* only between MULTI and EXEC: the appends depend on it */
    COMMAND_NEEDS_MORE = 4096, /* it has a NEEDS row with a check */
};

struct command {
    const char *name;
    int arity; /* with the name; negative: at least */
    enum command_class class;
    unsigned flags;
    int key;
    const char *group, *summary, *syntax;
    unsigned right; /* to its streams: enum key_right bits; 0: any */
};

/* --- table.c --- */
extern const struct command commands[];
extern const unsigned command_count;

/* NULL where there is none. */
const struct command *command_find(struct span name);
const char *command_lower_name(const struct command *command, char text[static 32]);

/* --- rights.c --- */
enum permission {
    PERMITTED,
    NO_COMMAND, /* *denied: "client|list" */
    NO_KEY,     /* *denied: the key */
    NOT_PARSED, /* *denied: the parser's error */
    NO_OTHER_COMMAND, /* *denied: "XDEL", whose work the command does */
    NO_OTHER_ACCESS,  /* *denied: the reason, as a sentence */
};
/* What this user may do with the command and its arguments, its name included. */
enum permission rights_ask(const struct user *user, const struct command *command,
                           const struct resp_arg *arguments, uint32_t count,
                           uint32_t partition_count, struct buf *denied);
/* Answers a command that the client's user has no right to. False: there is one. */
bool rights_refuse(struct request *request, const struct resp_arg *arguments, uint32_t count);
/* For commands whose answers name streams that weren't in the question. rights: as user_may_key. */
bool rights_show(const struct request *request, struct span stream, unsigned rights);
/* The same for all streams. */
bool rights_cover_all(const struct request *request, unsigned rights);
/* The client is the operator, or deletion.streams names the stream. */
bool rights_may_delete(const struct request *request, struct span stream);
/* The same for XADD's MAXLEN and MINID: they also need the right to XTRIM. */
bool rights_may_trim(const struct request *request, struct span stream);
/* Writes why one of these two is false; HANDLED_DONE. */
enum handled rights_refuse_deletion(struct request *request, struct span stream);

/* --- unknown.c --- */
/* Why there is no such command. */
void command_print_unknown(struct buf *error, const struct resp_arg *arguments, uint32_t count);

/* --- command.c --- */
/* clients.start: finds the command, checks permission and order, calls the handler. False: it has
 * to wait. */
bool command_start(struct services *services, struct client *client,
                   const struct resp_arg *arguments, uint32_t count);

/* Answers a subcommand HELP: what the command takes. */
enum handled command_help(struct request *request);

/* --- for EXEC --- */
/* A request in these replies, for the command. */
struct request *command_request(struct services *services, struct replies *replies,
                                const struct command *command, enum command_class class);
/* Carries out a command that isn't an append. */
void command_run(struct services *services, struct replies *replies, const struct command *command,
                 const struct resp_arg *arguments, uint32_t count);
/* Calls its handler. */
enum handled command_handle(const struct command *command, struct request *request,
                            struct args *args);

/* A handler's "-CODE text". */
static inline enum handled command_refuse(struct request *request, const char *code,
                                          const char *text)
{
    request_error(request, code, span_str(text));
    return HANDLED_DONE;
}

#define COMMAND(name, handler, arity, class, flags, key, group, summary, syntax, categories,       \
                right, keys)                                                                       \
    command_handler handler;
#include "netd/commands/commands.def"

/* hub.h: tail_ops.created. */
void subscribe_created(void *ctx, struct subscription *subscription, enum err err);
