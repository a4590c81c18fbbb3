/* Checkpoints of ordered reads (proto/lineage.h). A restore starts all processes anew, so netd asks
 * for the store's lineage only once. */
#pragma once

#include "netd/commands/command.h"

/* Asks for the lineage with request->call, which the caller cancels if its client leaves. `done`
 * must pass the reply to checkpoints_take_lineage. */
void checkpoints_ask_lineage(struct request *request,
                             void (*done)(struct call *, const struct msg *));
/* Whether only a new poll of heads can tell that the store has reached the checkpoint. */
bool checkpoints_need_heads(const struct request *request, struct reader_checkpoint checkpoint);
/* The next three return false if they have written an error. */
bool checkpoints_take_lineage(struct request *request, const struct msg *reply);
bool checkpoints_accept(struct request *request, struct reader_checkpoint checkpoint);
/* Call it after that poll. It refuses a checkpoint of events that a rollback of the directory has
 * dropped. */
bool checkpoints_accept_position(struct request *request, struct reader_checkpoint checkpoint);
/* The pair `checkpoint` of a page that ends at this position. is_given: the client has named that
 * position, as a bare start or as the end of its range. */
void checkpoints_write(const struct request *request, struct buf *out, uint64_t position,
                       bool is_given);
