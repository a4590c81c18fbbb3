/* The grammar of the commands for consumer groups, with errors in Redis's words where it has them.
 * Pure; args.h tells how errors are returned.
 *
 * Under a key of all partitions an event has the id <partition>-<sequence + 1>, else <number>-1. */
#pragma once

#include "netd/commands/args.h"
#include "proto/groups.h"

/* The number in the place of an id that no event has. */
#define NO_EVENT UINT64_MAX

/* Any key that a group can have. */
bool args_group_key(struct args *args, uint32_t partition_count, struct key *ret_key);
bool args_group_name(struct args *args, struct span *ret_name);
/* Takes the name of a consumer that may get events, which can't begin with $. */
bool args_consumer(struct args *args, struct span *ret_name);
/* Takes the name of any holder of events, including GROUP_PARKED. */
bool args_holder(struct args *args, struct span *ret_name);

/* The id of one event. */
bool args_place(struct args *args, const struct key *key, struct group_place *ret_place);
/* A ticket is an id, an @, and the token of a delivery in hex. args_is_ticket writes no error. */
bool args_is_ticket(const struct args *args);
bool args_ticket(struct args *args, const struct key *key, struct rec_group_ticket *ret_ticket);
/* All further arguments, as struct group_place. */
bool args_places(struct args *args, const struct key *key, struct buf *places);
/* The first place behind an id. */
bool args_place_after(struct args *args, const struct key *key, struct group_place *ret_place);
/* The first place in a range, and the first one behind it: -, +, an id, or one that is left out. */
bool args_place_from(struct args *args, const struct key *key, struct group_place *ret_place);
bool args_place_to(struct args *args, const struct key *key, struct group_place *ret_place);

/* XNACK's arguments behind the group. *ret_ids: those that are ids. */
bool args_nack(struct args *args, struct msg_group_req *req, struct args *ret_ids);
/* XCLAIM's and XAUTOCLAIM's consumer and least idle time. */
bool args_claimer(struct args *args, const char *command, struct msg_group_req *req);
/* XCLAIM's ids and options. */
bool args_claim(struct args *args, const struct key *key, struct buf *places, uint64_t *flags);
/* XAUTOCLAIM's options. */
bool args_autoclaim(struct args *args, uint64_t *ret_count, uint64_t *flags);
