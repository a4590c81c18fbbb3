/* Starts the reads in the global order of events: EPOSITION, and XRANGE, XREVRANGE, XREAD and ESCAN
 * with $all, $ce-, $et- or $tag-. Each command is parsed into the same `ordered_args`, which read.c
 * then runs. */
#include "netd/commands/order/ordered.h"

#include "netd/commands/block.h"
#include "netd/commands/order/read.h"

static enum handled start(struct request *request, const struct ordered_args *asked);
static bool check_projecting(struct args *args, struct ordered_args *asked);

bool ordered_is_asked(const struct command *command, struct args args)
{
    if ((command->flags & COMMAND_ORDERED) == 0)
        return false;
    while (command->key == 0 && args.left > 0 && !args_take_word(&args, "STREAMS"))
        args = (struct args){.at = args.at + 1, .left = args.left - 1};
    return args_is_ordered_key(&args);
}

enum handled cmd_eposition(struct request *request, struct args *args)
{
    if (!args_end(args))
        return HANDLED_FAILED;
    return start(request, &(struct ordered_args){.reply = ORDERED_POSITION, .after_end = true});
}

enum handled ordered_xrange(struct request *request, struct args *args, bool reverse)
{
    struct ordered_args asked = {.reply = ORDERED_XRANGE, .form = request->lookup.form};
    if (!args_ordered_key(args, &asked.key) || !args_id_range(args, reverse, &asked.range) ||
        !args_range_count(args, &asked.count))
        return HANDLED_FAILED;
    asked.form.kind = FORM_ORDER_ENTRY;
    return start(request, &asked);
}

enum handled ordered_xread(struct request *request, struct args *args,
                           const struct xread_args *xread)
{
    struct ordered_args asked = {.reply = ORDERED_XREAD,
                                 .range = {.to = POSITION_MAX},
                                 .count = xread->count <= 0 ? INT64_MAX : (uint64_t)xread->count,
                                 .form = request->lookup.form,
                                 .block = xread->block,
                                 .block_ms = (uint64_t)xread->block_ms};
    asked.form.kind = FORM_ORDER_ENTRY;
    if (!args_ordered_key(args, &asked.key))
        return HANDLED_FAILED;
    if (args_take_word(args, "+")) {
        asked.range = (struct order_range){.from = POSITION_MAX, .reverse = true};
        asked.count = 1;
    } else if (args_take_word(args, "$")) {
        asked.after_end = true;
    } else if (!args_lack_group_id(args) || !args_ids_after(args, &asked.range)) {
        return HANDLED_FAILED;
    }
    return start(request, &asked);
}

enum handled ordered_escan(struct request *request, struct args *args)
{
    struct ordered_args asked = {.reply = ORDERED_ESCAN};
    struct scan_args options = {.is_ordered = true, .form = request->lookup.form};
    enum handled handled = HANDLED_FAILED;
    options.form.kind = FORM_ORDER_MAP;
    if (args_ordered_key(args, &asked.key) && args_position_range(args, &asked.range) &&
        args_scan_options(args, false, &options)) {
        asked.filter = buf_span(&options.filter);
        asked.count = options.count;
        asked.form = options.form;
        asked.block = options.block && !asked.range.reverse;
        asked.block_ms = options.block_ms;
        asked.projecting = options.projecting;
        if (check_projecting(args, &asked))
            handled = start(request, &asked);
    }
    buf_release(&options.filter);
    return handled;
}

static enum handled start(struct request *request, const struct ordered_args *asked)
{
    ordered_read_start(request, asked);
    return HANDLED_LATER;
}

static bool check_projecting(struct args *args, struct ordered_args *asked)
{
    const struct projecting_args *options = &asked->projecting;
    if (asked->range.reverse && (options->has_checkpoint || options->wants_deletions ||
                                 options->wants_whole || options->reader.len > 0))
        return args_fail(args, "AFTER, DELETIONS, WHOLE and READER only read forwards");
    if (!options->has_checkpoint)
        return true;
    if (asked->range.from != 0)
        return args_fail(args, "AFTER says where the range begins: expected - as its start");
    asked->range.from = min_u64(options->checkpoint.position + 1, POSITION_MAX);
    return true;
}
