/* Finds out which entries of a damaged segment are whole, and where it begins and ends. */
#include "bucketd/core/repair/salvage.h"

#include <stdlib.h>

/* Without its end the log is beyond repair, and one I/O error is no proof of that. */
#define OPEN_TRIES 3u

static enum err read_segment(struct salvage *salvage, struct disk *disk);
static void take_end(struct salvage *salvage, const struct wal_pass *pass,
                     const struct wal_front *front);
static enum err read_before(struct salvage *salvage, struct disk *disk);
static void read_behind(struct salvage *salvage, struct disk *disk);
static void on_entry(void *ctx, const struct wal_entry *entry);
static void on_record(void *ctx, uint64_t offset, const struct wal_record *record);
static void on_cut(void *ctx, uint64_t from_idx);
static void runs_cut(struct salvage_runs *runs, uint64_t from_idx);
static void runs_add(struct salvage_runs *runs, uint64_t idx);

void salvage_work(struct job *job, struct disk *disk)
{
    struct salvage *salvage = (struct salvage *)job;
    salvage->start.segment = salvage->segment;
    salvage->start.disk_id = salvage->disk_id;
    salvage->err = read_segment(salvage, disk);
    if (salvage->err == ERR_CORRUPT)
        salvage->err = read_before(salvage, disk);
    if (salvage->err == ERR_OK && !salvage->newest)
        read_behind(salvage, disk);
}

_Static_assert(offsetof(struct salvage, job) == 0, "a job is its salvage");

void salvage_release(struct salvage *salvage)
{
    free(salvage->start.state.next_seq);
    free(salvage->sure.list);
    free(salvage->perhaps.list);
    *salvage = (struct salvage){0};
}

/* ERR_CORRUPT: its beginning can't be read. Read errors behind the beginning count as damage. */
static enum err read_segment(struct salvage *salvage, struct disk *disk)
{
    const struct format_salt salt = wal_salt(&salvage->config, salvage->segment);
    struct wal_ends ends;
    struct wal_scan scan = {.ctx = salvage,
                            .on_entry = on_entry,
                            .on_record = on_record,
                            .on_cut = on_cut,
                            .ends = salvage->newest ? &ends : NULL};
    struct wal_reader reader = {0};
    struct wal_front front;
    struct wal_pass pass;
    enum err err = salvage->newest ? wal_ends_read(disk, &salt, &ends) : ERR_OK;
    if (err != ERR_OK)
        return err;
    err = wal_pass_open(&pass, &reader, disk, &salvage->config, salvage->segment, &scan, &front);
    if (err != ERR_OK)
        return err == ERR_NOTFOUND || err == ERR_IO ? ERR_CORRUPT : err;
    pass.complete = front.sealed || !salvage->newest;
    rewrite_start_take(&salvage->start, &salvage->config, &pass, &front);
    err = wal_pass_run(&pass);
    bool sound = err == ERR_OK && pass.rots == 0 && !front.header_bad && !front.checkpoint_bad[0] &&
                 !front.checkpoint_bad[1];
    salvage->whole = sound && (front.sealed || (salvage->newest && pass.state.last_idx > 0));
    if (err == ERR_OK)
        take_end(salvage, &pass, &front);
    else
        salvage->sure.len = salvage->perhaps.len = 0;
    wal_pass_close(&pass);
    return ERR_OK;
}

static void take_end(struct salvage *salvage, const struct wal_pass *pass,
                     const struct wal_front *front)
{
    if (front->sealed && pass->shortfall == NULL) {
        salvage->end_known = salvage->end_chain_known = true;
        salvage->end_idx = front->footer.last_idx;
        salvage->end_chain = front->footer.last_chain;
        salvage->whole = salvage->whole && pass->state.last_idx == salvage->end_idx &&
                         pass->state.last_chain == salvage->end_chain;
    } else if (salvage->newest && pass->hole_last != UINT64_MAX && pass->state.last_idx > 0) {
        salvage->end_known = true;
        salvage->end_idx = pass->state.last_idx;
        salvage->end_term = pass->state.last_term;
    }
}

/* The beginning can't be read, so it is taken from the end of the segment before. */
static enum err read_before(struct salvage *salvage, struct disk *disk)
{
    struct rewrite_start *start = &salvage->start;
    return wal_start_read(disk, &salvage->config, salvage->segment, &start->state, &start->config);
}

/* The end is taken from the next segment's checkpoint, even if this segment has an end of its own.
 */
static void read_behind(struct salvage *salvage, struct disk *disk)
{
    struct wal_scan scan = {.ctx = salvage};
    struct wal_reader reader = {0};
    struct wal_front front;
    struct wal_pass pass;
    enum err err = ERR_IO;
    for (unsigned i = 0; err == ERR_IO && i < OPEN_TRIES; i++)
        err = wal_pass_open(&pass, &reader, disk, &salvage->config, salvage->segment + 1, &scan,
                            &front);
    if (err != ERR_OK)
        return;
    if (salvage->end_known && (salvage->end_idx != front.checkpoint.last_idx ||
                               salvage->end_chain != front.checkpoint.last_chain))
        salvage->whole = false;
    salvage->end_known = salvage->end_chain_known = true;
    salvage->end_idx = front.checkpoint.last_idx;
    salvage->end_chain = front.checkpoint.last_chain;
    wal_pass_close(&pass);
}

static void on_entry(void *ctx, const struct wal_entry *entry)
{
    struct salvage *salvage = ctx;
    runs_add(&salvage->sure, entry->head->idx);
    /* An earlier entry with the same idx must have been cut. */
    runs_cut(&salvage->perhaps, entry->head->idx);
    runs_add(&salvage->perhaps, entry->head->idx);
}

static void on_record(void *ctx, uint64_t offset, const struct wal_record *record)
{
    struct salvage *salvage = ctx;
    (void)offset;
    if (record->kind == RECORD_CUT)
        runs_cut(&salvage->perhaps, record->from_idx);
}

/* Entries from from_idx on were cut, or may have been. */
static void on_cut(void *ctx, uint64_t from_idx)
{
    struct salvage *salvage = ctx;
    runs_cut(&salvage->sure, from_idx);
}

static void runs_cut(struct salvage_runs *runs, uint64_t from_idx)
{
    while (runs->len > 0 && runs->list[runs->len - 1].first >= from_idx)
        runs->len--;
    if (runs->len > 0 && runs->list[runs->len - 1].last >= from_idx)
        runs->list[runs->len - 1].last = from_idx - 1;
}

static void runs_add(struct salvage_runs *runs, uint64_t idx)
{
    if (runs->len > 0 && runs->list[runs->len - 1].last + 1 == idx) {
        runs->list[runs->len - 1].last = idx;
        return;
    }
    if (runs->len == runs->cap) {
        runs->cap = runs->cap == 0 ? 8 : runs->cap * 2;
        runs->list = realloc(runs->list, runs->cap * sizeof *runs->list);
        ASSERT(runs->list != NULL);
    }
    runs->list[runs->len++] = (struct salvage_run){.first = idx, .last = idx};
}
