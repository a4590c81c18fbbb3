/* Prints one change on each line, also those of the bucket's own records, and a snapshot's timers.
 * Groups and consumers appear by their numbers, because the changes that name them may be in an
 * earlier segment. */
#include "supervisor/files/dump_groups.h"

#include <stdio.h>

#include "bucketd/core/groups/file.h"
#include "proto/filter.h"
#include "proto/split.h"
#include "supervisor/files/escaped.h"

static void print_change(const struct change *change, struct buf *out);
static void print_holding(const struct holding *holding, struct buf *out);
static void print_config(struct span packed, struct buf *out);
static void print_histories(struct span list, struct buf *out);
static void print_plan(struct span packed, struct buf *out);
static void print_ages(struct span list, struct buf *out);
static bool dump_timers(struct span bytes);

bool dump_changes(struct span changes)
{
    struct change_reader reader = changes_read(changes);
    struct buf line = {0};
    while (changes_next(&reader)) {
        line.len = 0;
        print_change(&reader.change, &line);
        printf("    group %u: %.*s\n", reader.change.group, (int)line.len, (const char *)line.ptr);
    }
    buf_release(&line);
    if (reader.at.bad)
        printf("    DAMAGED: a change of consumer groups can't be read\n");
    return !reader.at.bad;
}

int dump_groups_file(struct span bytes)
{
    struct snapshot_header header;
    if (bytes.len < sizeof header) {
        printf("DAMAGED: the file is too short\n");
        return 1;
    }
    memcpy(&header, bytes.ptr, sizeof header);
    printf("consumer groups behind idx %lu, chain %016lx\n", header.last_idx, header.last_chain);
    const struct groups_file_parts parts =
        groups_file_split(&header, span_of(bytes.ptr + sizeof header, bytes.len - sizeof header));
    const bool is_whole = dump_changes(parts.changes);
    return (parts.timers.len == 0 || dump_timers(parts.timers)) && is_whole ? 0 : 1;
}

static void print_change(const struct change *change, struct buf *out)
{
    if (change_has_partition(change->kind))
        buf_printf(out, "partition %u, ", change->place.partition);
    if (change_is_of_event(change->kind))
        buf_printf(out, "event %lu ", change->place.number);
    switch (change->kind) {
    case CHANGE_CREATE:
        buf_printf(out, "created, key ");
        escaped_print(out, change->key);
        buf_printf(out, ", name ");
        escaped_print(out, change->name);
        break;
    case CHANGE_LINEAGE:
        print_histories(change->histories, out);
        break;
    case CHANGE_DIVIDED:
        buf_printf(out, "no group, but a division has renumbered the erasure at idx %lu",
                   change->divided_idx);
        break;
    case CHANGE_PLAN:
        print_plan(change->plan, out);
        break;
    case CHANGE_COPIED:
        if (change->copied == UINT64_MAX)
            buf_printf(out, "no group, but entries of a split's parent follow");
        else
            buf_printf(out, "no group, but a split has copied its parent up to idx %lu",
                       change->copied);
        break;
    case CHANGE_AGES:
        print_ages(change->ages, out);
        break;
    case CHANGE_DESTROY:
        buf_printf(out, "destroyed");
        break;
    case CHANGE_NAME:
        buf_printf(out, "consumer %u is ", change->holding.holder);
        escaped_print(out, change->name);
        break;
    case CHANGE_FORGET:
        buf_printf(out, "consumer %u goes, and gives its events back", change->holding.holder);
        break;
    case CHANGE_NEXT:
        buf_printf(out, "goes on with event %lu", change->place.number);
        break;
    case CHANGE_CLEAR:
        buf_printf(out, "nothing is pending any more");
        break;
    case CHANGE_ADD:
    case CHANGE_WAIT:
    case CHANGE_HOLD:
        print_holding(&change->holding, out);
        break;
    case CHANGE_DONE:
        buf_printf(out, "acknowledged");
        break;
    case CHANGE_CONFIG:
        print_config(change->config, out);
        break;
    }
}

static void print_holding(const struct holding *holding, struct buf *out)
{
    if (holding->holder >= HOLDER_FIRST)
        buf_printf(out, "given to consumer %u", holding->holder);
    else
        buf_printf(out, holding->holder == HOLDER_PARKED ? "parked" : "waits");
    buf_printf(out, ", deliveries %lu", holding->deliveries);
    if (holding->due_ms != 0)
        buf_printf(out, holding_is_length(holding) ? ", delayed by %lu ms" : ", delayed until %lu",
                   holding->due_ms);
}

static void print_config(struct span packed, struct buf *out)
{
    struct rec_group_config config;
    struct rec_filter_word word;
    (void)group_config_read(packed, &config);
    buf_printf(out, "lease %lu, max deliveries %lu, backoff %lu to %lu%s", config.lease_ms,
               config.deliveries_max, config.backoff_first_ms, config.backoff_max_ms,
               config.by_stream ? ", ordered by stream" : "");
    for (const char *before = ", filter "; rec_next_filter_word(&config.filter, &word) == ERR_OK;
         before = " ") {
        buf_printf(out, "%s", before);
        escaped_print(out, word.kind == FILTER_ITEM ? span_str("item") : word.text);
    }
}

static bool dump_timers(struct span bytes)
{
    struct timer_table table = {0};
    const bool is_whole = timer_table_load(&table, bytes);
    printf("timers: %zu schedules, %zu streams with a retention%s\n",
           table.schedules.by_stream.count, table.retentions.by_stream.count,
           is_whole ? "" : "; DAMAGED: further ones can't be read");
    timer_table_clear(&table);
    return is_whole;
}

static void print_histories(struct span list, struct buf *out)
{
    buf_printf(out, "no group, but the store's lineage");
    for (struct rec_history history; rec_next_history(&list, &history) == ERR_OK;)
        buf_printf(out, "; history %lx shares up to position %lu", history.id, history.shared);
}

static void print_plan(struct span packed, struct buf *out)
{
    struct msg_split_plan plan;
    if (!split_plan_read(packed, &plan))
        buf_printf(out, "no group, but a malformed plan of a split");
    else
        buf_printf(out, "no group, but plan %lu of a split from %lu to %lu buckets%s", plan.number,
                   plan.parents, plan.children, plan.phase == SPLIT_CANCELLED ? ", cancelled" : "");
}

static void print_ages(struct span list, struct buf *out)
{
    buf_printf(out, "no group, but the ages of events");
    for (struct recorded_age age; recorded_age_next(&list, &age);)
        buf_printf(out, "; %u s up to %s %lu", age.age_s,
                   age.point < POSITION_OLD_END ? "idx" : "position", age.point);
}
