/* Writes the error for an unknown command. It begins with Redis's words, which clients compare. For
 * a command that Redis has, it adds a sentence on what to use here instead. */
#include "netd/commands/command.h"

#include "netd/users/redis_names.h"

/* The error quotes about this much of the command's name, and of its arguments. */
#define SHOWN_BYTES_MAX 128u

static const char stays[] = "streams keep their names, and their versions only increase";
static const char deletes[] = "XDEL, XTRIM and DEL delete in the streams of deletion.streams";
static const char flushes[] =
    "XDEL, XTRIM and DEL delete in the streams of deletion.streams. For a test, start an empty "
    "node: the libraries have temporary_node";
static const char expires[] =
    "streams don't expire: XCFGSET with MAXAGE, or deletion.rules, removes "
    "events by their age";
static const char search[] = "SCAN lists the names of streams";
static const char scripts[] = "there are no scripts: WATCH, MULTI and EXEC read, decide and append "
                              "without another writer in between";
static const char channels[] = "there are no channels: XADD appends to a stream, and XREAD BLOCK, "
                               "ESUB or EPSUB subscribe to it";
static const char disk[] = "what is acknowledged is on disk; `sierradb backup` copies it";
static const char operators[] = "on the node's machine, `sierradb --help` lists the operator's "
                                "commands";
static const char cluster[] = "every node serves all streams; ECLUSTER describes the cluster, and "
                              "clients fail over in Sentinel mode";
static const char copies[] = "`sierradb tail --json` exports events, and `sierradb append` imports "
                             "them";
static const char tokens[] = "XADD with IDMP records an idempotency key, and it never expires";
static const char values[] = "only streams are kept here: XADD appends an event, XRANGE and XREAD "
                             "read them";

static const struct {
    const char *name, *advice;
} known[] = {
    {"FLUSHDB", flushes},
    {"FLUSHALL", flushes},
    {"EXPIRE", expires},
    {"PEXPIRE", expires},
    {"EXPIREAT", expires},
    {"PEXPIREAT", expires},
    {"RENAME", stays},
    {"RENAMENX", stays},
    {"XSETID", stays},
    {"KEYS", search},
    {"RANDOMKEY", search},
    {"EVAL", scripts},
    {"EVALSHA", scripts},
    {"SCRIPT", scripts},
    {"FCALL", scripts},
    {"FUNCTION", scripts},
    {"SUBSCRIBE", channels},
    {"PSUBSCRIBE", channels},
    {"PUBLISH", channels},
    {"SSUBSCRIBE", channels},
    {"SPUBLISH", channels},
    {"PUBSUB", channels},
    {"SAVE", disk},
    {"BGSAVE", disk},
    {"BGREWRITEAOF", disk},
    {"LASTSAVE", disk},
    {"SHUTDOWN", operators},
    {"MONITOR", operators},
    {"SLOWLOG", operators},
    {"LATENCY", operators},
    {"CLUSTER", cluster},
    {"REPLICAOF", cluster},
    {"SLAVEOF", cluster},
    {"FAILOVER", cluster},
    {"WAIT", cluster},
    {"WAITAOF", cluster},
    {"XIDMPRECORD", tokens},
    {"READONLY", cluster},
    {"HOTKEYS", operators},
    {"COMMANDLOG", operators},
    {"LOLWUT", operators},
    {"MODULE", operators},
    {"REPLCONF", cluster},
    {"SFLUSH", deletes},
    {"SWAPDB", stays},
    {"MOVE", stays},
    {"TOUCH", expires},
    {"PUNSUBSCRIBE", channels},
    {"SUNSUBSCRIBE", channels},
    {"DEBUG", operators},
    {"READWRITE", cluster},
    {"ASKING", cluster},
    {"SYNC", copies},
    {"PSYNC", copies},
    {"DUMP", copies},
    {"RESTORE", copies},
    {"MIGRATE", copies},
    {"COPY", copies},
    {"PERSIST", expires},
    {"EXPIRETIME", expires},
    {"PEXPIRETIME", expires},
    {"EVAL_RO", scripts},
    {"EVALSHA_RO", scripts},
    {"FCALL_RO", scripts},
    {"UNSUBSCRIBE", channels},
    {"RESTORE-ASKING", copies},
};

static const char *advice_for(struct span name);

void command_print_unknown(struct buf *error, const struct resp_arg *arguments, uint32_t count)
{
    struct span name = arguments[0].value;
    buf_printf(error, "unknown command '");
    buf_append(error, name.ptr, min_u64(name.len, SHOWN_BYTES_MAX));
    buf_printf(error, "', with args beginning with: ");
    for (uint64_t i = 1, shown = 0; i < count && shown < SHOWN_BYTES_MAX; i++) {
        uint64_t len = min_u64(arguments[i].value.len, SHOWN_BYTES_MAX - shown);
        buf_append(error, "'", 1);
        buf_append(error, arguments[i].value.ptr, len);
        buf_append(error, "' ", 2);
        shown += len + 3;
    }
    const char *advice = advice_for(name);
    if (advice != NULL)
        buf_printf(error, "(%s)", advice);
}

/* Returns the advice for a command, or NULL if Redis doesn't have it either. All commands of Redis
 * and its modules that `known` lacks are for other data types. */
static const char *advice_for(struct span name)
{
    for (unsigned i = 0; i < sizeof known / sizeof known[0]; i++)
        if (text_is(name, known[i].name))
            return known[i].advice;
    return redis_has_command(name) ? values : NULL;
}
