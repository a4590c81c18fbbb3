/* GENERATION/members/, the folder whose objects record the cluster's members. Errors are those of
 * storage.h. */
#pragma once

#include "archived/object/members.h"
#include "archived/storage/storage.h"

struct listed_members {
    struct members_name name;
    uint64_t bytes;
};

/* Zeroed is valid to release, and to read into. */
struct members_folder {
    struct buf objects;    /* struct listed_members, by ascending rank */
    struct members merged; /* of all intact objects */
    struct buf newest;     /* the record of the highest object; empty: that one isn't intact */
    char problem[STORAGE_ERROR_SIZE]; /* names an object that isn't intact; empty: all are */
};

struct storage_key members_key(uint64_t generation, const struct members_name *name);
/* Replaces *objects (struct listed_members), and sorts them by ascending rank. It needs no key. */
enum err members_list(struct storage *storage, uint64_t generation, struct buf *objects) MUST_CHECK;
/* Lists the folder, and reads all its objects into *folder. */
enum err members_read(struct storage *storage, uint64_t generation,
                      struct members_folder *folder) MUST_CHECK;
void members_folder_release(struct members_folder *folder);

/* Makes the folder record this archive_members record, in one object with the present key. */
enum err members_write(struct storage *storage, struct span record) MUST_CHECK;
/* Finds the generation that records this one's members. That is a predecessor until a split has
 * switched, and its new leader has recorded them. */
enum err members_find_generation(struct storage *storage, uint64_t generation,
                                 uint64_t *ret_generation) MUST_CHECK;
