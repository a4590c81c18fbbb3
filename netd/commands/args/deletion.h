/* The grammar of what trims and erases, with errors in Redis's words where it has them. Pure, and
 * with the conventions of args.h. */
#pragma once

#include "netd/commands/args.h"

/* XADD's options for trimming: whether the next argument begins one, taking it, and their end. */
bool args_is_trim_option(const struct args *args, const struct trim_args *trim);
bool args_trim_option(struct args *args, struct trim_args *trim);
bool args_end_trim(struct args *args, struct trim_args *trim);
/* XTRIM's arguments behind the key. */
bool args_xtrim(struct args *args, struct trim_args *ret_trim);

/* The version of an id that no event can have. */
#define NO_VERSION UINT64_MAX
/* Takes all further arguments as ids, and adds their versions (uint64_t), in their order. */
bool args_versions(struct args *args, struct buf *versions);
/* Sorts the versions, and drops duplicates and NO_VERSION, as deletion_ask requires. */
void versions_sort(struct buf *versions);
/* Returns the version's index in such a sorted list, or SIZE_MAX. */
size_t versions_find(struct span sorted, uint64_t version);
/* XDELEX's and XACKDEL's options. *ret_ids: the arguments that are ids. */
bool args_dequeue(struct args *args, bool *ret_acked, struct args *ret_ids);

/* XCFGSET's arguments behind the key. PERSIST leaves all fields 0. */
bool args_retention(struct args *args, struct rec_stream_retention *ret_retention);
/* EERASE's arguments behind the stream. The ask's versions are a view into `versions`. */
bool args_eerase(struct args *args, struct buf *versions, struct rec_deletion_ask *ret_ask);
