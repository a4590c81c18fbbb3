/* A blocking client of the supervisor's control socket, for the command line, webd and archived. */
#pragma once

#include "common/config.h"
#include "proto/messages.h"

/* The socket's name in run_dir. */
#define CONTROL_SOCKET "control.sock"
/* The usual time limit of a request. */
#define CONTROL_ANSWER_MS_MAX 10000U
/* The pause after a failed attempt to connect. */
#define CONTROL_REDIAL_MS 20U

struct control_client;

/* Connects to the node of this configuration. Each later request fails after answer_ms_max.
 * ERR_DOWN: nobody listens. ERR_CONFIG: run_dir is too long. ERR_IO: any other failure. Each of
 * these appends a line to `error`. */
enum err control_client_dial(const struct config *config, unsigned answer_ms_max,
                             struct control_client **ret_client, struct buf *error);
/* Replaces the connection by a new one, since a node closes it when it reloads. After an error
 * the old one stays. Only ERR_DOWN means that nobody listens. */
enum err control_client_redial(struct control_client *client);
void control_client_close(struct control_client *client);
/* Each later request fails after this time instead. */
void control_client_set_timeout(struct control_client *client, unsigned answer_ms_max);
/* Sends one request (x_req) and waits for its reply (x_reply), whose views are valid until the next
 * call. If the node refuses or doesn't reply, it prints why on stderr and returns false. */
bool control_client_ask(struct control_client *client, const struct msg *request,
                        struct msg *ret_answer);
/* Like control_client_ask, but returns the reason in *ret_refusal, valid until the next call. */
bool control_client_try(struct control_client *client, const struct msg *request,
                        struct msg *ret_answer, struct span *ret_refusal);
/* Waits until the node has exited, or returns false after timeout_ms. If the node sends
 * archive_incomplete meanwhile, its text is appended to `warning`. */
bool control_client_wait_end(struct control_client *client, uint64_t timeout_ms,
                             struct buf *warning);
