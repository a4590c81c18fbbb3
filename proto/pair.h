/* How nng's pair0 sockets frame messages on a byte stream over IPC, so that any program with nng
 * can talk to our processes:
 *
 *   each side once    0 'S' 'P' 0   protocol, 2 bytes   0 0      the greeting
 *   each message      1   length, 8 bytes   the message          numbers are big-endian */
#pragma once

#include "common/bytes.h"
#include "common/err.h"

#define PAIR_GREETING_BYTES 8u
#define PAIR_HEAD_BYTES     9u

/* What one side has read so far: zeroed at the start of a stream. */
struct pair_reader {
    bool greeted;
};

struct span pair_greeting(void);
/* What stands before a message of this length. */
void pair_head(uint8_t head[static PAIR_HEAD_BYTES], uint64_t len);
/* Takes the next message off *input, and before the first one the greeting. ERR_AGAIN: it isn't
 * whole; what was taken counts. ERR_MAXSIZE: longer than len_max. ERR_CORRUPT: the other side isn't
 * a pair0 socket. */
enum err pair_next(struct pair_reader *reader, struct span *input, uint64_t len_max,
                   struct span *ret_message);
