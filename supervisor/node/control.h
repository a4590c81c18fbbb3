/* The operator's socket: <run_dir>/control.sock. A program with nng asks there over a pair0 socket:
 * it sends one message of proto/messages_operator.def, without a frame's head, and gets one answer.
 * Several may be asked at once; the answers come in order. */
#pragma once

#include <uv.h>

#include "common/buf.h"
#include "common/log.h"
#include "proto/messages.h"

/* As the `change` of a change_req: turn on the replacement of lost nodes. The supervisor handles
 * it, so it lies outside enum node_change, which is what netd gets. */
#define CONTROL_AUTOREPLACE 100
/* The supervisor waits so long for netd to commit the plan of a split, or its cancellation. */
#define CONTROL_SPLIT_MS_MAX 30000U
/* The supervisor kills the trial of a reload after this time. */
#define CONTROL_TRIAL_MS_MAX 30000U
/* A command that gets this refusal gains nothing by asking again. */
#define CONTROL_WAITS_TO_JOIN "this node is empty, and waits to join the cluster of network.peers"

struct control;

/* Packs the answer to one request. False: control_answer follows with this token. */
typedef bool control_fn(void *ctx, const struct msg *request, uint64_t token, struct buf *answer);

/* NULL: logged. */
struct control *control_open(uv_loop_t *loop, const char *run_dir, control_fn *on_request,
                             void *ctx, const struct log *log);
/* answer: one packed message. A no-op where who asked has left meanwhile. */
void control_answer(struct control *control, uint64_t token, struct span answer);
/* Sends one packed message that nobody has asked for, as far as the sockets take it at once. */
void control_tell_all(struct control *control, struct span message);
/* Packs a refusal: an answer to any request. */
void control_refuse(struct buf *answer, const char *text);
