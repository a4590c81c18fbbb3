/* webd as a client of its node's netd: commands with a user's own login, and replies as JSON. */
#pragma once

#include <jansson.h>

#include "common/config.h"
#include "proto/client/commands.h"
#include "webd/sessions.h"

/* So long it may take to answer. */
#define NETD_S_MAX 5
/* Of a text in a reply, the browser gets so much. */
#define TEXT_BYTES_MAX 16384u
#define LIVE_BYTES_MAX 1024u

/* Connects, chooses RESP2 and logs in. NULL: *ret_error says why; *ret_refused: the login is wrong.
 */
struct resp_client *netd_open(const struct config *config, const struct login *login,
                              int seconds_max, char ret_error[static 256], bool *ret_refused);
void netd_close(struct resp_client *netd);
/* Whether programs on this machine need no login: the user default has no password. False: no
 * answer that tells. */
bool netd_ask_open(const struct config *config, bool *ret_is_open);
/* command: one that netd_is_command. Several may be sent before their replies are received. */
void netd_send(struct resp_client *netd, const json_t *command);
/* The reply is valid until the next one. False: it didn't come in time, and no later one will. */
bool netd_receive(struct resp_client *netd, struct span *ret_reply);
/* All bytes of an event's `field`, payload or metadata; the caller frees them. NULL: no such event,
 * or, if *ret_error isn't empty, no answer. */
char *netd_event_text(struct resp_client *netd, const char *event_id, const char *field,
                      size_t *ret_len, char ret_error[static 256]);
/* An array of up to 64 texts. */
bool netd_is_command(const json_t *json);
/* Its reply is one text with a line for each consumer group, and is needed whole. */
bool netd_is_info(const json_t *command);

/* What isn't UTF-8 becomes {"hex": ..., "bytes": all of them}, what is longer than bytes_max
 * {"text": its begin, "bytes": ...}, an error {"error": ...}. */
json_t *netd_reply_json(struct span reply, size_t bytes_max);
