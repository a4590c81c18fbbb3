/* Decides when this netd begins to give events positions (positions.h). It recognises a new store
 * by asking all buckets for their last positions, the *heads*. The state only advances:
 *
 *   UNDECIDED  becomes RAISING if the store is new, and OFF if it has events or an older node.
 *   OFF        becomes RAISING when something else has raised this node's format.
 *   RAISING    becomes ON when all live nodes have the format. The router then proposes positions.
 *
 * Appends are held back in UNDECIDED and RAISING, so that a new store's first event has a position,
 * but a wait ends after HOLD_MS_MAX. */
#include "netd/cluster/positions.h"

#include "common/data_format.h"

/* The links between new nodes take about a second, and their elections one more. */
#define HOLD_MS_MAX 3000U
/* The pause after a poll of heads that has failed. */
#define ASK_AGAIN_MS 250U

static bool has_format(const struct positions *positions);
static bool has_held_enough(const struct positions *positions, uint64_t now_ms);
static void advance(struct positions *positions, uint64_t now_ms);
static void find_out(struct positions *positions, uint64_t now_ms);
static void begin_new_store(struct positions *positions, uint64_t now_ms);
static void raise_format(struct positions *positions, uint64_t now_ms);
static void enter(struct positions *positions, enum positions_state state);

void positions_init(struct positions *positions, const struct positions_config *config,
                    uint64_t now_ms)
{
    *positions = (struct positions){.config = *config, .format = DATA_FORMAT_ORDER};
    if (config->formats->ready >= DATA_FORMAT_ORDER)
        enter(positions, POSITIONS_ON);
    else if (config->formats->peers == NULL && !config->had_log)
        begin_new_store(positions, now_ms); /* no other disk can have events */
}

bool positions_admit_append(struct positions *positions, uint64_t now_ms)
{
    if (positions->state == POSITIONS_ON)
        return true;
    /* The append may well fail while nodes are missing, so the store may still turn out new. */
    if (positions->state == POSITIONS_UNDECIDED && !has_format(positions) &&
        has_held_enough(positions, now_ms))
        return true;
    advance(positions, now_ms);
    if (positions->state == POSITIONS_ON || positions->state == POSITIONS_OFF ||
        has_held_enough(positions, now_ms))
        return true;
    if (positions->hold_until_ms == 0)
        positions->hold_until_ms = now_ms + HOLD_MS_MAX;
    positions->holds = true;
    return false;
}

bool positions_refuse_append(const struct positions *positions, uint32_t bucket)
{
    return positions->state == POSITIONS_UNDECIDED && !positions->config.had_log &&
           !router_bucket_was_led(positions->config.router, bucket);
}

void positions_on_heads(struct positions *positions, enum heads_found found, uint64_t now_ms)
{
    positions->asking = false;
    positions->ask_at_ms = now_ms + ASK_AGAIN_MS;
    if (positions->state != POSITIONS_UNDECIDED)
        return;
    if (found == HEADS_EMPTY) {
        begin_new_store(positions, now_ms);
    } else if (found == HEADS_EVENTS || positions->config.had_log) {
        /* Only the buckets of a new disk are likely to be just starting. */
        enter(positions, POSITIONS_OFF);
    }
}

void positions_tick(struct positions *positions, uint64_t now_ms)
{
    positions->news |= positions->holds;
    /* An upgrade alone raises nothing, not even in an empty store. */
    if (positions->state != POSITIONS_UNDECIDED || !positions->config.had_log ||
        has_format(positions))
        advance(positions, now_ms);
}

bool positions_take_news(struct positions *positions)
{
    bool news = positions->news;
    positions->news = false;
    positions->holds &= !news;
    return news;
}

bool positions_are_on(const struct positions *positions)
{
    return positions->state == POSITIONS_ON ||
           positions->config.formats->ready >= DATA_FORMAT_ORDER;
}

bool positions_are_off(const struct positions *positions)
{
    return !positions_are_on(positions) && !has_format(positions) &&
           (positions->state == POSITIONS_OFF ||
            (positions->state == POSITIONS_UNDECIDED && positions->config.had_log));
}

static bool has_format(const struct positions *positions)
{
    return positions->config.formats->own >= DATA_FORMAT_ORDER;
}

static bool has_held_enough(const struct positions *positions, uint64_t now_ms)
{
    return positions->hold_until_ms != 0 && now_ms >= positions->hold_until_ms;
}

static void advance(struct positions *positions, uint64_t now_ms)
{
    if (positions->state < POSITIONS_RAISING && has_format(positions))
        enter(positions, POSITIONS_RAISING);
    if (positions->state == POSITIONS_UNDECIDED)
        find_out(positions, now_ms);
    else if (positions->state == POSITIONS_RAISING)
        raise_format(positions, now_ms);
}

/* Begins a poll of heads when it may. Older programs can't read its request, close_req, so no
 * poll begins before all nodes have been heard. */
static void find_out(struct positions *positions, uint64_t now_ms)
{
    const struct positions_config *config = &positions->config;
    enum format_known known = formats_who_knows(config->formats, DATA_FORMAT_ORDER);
    if (known == KNOWN_NOT_BY_ALL || (known == KNOWN_BY_THOSE_HEARD && config->had_log)) {
        enter(positions, POSITIONS_OFF);
    } else if (known == KNOWN_BY_ALL && !positions->asking && now_ms >= positions->ask_at_ms) {
        if (positions->ask_at_ms == 0)
            positions->hold_until_ms = 0; /* the elections of a new cluster begin only now */
        positions->asking = true;
        config->ask_heads(config->ctx);
    }
}

static void begin_new_store(struct positions *positions, uint64_t now_ms)
{
    const struct positions_config *config = &positions->config;
    if (formats_who_knows(config->formats, config->new_format) == KNOWN_BY_ALL)
        positions->format = max_u64(positions->format, config->new_format);
    enter(positions, POSITIONS_RAISING);
    raise_format(positions, now_ms);
}

/* A position that this netd has learned shows that some node has found the format ready. */
static void raise_format(struct positions *positions, uint64_t now_ms)
{
    const struct positions_config *config = &positions->config;
    struct buf why = {0};
    if (formats_ask(config->formats, positions->format, now_ms, &why) == FORMAT_READY ||
        (has_format(positions) && router_clock(config->router)->position != 0))
        enter(positions, POSITIONS_ON);
    buf_release(&why);
}

static void enter(struct positions *positions, enum positions_state state)
{
    positions->state = state;
    positions->hold_until_ms = 0;
    positions->news = true;
    if (state == POSITIONS_ON)
        router_begin_positions(positions->config.router);
}
