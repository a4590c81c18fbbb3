/* One client: its reader, requests in order and output. Everything a turn produced for it is sent
 * at once at the turn's end. Its socket lies behind io.h. */
#pragma once

#include "common/buf.h"
#include "netd/clients/arrivals.h"
#include "netd/clients/channels.h"
#include "netd/clients/io.h"
#include "netd/clients/replies.h"
#include "netd/clients/seen.h"
#include "netd/clients/senders.h"
#include "netd/clients/strangers.h"
#include "netd/clients/transaction.h"
#include "netd/resp/resp.h"
#include "netd/subscriptions/subscription.h"

struct clients;

struct client {
    struct client *prev, *next; /* of all clients */
    struct client *dirty_next, *stalled_next;
    struct clients *clients;
    void *connection;  /* io.h's own */
    int fd;            /* as CLIENT LIST shows it */
    bool is_encrypted;
    bool wants_tls;    /* it is plain, and must not be: all that it gets is an error */
    int events;        /* enum client_event: what its socket is watched for */
    uint64_t id, since_ms, last_ms; /* loop time */
    struct resp_reader *reader;

    /* A parsed request that can't start yet. The reader must not be used meanwhile: these point
     * into it. */
    const struct resp_arg *held_args;
    uint32_t held_count;

    struct arrival arrival;
    struct replies replies;
    size_t out_sent;    /* of replies.out */
    uint64_t sent_ms;   /* loop time: when the socket took something of it last */
    uint64_t unread;    /* bytes of answers, as clients->unread has them */
    bool write_blocked; /* the socket took less than it was given */
    struct subscription *subscriptions;
    uint32_t subscription_count;
    struct channels channels;
    bool at_sentinel_port; /* it came in on network.sentinel_address */
    bool is_dismissed;     /* it is closed as soon as it is quiet */

    struct session session; /* unused where node.count is 1 */
    bool linearizable;      /* its reads are */
    int proto;
    bool proto_chosen; /* by HELLO, or by the configuration */
    struct transaction transaction;
    struct chain *chain; /* its latest chain of appends (netd/commands/chain.h); NULL: none */
    bool own_machine; /* it runs on this node's machine */
    bool on_trial;    /* all places are taken: it may stay if it is the operator */
    TAILQ_ENTRY(client) by_trial;
    const char *user;
    struct user *account;  /* whose rights count (accounts.h); NULL: may do everything */
    uint64_t account_mark; /* of the password that it gave */
    bool authenticated;    /* logged in, or nothing is asked; else it is a stranger */
    struct stranger stranger;
    uint32_t stranger_commands;
    uint64_t stranger_bytes; /* read from it */
    bool reads_as_former;    /* an unanswered read may have an earlier user's rights */
    bool no_more;            /* take no further requests: QUIT, protocol error, end of input */
    bool input_done;         /* no whole request is left in the reader */
    bool end_of_input;
    bool input_waited; /* in the socket, so nobody knows when it came */
    bool has_left; /* its input ended while it had been waiting: it has probably given up */
    bool closing;
    bool is_dirty, is_stalled, wake, push_blocked, is_trimmed;
    char name[256], lib_name[128], lib_version[32], address[64];
    const char *last_command;
};

/* address: of the connection's other end. */
struct client *client_new(struct clients *clients, void *connection, int fd, const char *address);
/* After io.h's `close`. */
void client_free(struct client *client);
/* Its socket is ready for these (enum client_event). True: input is wanted now. */
bool client_on_events(struct client *client, int events);
/* Where to read to: at least `least` bytes. */
uint8_t *client_input_room(struct client *client, size_t least, size_t *ret_room);
/* So many bytes were read into that room. 0: the input has ended. */
void client_on_input(struct client *client, size_t len);
/* It has sent so many more bytes. True: that is too much without a login. */
bool client_count_input(struct client *client, uint64_t bytes);
/* Ends it at the end of this turn; nothing more is read or written. */
void client_close(struct client *client);
/* It may stay, or it goes. */
void client_end_trial(struct client *client);
/* Something is to be written, or (wake) requests may be started again: at the end of this turn. */
void client_mark(struct client *client, bool wake);
/* Starts what requests the input holds and the limits allow. */
void client_process(struct client *client);
/* What is to be sent now. False: nothing. */
bool client_get_output(struct client *client, struct sending *ret_sending);
/* The socket took so much of it, or it is broken. */
void client_on_sent(struct client *client, const struct sending *sending);
/* There may be room in its output again: goes on with what waits for that. */
void client_go_on(struct client *client);
/* Lets go of what client_close ended. */
void client_reap(struct client *client);
/* Gives back the buffers of a client that was silent for a while. */
void client_trim(struct client *client, uint64_t now_ms);
/* It is silent in the middle of a command or a transaction, and others wait for the memory. */
void client_give_up(struct client *client);
/* A stop needn't wait for it: nothing is in flight, and nothing to be written. Nor does it wait for
 * a read that waits for an event, for a subscriber's pushes (it resumes with FROM), or for a client
 * that doesn't read its answers. */
bool client_is_quiet(const struct client *client);

/* Takes no further request, and closes once it is quiet, as at a stop. */
void client_dismiss(struct client *client);
/* Whether a read of it is queued, runs or blocks. */
bool client_has_reads(const struct client *client);

/* Its subscriptions to events and to channels. */
static inline uint32_t client_subscribed(const struct client *client)
{
    return client->subscription_count + client->channels.count;
}

/* The kind of Redis server that HELLO and INFO show to it. */
static inline const char *client_mode(const struct client *client)
{
    return client->at_sentinel_port ? "sentinel" : "standalone";
}

void client_set_limits(struct client *client);
void client_set_proto(struct client *client, int proto);
/* As it is before any HELLO. */
void client_reset_proto(struct client *client);
/* What its reads must see. */
enum consistency client_consistency(const struct client *client);
void client_end_subscription(struct client *client, struct subscription *subscription);
/* Those to channels, too. */
void client_end_subscriptions(struct client *client);
/* Pushes may be written: NULL where the output is full, or a reply stands in it that isn't whole
 * yet. */
struct buf *client_push_room(struct client *client);
/* How much of `wanted` bytes of answers it may leave unread: less, the more all clients do. */
uint64_t client_share(const struct client *client, uint64_t wanted);
/* A long reply can't be finished, and an error can't stand in the middle of one: closes. */
void client_break_reply(struct client *client);
/* A long reply may go on. If not, its request's `resume` is called when there is room again. */
bool client_has_room(const struct client *client);
