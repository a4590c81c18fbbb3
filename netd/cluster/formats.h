/* Keeps the members of a store at one data format (common/data_format.h), without any command.
 *
 * 1. This node takes the newest format that all members know, or a newer one that another member
 *    has taken. Its supervisor writes the number into meta.json.
 * 2. The other nodes hear of it, and do the same.
 * 3. Appends wait until all live nodes have written it, so that no node goes on storing events in
 *    the old way after others have begun with the new one. A node that is down isn't waited for,
 *    and one that can't write the number only for FORMATS_WAIT_MS_MAX.
 *
 * The replicas of a node trust its meta.json. So whether appends wait or not, a node takes nothing
 * from a peer before it has written the format that the peer sends (peers_send_format). */
#pragma once

#include "netd/peers/peers.h"

#define FORMATS_WAIT_MS_MAX 3000U

struct formats {
    struct peers *peers;    /* NULL on a single node */
    uint64_t knows;         /* the newest format of this program */
    uint64_t own;           /* the data directory's format, as the supervisor has said */
    uint64_t wanted;        /* the format of step 1 */
    uint64_t asked;         /* the highest format that the supervisor was asked for */
    uint64_t wait_until_ms; /* when appends stop waiting for `own`; 0 until they begin to */
    bool appends_wait;
    bool has_wait_ended; /* since the last formats_take_news */
};

void formats_init(struct formats *formats, struct peers *peers, uint64_t own, uint64_t knows);
/* Call it when a session with a node begins, and about every 50 ms. */
void formats_update(struct formats *formats, uint64_t now_ms);
/* Returns the format that the supervisor must be asked for now, or 0. */
uint64_t formats_take_question(struct formats *formats);
/* The supervisor has written this format. */
void formats_on_raised(struct formats *formats, uint64_t format, uint64_t now_ms);
/* Returns true if waiting appends should try again. */
bool formats_take_news(struct formats *formats);
