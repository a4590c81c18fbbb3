/* The Sentinel channels that a connection has subscribed to, in that order. Pure. */
#pragma once

#include "common/buf.h"

/* Libraries take up to three, and Redis Sentinel's longest name has 33 bytes. */
#define CHANNELS_MAX    64U
#define CHANNEL_LEN_MAX 64U

/* Zeroed, it is empty. */
struct channels {
    struct buf names; /* each after a byte with its length */
    uint32_t count;
};

/* False: the name is too long, or there are too many. A name that is there stays as it is. */
bool channels_add(struct channels *channels, struct span name);
void channels_remove(struct channels *channels, struct span name);
bool channels_have(const struct channels *channels, struct span name);
/* There must be one. Valid until the next change. */
struct span channels_first(const struct channels *channels);
/* It is empty afterwards, and can be used again. */
void channels_release(struct channels *channels);
