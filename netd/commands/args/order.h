/* The grammar of reads in the order of all events: their keys, ids and positions. Pure, and with
 * the conventions of args.h. */
#pragma once

#include "netd/commands/args.h"
#include "netd/order/merged_scan.h"

/* The next argument is $all, $ce-NAME, $et-NAME or $tag-TAG. Never an error. */
bool args_is_ordered_key(const struct args *args);
/* Takes such a key. */
bool args_ordered_key(struct args *args, struct key *ret_key);
/* Refuses $partition-N in a command that reads streams, and advises the command `instead`. Where
 * that is EPSUB, it also refuses $deletions-N. */
bool args_lack_partition(struct args *args, const char *instead);

/* False where a number that is given as a position is a time. */
bool args_position_is_no_time(struct args *args, uint64_t position);
/* An event's position, or its id. what: for the error's text. */
bool args_event_position(struct args *args, const char *what, uint64_t *ret_position);
/* ESCAN's start and end. */
bool args_position_range(struct args *args, struct order_range *ret_range);
/* XRANGE's start and end, or (reverse) XREVRANGE's end and start. */
bool args_id_range(struct args *args, bool reverse, struct order_range *ret_range);
/* XREAD's id: all events behind it. */
bool args_ids_after(struct args *args, struct order_range *ret_range);
