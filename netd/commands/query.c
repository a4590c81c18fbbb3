/* Handles EQUERY, which reads the events of one partition key that match a query
 * (docs/guides/tags.md).
 *
 * The query becomes a filter on a scan of the key's partition, which starts after or before a
 * position, exclusively. The reply has the position from which the next page goes on. With STATE it
 * also has a token, by which a later ECOMMIT notices erasures since the read. */
#include "netd/commands/args/query.h"
#include "netd/commands/block.h"
#include "netd/commands/commit/commit.h"
#include "netd/commands/range.h"

static enum handled start(struct request *request, const struct equery_args *equery);
static void write_head(struct request *request, struct buf *out, const struct lookup *lookup,
                       uint64_t count);

enum handled cmd_equery(struct request *request, struct args *args)
{
    struct equery_args equery = {.form = request->lookup.form};
    equery.form.kind = FORM_ORDER_MAP;
    enum handled handled = HANDLED_FAILED;
    if (args_equery(args, request->services->config->partition.count, &equery))
        handled = start(request, &equery);
    buf_release(&equery.query.filter);
    return handled;
}

static enum handled start(struct request *request, const struct equery_args *equery)
{
    range_set_filter(request, buf_span(&equery->query.filter));
    commit_begin_read(request, &equery->deciding);
    const struct key key = {.kind = KEY_PARTITION, .partition = equery->query.partition};
    struct lookup *lookup = lookups_new(request, 1);
    if (equery->reverse) /* no event has the position 0 */
        lookup_events(lookup, &key, max_u64(equery->position, 1) - 1, 0, true, equery->count);
    else
        lookup_events(lookup, &key, min_u64(equery->position + 1, POSITION_MAX), POSITION_MAX,
                      false, equery->count);
    lookup->scan.by_position = true;
    lookup->position = equery->position;
    lookup->form = equery->form;
    request->blocks = equery->block && !equery->reverse;
    request->expires_ms = block_until(request->services, equery->block_ms);
    range_read(request, NULL, write_head);
    return HANDLED_LATER;
}

/* Writes the reply up to its events. A backward read that has ended has no position to go on
 * from. */
static void write_head(struct request *request, struct buf *out, const struct lookup *lookup,
                       uint64_t count)
{
    reply_scan_begin(out, request->proto, 3U + request->decides, lookup->more, "position");
    if (lookup->scan.reverse && !lookup->more)
        resp_null(out, request->proto);
    else
        reply_position(out, lookup->position);
    if (request->decides)
        commit_write_token(out, request->proto, lookup);
    reply_scan_events(out, request->proto, count);
}
