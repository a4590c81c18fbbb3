/* A command about consumer groups, while it is under way: its arguments, and its questions to the
 * leaders of buckets. Each bucket keeps its own part of a group (bucketd/core/groups/types.h).
 *
 *   groups.c  XGROUP, XACK, XNACK
 *   acks.c    XACK beside appends, in a transaction
 *   read.c    XREADGROUP
 *   claims.c  XPENDING, XCLAIM, XAUTOCLAIM, and a consumer's own events
 *   info.c    XINFO GROUPS and CONSUMERS, INFO groups, XPENDING's summary */
#pragma once

#include "netd/commands/args/groups.h"
#include "netd/commands/lookup.h"

struct group_work;
typedef void group_step(struct group_work *work);

struct group_work {
    struct request *request;
    struct key key;           /* the key's text is as the client wrote it */
    struct buf key_text;      /* the key as buckets know it */
    struct msg_group_req req; /* the request to the buckets */
    struct buf places;        /* struct group_place: the events that it is about */
    struct buf packed;        /* places or a config, as they travel */
    struct buf tickets;       /* the packed tickets */
    bool wants_reasons;       /* XPENDING has REASONS */
    group_step *answered;     /* is called when all buckets have replied */

    /* Claims: */
    group_step *claimed;
    group_step *skip;   /* if set, it is called instead of replying with a bucket's error */
    struct buf entries; /* the events that were got, or their ids, as they are written */
    uint64_t entry_count;
    uint64_t wanted;           /* the most events to claim */
    uint64_t idle_ms;          /* XAUTOCLAIM's */
    struct group_place cursor; /* where XAUTOCLAIM goes on; number NO_EVENT: nowhere */

    struct group_reading *reading;         /* XREADGROUP's ... */
    group_step *release;                   /* ... and what ends it */
    void (*then)(struct request *request); /* INFO's */
    struct stream_report *report;          /* XINFO STREAM FULL's; `release` ends it */
    struct resp_arg arguments[];           /* copies: views into them last as long as the command */
};

/* Parses the arguments, and sends the first questions. */
typedef enum handled group_starter(struct group_work *work, struct args *args);
/* A command's handler. Unless `start` returns HANDLED_LATER, the work ends here. */
enum handled group_start(struct request *request, struct args *args, group_starter *start);
/* The reply is written: ends the work and the request. */
void group_end(struct group_work *work);
/* Ends the work, but not the request. */
void group_free(struct group_work *work);

/* Takes a key and a group's name. */
bool group_take_names(struct group_work *work, struct args *args);
void group_set_key(struct group_work *work, const struct key *key);
/* Takes tickets as long as there are any, and adds their events to work->places. Ids may not follow
 * them. False: one is wrong, and args->error says why. */
bool group_take_tickets(struct group_work *work, struct args *args);

/* Returns the number of the key's buckets, which begin at *ret_first. */
uint32_t group_buckets(const struct group_work *work, uint32_t *ret_first);
/* Sends work->req to each of them. */
void group_ask(struct group_work *work, group_step *answered);
/* The same with work->places: each bucket gets its own, sorted, and each place once. */
void group_ask_places(struct group_work *work, group_step *answered);
/* Returns the reply to the i-th of request->lookup_count questions, which must have succeeded. */
static inline const struct msg_group_reply *group_answer(const struct group_work *work, uint32_t i)
{
    return &work->request->lookups[i].answer.u.group_reply;
}
/* Returns false, and writes the error, if a bucket has failed. Otherwise *ret_outcome is
 * GROUP_DONE, or the first other outcome. */
bool group_outcome(struct group_work *work, uint64_t *ret_outcome);
/* Returns false, and writes the error, if a bucket has failed or an outcome isn't GROUP_DONE. */
bool group_succeeded(struct group_work *work);
/* Writes the error for an outcome, in the words of the command. */
void group_refuse(struct group_work *work, uint64_t outcome);
uint64_t group_sum(const struct group_work *work);

void group_write_id(struct buf *out, const struct key *key, struct group_place place);
/* Writes an event as an entry. From now on the client's other reads find it, too. */
void group_write_event(struct group_work *work, struct buf *out,
                       const struct rec_stored_event *event);

/* The same as [ticket, deliveries, fields]. The ticket has the token of work->req. */
void group_write_delivery(struct group_work *work, struct buf *out, const struct event_form *form,
                          const struct rec_stored_event *event, uint64_t deliveries);

/* --- claims.c --- */
/* Gives req.consumer again what it holds, from a place on and work->wanted events at most: fills
 * work->entries, and calls `claimed`. After an error it ends the request instead, or calls
 * work->skip. */
void group_claim_own(struct group_work *work, struct group_place from, group_step *claimed);

/* --- info.c --- */
/* Answers XPENDING without a range. */
void group_summarise(struct group_work *work);
/* XINFO GROUPS and CONSUMERS, behind the subcommand. */
enum handled group_info_groups(struct request *request, struct args *args);
enum handled group_info_consumers(struct request *request, struct args *args);
/* INFO: puts a line for each group into request->bytes, then calls `then`. */
void group_info_section(struct request *request, void (*then)(struct request *request));
