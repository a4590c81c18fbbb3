/* The thread that downloads another node's object, to check that both nodes use the same storage
 * and key (archived/core/peer.h). Whatever the storage does, none of these functions waits for
 * it. */
#pragma once

#include "archived/core/peer.h"
#include "archived/storage/storage.h"

struct peer_reader;

struct peer_reader *peer_reader_new(struct access *access);
/* The first sample starts the thread, which never ends. `access` must have its key by now. */
void peer_reader_on_reply(struct peer_reader *reader, const struct msg_archive_reply *reply);
struct peer_check peer_reader_state(struct peer_reader *reader);
