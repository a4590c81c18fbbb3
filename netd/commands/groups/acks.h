/* XACK in a transaction that appends: the events are acknowledged together with the appends, and
 * only if all of them are pending. */
#pragma once

#include "netd/commands/command.h"

/* Zeroed is empty. */
struct group_acks {
    struct buf commands; /* struct ack_command, one for each XACK */
    struct buf ids;      /* struct ack_id, of all of them */
    struct buf packed;   /* group_acks records, for the append */
    size_t answered;     /* commands whose replies were taken */
};

/* Takes the arguments of an XACK, which must outlive `acks`. HANDLED_PASSED: they are right. */
enum handled group_acks_add(struct group_acks *acks, const struct services *services,
                            struct args *args);
/* The same for an ACK of ECOMMIT. */
void group_acks_add_ticket(struct group_acks *acks, const struct key *key, struct span group,
                           const struct rec_group_ticket *ticket);
/* Fills `packed` for the request's appends. */
void group_acks_pack(struct group_acks *acks);
bool group_acks_are_in(const struct group_acks *acks, uint32_t partition);
/* Returns the next XACK's reply, once the transaction is stored. */
uint64_t group_acks_next_reply(struct group_acks *acks);
void group_acks_release(struct group_acks *acks);
