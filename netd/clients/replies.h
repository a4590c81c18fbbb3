/* The answers of one connection, in the order of its commands. A request stands in the queue from
 * its arguments until its reply has its turn: the first one writes into the connection's output,
 * any other into a buffer of its own. Requests are pooled: no allocation in steady state. Pure. */
#pragma once

#include <sys/queue.h>

#include "common/hash_index.h"
#include "common/histogram.h"
#include "common/limits.h"
#include "netd/resp/events.h"
#include "netd/routing/call.h"
#include "netd/routing/scan_cursor.h"

struct client;
struct command;
struct exec;
struct filter;
struct group_work;
struct holds_task;
struct ordered_read;
struct replies;
struct services;
struct subscription;
struct wait;

/* Appends and reads of one connection never overlap, so that its commands take effect in the order
 * sent within each bucket. A barrier waits until nothing is in flight. Appends overlap each other,
 * because the router and the bucket keep their order, unless one takes several steps (`has_steps`).
 * The requests of decisions (`decides`) overlap each other even so, so that callers can share a
 * connection: ECOMMIT checks whatever a read with STATE has missed, and waits only for earlier
 * commits on its own keys (netd/commands/commit/commit.h). */
enum command_class { CLASS_LOCAL, CLASS_APPEND, CLASS_READ, CLASS_BARRIER };

/* One question to a bucket. Begins with what is set or looked at in each request. */
struct lookup {
    /* Ranges of events: */
    struct event_form form;
    struct scan_cursor scan;   /* what is left of the range */
    bool new_only;             /* none of those that are there now */
    bool more;                 /* there are further ones in the range */
    struct buf body;           /* the events, written as the command answers them */
    uint64_t seen;             /* the watermark of the last answer */
    uint64_t position;         /* of the event that was found, or the last one covered */
    uint64_t first;            /* of a stream, by the last answer: versions below are trimmed */
    uint64_t remaining, found; /* still wanted; answered so far */
    size_t key_at;             /* in request->bytes: the key as the client wrote it */

    struct request *request;
    struct call call;
    uint32_t bucket;
    uint32_t partition; /* LOOKUP_BUCKET: it is about the bucket as a whole */
    struct msg answer;  /* without its lists and texts */
    uint8_t stream[STREAM_ID_LEN_MAX];
};
#define LOOKUP_BUCKET UINT32_MAX

/* An append: prepared by its command, sent by append.c. Its events are in request->bytes. */
struct request_append {
    bool given_id;   /* a client chose an event's id, or a token for it */
    bool given_key;  /* ... or a partition key */
    bool must_exist; /* XADD's NOMKSTREAM */
    bool several_keys; /* of a transaction: its errors name the stream */
    bool is_link;      /* of a chain: netd/commands/chain.h */
    uint32_t partition;
    uint32_t tag_count; /* of all its events */
    uint64_t event_count;
    uint64_t writer; /* append_req's `connection`; 0: its client's id */
    struct uuid partition_key;
    const char *refusal_code; /* of a deferred refusal (netd/commands/policy.h); NULL: none */
    /* Writes the reply. False: the bucket's answer can't be read. */
    bool (*write)(struct request *request, const struct msg_append_reply *reply);
    void (*done)(struct request *request, const struct msg *reply);
};

/* Ranges of events, one for each lookup: netd/commands/range.h. */
struct request_range {
    bool whole;           /* a range is answered whole, however long */
    uint32_t at;          /* the range that is written now */
    uint64_t found_bytes; /* of all ranges, so far */
    void (*begin)(struct request *request, struct buf *out, uint32_t found);
    void (*head)(struct request *request, struct buf *out, const struct lookup *lookup,
                 uint64_t count);
    void (*then)(struct request *request); /* it writes the reply, in place of these two */
};

/* One command of a client. */
struct request {
    struct request *next; /* in the queue, or in the pool */
    struct request_pool *pool;
    struct replies *replies; /* NULL: the client went away; the answer is dropped */
    enum command_class class;
    enum command_class timed_as; /* appends and reads have histograms; at first its class */
    int proto;
    uint64_t read_ns; /* when its last byte was read; 0: its time isn't measured */
    bool done;
    bool decides;       /* see request_mark_deciding */
    bool has_steps;     /* see request_mark_steps */
    bool has_level;     /* its lookups have `level`, whatever its connection has chosen */
    enum consistency level;
    struct buf out;     /* the reply, where it has to wait */
    size_t reply_start; /* where it begins in the buffer that request_out gave */
    /* What the command sets, where it needs it. */
    void (*resume)(struct request *request); /* once, when the request is the first one */
    void (*sent)(struct request *request);   /* the reply is in the output, others may follow it */
    void (*cancel)(struct request *request); /* the client went away */

    /* The rest is the command's own. */
    const struct command *command;
    struct services *services;
    struct buf bytes; /* appends: new_event records, as they travel; reads: what is kept of the
                         arguments */

    /* What only one kind of command has. All zeros at first. */
    union {
        struct request_append append;
        struct request_range range;
        struct subscription *subscription; /* ESUB, EPSUB */
        struct ordered_read *ordered;      /* in the order of all events */
        struct holds_task *holds_task;     /* ETRANSACTIONS */
        LIST_ENTRY(request) in_inquiry;    /* ESTATUS */
        uint64_t info_sections;            /* INFO */
        uint64_t virtual_keys;             /* EXISTS: those that always do */
        uint8_t deletion_kind; /* enum deletion_kind */
        uint8_t find_what;     /* enum find_what */
    };

    /* What changes a bucket: an append, a deletion, a group's delivery. */
    struct call call;
    bool writing;     /* it is on its way, and goes on if the client leaves */
    struct buf trims; /* of an append: deletion_ask records */
    struct buf note;  /* of an append: its deferred refusal's text, or else its chain's guard */

    /* These run other kinds of commands as their steps. */
    struct exec *exec;
    struct group_work *group;

    /* Reads: most have one lookup (below), others an array of them. */
    struct lookup *lookups;
    uint32_t lookup_count, lookups_sent, lookups_left;
    uint64_t kept_bytes;  /* see request_keep */
    uint64_t wide_bytes;  /* see lookups_have_room */
    uint64_t deadline_ms; /* of each; 0: network.request_timeout_ms after it is sent */
    void (*lookup_done)(struct call *call, const struct msg *reply);
    void (*answered)(struct request *request); /* all lookups are */
    struct filter *filter;                     /* of a range, the only one; NULL: all events */

    /* BLOCK: what it waits for, once there was nothing. */
    bool blocks;         /* range_read counts it in replies->blocked */
    uint64_t expires_ms; /* loop time; 0: it waits as long as it takes */
    struct wait *wait;
    bool asleep; /* it is in services->blocked */
    struct request *blocked_prev, *blocked_next;
    void (*again)(struct request *request);
    void (*expired)(struct request *request);

    /* Last, because it is large: appends use what is before it, and thousands are under way at a
     * time. */
    struct lookup lookup;
};

/* Errors that were answered, by their first word. */
#define ERROR_CODES_MAX 64u
struct error_count {
    const char *code;
    uint64_t count;
};

/* What all connections share. */
struct request_pool {
    struct request *first;
    uint32_t count;
    uint64_t errors; /* answered since the start */
    struct error_count codes[ERROR_CODES_MAX];
    struct buf answered; /* struct answered: since the last replies_sent */
    struct histogram append_times, read_times;
};

/* Of one connection, or of one EXEC. */
struct replies {
    struct client *client;
    struct request_pool *pool;
    /* A reply is finished. moved: the output has grown; else it waits for those before it. */
    void (*on_done)(struct replies *replies, bool moved);
    uint64_t bytes_max; /* of an EXEC: what all replies may have; 0: the client reads them */
    bool open;        /* the first request has written a part of its reply: nobody else may write */
    uint32_t blocked; /* requests that may wait for an event: what follows waits for them */
    struct request *first, *last;
    uint32_t pending;       /* requests in the queue */
    uint32_t in_flight[4];  /* by command_class */
    uint32_t deciding[4];   /* of these */
    uint32_t with_steps;    /* of the deciding appends */
    /* The partition keys of those that may take two phases. Their entries are the requests'. */
    struct hash_index commit_keys;
    uint64_t waiting_bytes; /* replies that wait for their turn, and what reads keep meanwhile */
    uint64_t read_ns;       /* when the input was read that holds the next request; 0: unknown */
    uint64_t read_bytes;    /* expected of each read in flight: what recent ones had at most */
    struct buf out;         /* what may be sent */
};

/* A request of this class can't be started before others are answered. */
bool replies_must_wait(const struct replies *replies, enum command_class class);
/* The same for a read or an append that will be marked as deciding. */
bool replies_must_wait_to_decide(const struct replies *replies, enum command_class class);
/* The client went away: drops its requests. Appends that are in flight go on, and their answers are
 * dropped. */
void replies_abandon(struct replies *replies);
/* The client has probably given up: each read that hasn't begun its reply gets an error. */
void replies_drop_reads(struct replies *replies);

/* A request is finished, and its reply will leave with the next output. */
void replies_answered(struct request *request);
/* All finished answers have left: measures how long they took. */
void replies_sent(struct request_pool *pool, uint64_t now_ns);
/* An answer is an error that begins with this word. */
void replies_count_error(struct request_pool *pool, const char *code);

struct request *request_new(struct replies *replies, enum command_class class, int proto);
/* It is an ECOMMIT, or a read with STATE. */
static inline void request_mark_deciding(struct request *request)
{
    request->decides = true;
    request->replies->deciding[request->class]++;
}
/* The request is an ECOMMIT that a later append could overtake on the way to its bucket. */
static inline void request_mark_steps(struct request *request)
{
    request->has_steps = true;
    request->replies->with_steps++;
}
/* A read keeps so much more memory until it ends. That slows its connection down as unsent replies
 * do. */
static inline void request_keep(struct request *request, uint64_t bytes)
{
    request->kept_bytes += bytes;
    request->replies->waiting_bytes += bytes;
}
static inline void request_keep_nothing(struct request *request)
{
    if (request->kept_bytes > 0 && request->replies != NULL)
        request->replies->waiting_bytes -= request->kept_bytes;
    request->kept_bytes = 0;
}
/* Where the reply goes. What is written in one go stays together; ask again after anything else
 * ran. */
struct buf *request_out(struct request *request);
/* Writes "-CODE text"; request_fail also ends the request. */
void request_error(struct request *request, const char *code, struct span text);
void request_fail(struct request *request, const char *code, struct span text);
/* Writes what a bucket refused, or that its answer can't be read; request_fail_reply also ends the
 * request. */
void request_error_reply(struct request *request, const struct msg *reply);
void request_fail_reply(struct request *request, const struct msg *reply);
/* The newest request of its client wasn't started after all. */
void request_withdraw(struct request *request);
/* The reply is written: it leaves when its turn has come. */
void request_done(struct request *request);
/* The first request goes on, if it has asked for that by `resume`. */
void replies_resume(struct replies *replies);
