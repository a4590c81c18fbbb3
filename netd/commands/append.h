/* Sends the events that append commands have prepared in their request. */
#pragma once

#include "netd/commands/command.h"

/* What a transaction demands beside its events' versions, as in append_req. */
struct append_demands {
    struct span guards, conditions, acks;
    struct span request_id;
};

static inline uint64_t append_writer(const struct request *request)
{
    return request->append.writer != 0 ? request->append.writer : request->replies->client->id;
}
/* Checks an event, and packs it into the request. HANDLED_PASSED: nothing is wrong with it. */
enum handled append_add(struct request *request, const struct append_args *event,
                        struct buf *error);
/* HANDLED_PASSED: they can be sent. HANDLED_STALL: there is no room, try again later.
 * HANDLED_FAILED: the error's text is in services->error. */
enum handled append_check(struct request *request);
/* False: an append to this partition must stall its client. */
bool append_has_room(struct services *services, uint32_t partition);
/* demands: its views are valid until the answer. done: gets the answer, unless the client
 * has left; NULL: the command's own reply is written. */
void append_send(struct request *request, const struct append_demands *demands,
                 void (*done)(struct request *request, const struct msg *reply));
/* The answer has come to a request that is `writing`; is_new: its events were stored just now.
 * False: the client has left, and the request is gone. */
bool append_end(struct request *request, bool is_new);

/* --- append_replies.c --- */
/* The `write` functions of struct request_append, for EAPPEND, EMAPPEND and XADD. */
bool append_write_event(struct request *request, const struct msg_append_reply *reply);
bool append_write_events(struct request *request, const struct msg_append_reply *reply);
bool append_write_entry(struct request *request, const struct msg_append_reply *reply);
/* Writes the error that says why the request's events weren't stored. command: the one that the
 * refused event belongs to. */
void append_error(struct request *request, const struct command *command, const struct msg *reply);
