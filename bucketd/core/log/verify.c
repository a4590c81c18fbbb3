/* Checks a whole segment, and shows all that is in it: for rebuilding indexes, verify and dump. */
#include "bucketd/core/log/segment.h"

static void footer_compare(struct wal_pass *pass, const struct segment_footer *footer);

enum err wal_scan_segment(struct disk *disk, uint64_t segment, const struct format_salt *salt,
                          const struct wal_scan *scan, struct wal_scan_result *ret_result)
{
    char path[48], next_path[48];
    wal_data_path(segment, false, path);
    wal_data_path(segment + 1, false, next_path);
    struct wal_reader reader, next;
    enum err err = wal_reader_open(&reader, disk, path);
    if (err != ERR_OK)
        return err;
    const bool last = wal_reader_open(&next, disk, next_path) == ERR_NOTFOUND;
    wal_reader_close(&next);
    struct wal_front front;
    struct buf what = {0};
    struct wal_pass pass = {
        .reader = &reader, .salt = *salt, .config = scan->config, .scan = scan, .deep = true};
    pass.salt.segment = segment;
    err = scan->config != NULL
              ? wal_front_find(&reader, scan->config, segment, &front, &pass.state.next_seq, &what)
              : wal_front_read(&reader, &pass.salt, NULL, &front, &pass.state.next_seq, &what);
    if (err == ERR_OK) {
        pass.bucket_count = front.header.bucket_count;
        pass.partition_count = front.header.partition_count;
        pass.complete = front.sealed || !last;
        wal_pass_begin(&pass, &front);
        if (front.header_bad)
            wal_pass_problem(&pass, WAL_ROT, 0, "segment header");
        if (front.checkpoint_bad[0] || front.checkpoint_bad[1])
            wal_pass_problem(&pass, WAL_ROT, FORMAT_BLOCK, "checkpoint");
        if (!last && !front.sealed)
            wal_pass_problem(&pass, WAL_ROT, reader.size,
                             "no footer, though another segment follows");
        err = wal_pass_run(&pass);
        if (front.sealed)
            footer_compare(&pass, &front.footer);
    } else if (err == ERR_CORRUPT) {
        buf_append(&what, "", 1);
        wal_pass_problem(&pass, WAL_ROT, 0, (const char *)what.ptr);
    }
    *ret_result = (struct wal_scan_result){
        .header = front.header,
        .checkpoint = front.checkpoint,
        .sealed = front.sealed,
        .footer = front.footer,
        .data_end = pass.data_end,
        .batches = pass.batches,
        .entries = pass.entries,
        .events = pass.events,
        .last_idx = pass.state.last_idx,
        .last_term = pass.state.last_term,
        .last_chain = pass.state.last_chain,
        .stamps = pass.state.stamps,
        .problems = pass.problems,
    };
    if (pass.undo.configs_len > 0) {
        ret_result->config_idx = wal_undo_in_force(&pass.undo)->idx;
        ret_result->voters = wal_undo_in_force(&pass.undo)->voters;
    }
    wal_pass_release(&pass);
    buf_release(&what);
    wal_reader_close(&reader);
    return err;
}

static void footer_compare(struct wal_pass *pass, const struct segment_footer *footer)
{
    bool same = footer->batches == pass->batches && footer->entries == pass->entries &&
                footer->events == pass->events && footer->last_idx == pass->state.last_idx &&
                footer->last_batch == pass->state.batch_no &&
                footer->last_chain == pass->state.last_chain &&
                footer->first_idx == pass->first_idx;
    if (!same && pass->problems == 0)
        wal_pass_problem(pass, WAL_ROT, footer->data_end, "footer disagrees with the batches");
}
