/* Tells corruption from a write in progress, which looks the same, but not for long. */
#include "supervisor/files/whole_end.h"

#include <unistd.h>

#include "bucketd/core/log/segment.h"

#define WRITE_S 1u /* a node's write is whole after this time */

static enum err look(struct disk *disk, const struct wal_config *config, uint64_t segment,
                     struct whole_end *ret, bool *ret_torn)
{
    const struct format_salt salt = wal_salt(config, segment);
    struct wal_ends ends;
    const struct wal_scan scan = {.ends = &ends};
    struct wal_reader reader;
    struct wal_front front;
    struct wal_pass pass;
    enum err err = wal_ends_read(disk, &salt, &ends);
    if (err == ERR_OK)
        err = wal_pass_open(&pass, &reader, disk, config, segment, &scan, &front);
    if (err != ERR_OK)
        return err;
    pass.deep = false;
    pass.complete = front.sealed;
    err = wal_pass_run(&pass);
    *ret = (struct whole_end){
        .sealed = front.sealed, .end = pass.data_end, .shortfall = pass.shortfall};
    *ret_torn = pass.torn_bytes > 0;
    wal_pass_close(&pass);
    return err;
}

enum err whole_end_find(struct disk *disk, const struct wal_config *config, uint64_t segment,
                        struct whole_end *ret)
{
    bool torn = false;
    enum err err = look(disk, config, segment, ret, &torn);
    if (err != ERR_OK || !torn)
        return err;
    uint64_t before = ret->end;
    sleep(WRITE_S);
    err = look(disk, config, segment, ret, &torn);
    ret->damaged = torn && ret->end == before;
    return err;
}

enum err whole_end_look(struct disk *disk, const struct wal_config *config, uint64_t segment,
                        struct whole_end *ret)
{
    bool torn = false;
    return look(disk, config, segment, ret, &torn);
}
