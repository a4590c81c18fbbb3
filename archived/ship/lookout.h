/* The *lookout* lists the archive for generations other than the store's own. Only one thread may
 * call these functions. */
#pragma once

#include "archived/storage/access.h"
#include "common/log.h"
#include "proto/messages.h"

struct lookout;

/* The lookout lasts as long as the process. It announces each new finding on the eventfd. */
struct lookout *lookout_new(struct access *access, const struct log *log, int wake_fd);
/* Takes the store's generation and its ended split from the supervisor's reply. */
void lookout_on_reply(struct lookout *lookout, const struct msg_archive_reply *reply);
/* Begins a listing in the background if one is due. `stored_bytes` changes with each upload. */
void lookout_turn(struct lookout *lookout, uint64_t stored_bytes);
/* Sets left_generation and later_generation. */
void lookout_get(const struct lookout *lookout, struct rec_archive_checks *checks);
