/* The operator's end of the control socket: blocking, for the command line. */
#pragma once

#include "common/config.h"
#include "proto/messages.h"

struct control_client;

/* ERR_DOWN: no node runs on this configuration's directory; a message went to stderr. */
enum err control_client_open(const struct config *config,
                             struct control_client **ret_client) MUST_CHECK;
/* For a caller that waits for a node to start: while none listens, this returns ERR_AGAIN without a
 * message. Each request fails after answer_ms_max. */
enum err control_client_probe(const struct config *config, unsigned answer_ms_max,
                              struct control_client **ret_client) MUST_CHECK;
void control_client_close(struct control_client *client);
/* Sends one request (x_req) and waits for its answer (x_reply), whose views are valid until the
 * next call. False: there is none, or a refusal; a message went to stderr. */
bool control_client_ask(struct control_client *client, const struct msg *request,
                        struct msg *ret_answer);
/* The same without a message: *ret_refusal says why, and is valid as long as the answer. */
bool control_client_try(struct control_client *client, const struct msg *request,
                        struct msg *ret_answer, struct span *ret_refusal);
/* Waits until the node has ended. False: it hasn't within timeout_ms. The text of an
 * archive_incomplete is added to `warning`. */
bool control_client_wait_end(struct control_client *client, uint64_t timeout_ms,
                             struct buf *warning);
