/* Raises the data format across the cluster, only on demand (formats.h):
 *
 * 1. A command asks for a format. It is refused if some node's program doesn't know that format, or
 *    if some node hasn't been heard since this one started.
 * 2. The supervisor is asked to write the format into meta.json. Other nodes hear of it, and ask
 *    their own supervisors.
 * 3. The format is *ready* when this node and all live nodes have written it. The command waits
 *    until then, and is refused after wait_ms_max.
 *
 * The formats `own` and `ready` only rise, and `ready` never exceeds `own`. */
#include "netd/cluster/formats.h"

#include "common/data_format.h"

static enum format_answer ask_nodes(const struct formats *formats, uint64_t format,
                                    struct buf *error);
static bool get_node(const struct formats *formats, uint32_t node, struct peer_info *ret_info);
static void explain_older(uint32_t node, const struct peer_info *info, struct buf *error);
static void explain_wait(const struct formats *formats, uint64_t format, struct buf *error);

void formats_init(struct formats *formats, struct peers *peers, uint64_t own, uint64_t wait_ms_max)
{
    *formats = (struct formats){.peers = peers,
                                .own = own,
                                .ready = own,
                                .needed = own,
                                .asked = own,
                                .wait_ms_max = wait_ms_max};
}

enum format_answer formats_ask(struct formats *formats, uint64_t format, uint64_t now_ms,
                               struct buf *error)
{
    if (format <= formats->ready)
        return FORMAT_READY;
    enum format_answer answer = ask_nodes(formats, format, error);
    if (answer == FORMAT_REFUSED)
        return answer;
    formats->needed = max_u64(formats->needed, format);
    if (answer == FORMAT_READY && formats->own >= format) {
        formats->ready = format;
        formats->since_ms = 0;
        if (formats->peers != NULL)
            peers_send_format(formats->peers, format);
        return FORMAT_READY;
    }
    /* The wait starts anew after a long pause, because the commands that waited before have
     * left. */
    if (formats->since_ms == 0 || now_ms - formats->waited_ms > formats->wait_ms_max)
        formats->since_ms = now_ms;
    formats->waited_ms = now_ms;
    if (now_ms - formats->since_ms > formats->wait_ms_max) {
        explain_wait(formats, format, error);
        return FORMAT_REFUSED;
    }
    formats->waits = true;
    return FORMAT_WAIT;
}

/* Checks the other nodes' formats. Once this node has raised its own, nodes that know less have no
 * session with it any more, so only the live ones count then. */
static enum format_answer ask_nodes(const struct formats *formats, uint64_t format,
                                    struct buf *error)
{
    enum format_answer answer = FORMAT_READY;
    struct peer_info info;
    for (uint32_t node = 0; formats->peers != NULL && node < peers_count(formats->peers); node++) {
        if (!get_node(formats, node, &info))
            continue;
        if (formats->own < format && info.boot == 0) {
            buf_printf(error,
                       "node %u hasn't been reachable since this one was started: this needs %s or "
                       "newer on all nodes",
                       node, data_format_version((unsigned)format));
            return FORMAT_REFUSED;
        }
        if (formats->own < format && info.knows < format) {
            explain_older(node, &info, error);
            return FORMAT_REFUSED;
        }
        if (info.alive && info.format < format)
            answer = FORMAT_WAIT;
    }
    return answer;
}

/* A node that was removed and has left stays in the list, but is never heard again. */
static bool get_node(const struct formats *formats, uint32_t node, struct peer_info *ret_info)
{
    return peers_get_node(formats->peers, node, ret_info) &&
           (ret_info->alive || !ret_info->removed);
}

bool formats_are_known(const struct formats *formats, uint64_t format, struct buf *error)
{
    struct peer_info info;
    for (uint32_t node = 0; formats->peers != NULL && node < peers_count(formats->peers); node++)
        if (get_node(formats, node, &info) && info.boot != 0 && info.knows < format) {
            explain_older(node, &info, error);
            return false;
        }
    return true;
}

enum format_known formats_who_knows(const struct formats *formats, uint64_t format)
{
    enum format_known known = KNOWN_BY_ALL;
    struct peer_info info;
    for (uint32_t node = 0; formats->peers != NULL && node < peers_count(formats->peers); node++) {
        if (!get_node(formats, node, &info))
            continue;
        if (info.boot == 0)
            known = KNOWN_BY_THOSE_HEARD;
        else if (info.knows < format)
            return KNOWN_NOT_BY_ALL;
    }
    return known;
}

static void explain_older(uint32_t node, const struct peer_info *info, struct buf *error)
{
    buf_printf(error, "node %u runs %.*s: upgrade it first", node, (int)info->version.len,
               (const char *)info->version.ptr);
}

static void explain_wait(const struct formats *formats, uint64_t format, struct buf *error)
{
    struct peer_info info;
    uint32_t node = 0;
    while (formats->own >= format && formats->peers != NULL && node < peers_count(formats->peers) &&
           !(peers_get_node(formats->peers, node, &info) && info.alive && info.format < format))
        node++;
    if (formats->own < format)
        buf_printf(error, "this node can't write its meta.json: its log says why");
    else
        buf_printf(error, "node %u can't write its meta.json: its log says why", node);
}

uint64_t formats_take_question(struct formats *formats)
{
    uint64_t heard = formats->peers != NULL ? peers_format_heard(formats->peers) : 0;
    uint64_t wanted = max_u64(formats->needed, min_u64(heard, DATA_FORMAT));
    if (wanted <= formats->asked)
        return 0;
    formats->asked = wanted;
    return wanted;
}

void formats_on_raised(struct formats *formats, uint64_t format)
{
    formats->own = max_u64(formats->own, format);
    formats->news = true;
    if (formats->peers != NULL)
        peers_set_format(formats->peers, formats->own);
}

void formats_tick(struct formats *formats)
{
    formats->news |= formats->waits;
}

bool formats_take_news(struct formats *formats)
{
    bool news = formats->news;
    formats->news = false;
    formats->waits &= !news;
    return news;
}
