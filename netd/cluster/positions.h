/* When positions begin (docs/guides/order.md).
 *
 * The router proposes positions once the data has DATA_FORMAT_ORDER. Any command may raise that
 * format. This module does so only for a new store: all nodes know the format, and all buckets are
 * empty. So an upgraded store, also with an empty disk in it, can still be downgraded.
 *
 * A node with an empty disk finds that out by itself, any other at its first append. Appends wait
 * meanwhile, but not for long: a store that gets its first event while a node or a bucket is
 * missing counts as an upgraded one. */
#pragma once

#include "netd/cluster/formats.h"
#include "netd/routing/router.h"

enum positions_state {
    POSITIONS_UNDECIDED, /* the store may be new */
    POSITIONS_OFF,       /* positions stay off until the format is raised */
    POSITIONS_RAISING,   /* the nodes are still noting the format */
    POSITIONS_ON,
};

/* The result of asking all buckets whether they are empty. */
enum heads_found { HEADS_EMPTY, HEADS_EVENTS, HEADS_FAILED };

struct positions_config {
    struct formats *formats;
    struct router *router;
    bool had_log;        /* the disk wasn't empty when this netd started */
    uint64_t new_format; /* the format of a new store, if it is higher and all nodes know it */
    void *ctx;
    /* Asks all buckets whether they are empty. positions_on_heads follows, but not from within. */
    void (*ask_heads)(void *ctx);
};

struct positions {
    struct positions_config config;
    enum positions_state state;
    uint64_t format;        /* the format to raise */
    bool asking;            /* a poll of heads is under way */
    uint64_t ask_at_ms;     /* no poll begins before this time */
    uint64_t hold_until_ms; /* when appends stop waiting in this state; 0 if none has waited */
    bool holds;             /* an append has waited since the last news */
    bool news;
};

void positions_init(struct positions *positions, const struct positions_config *config,
                    uint64_t now_ms);
/* Call it before each append. If it returns false, the append must wait, and try again after
 * positions_take_news. */
bool positions_admit_append(struct positions *positions, uint64_t now_ms);
/* The cluster is still forming, and an append to this bucket must be refused. In the router's queue
 * it could become the first event, without a position. */
bool positions_refuse_append(const struct positions *positions, uint32_t bucket);
void positions_on_heads(struct positions *positions, enum heads_found found, uint64_t now_ms);
/* Call it about every 50 ms. */
void positions_tick(struct positions *positions, uint64_t now_ms);
/* Returns true if waiting appends should try again. */
bool positions_take_news(struct positions *positions);
/* New events get positions, and asking for one changes no format. */
bool positions_are_on(const struct positions *positions);
/* Whether positions are off, and will stay off unless a client asks for one. */
bool positions_are_off(const struct positions *positions);
