/* Reads and writes GENERATION/members/, where the archive records the cluster's membership list, so
 * that a restore knows which nodes may still run the store. Errors are those of storage.h.
 *
 * Each object has a whole list, and readers merge all objects. A writer merges its list with those
 * that it can read, uploads the result with a higher rank, and only then deletes the others. So a
 * deposed leader can't make the folder forget a member. */
#pragma once

#include "archived/object/members.h"
#include "archived/storage/storage.h"

struct listed_members {
    struct members_name name;
    uint64_t bytes;
};

/* A zeroed folder may be released, or read into. */
struct members_folder {
    struct buf objects;    /* struct listed_members, by ascending rank */
    struct members merged; /* the records of all intact objects */
    struct buf newest;     /* the highest object's record, or empty if it is unreadable */
    char problem[STORAGE_ERROR_SIZE]; /* describes an unreadable object, or is empty */
};

struct storage_key members_key(uint64_t generation, const struct members_name *name);
/* Replaces *objects (struct listed_members), and sorts them by ascending rank. It needs no
 * encryption key. */
enum err members_list(struct storage *storage, uint64_t generation, struct buf *objects);
/* Lists the folder, and reads all its objects into *folder. */
enum err members_read(struct storage *storage, uint64_t generation, struct members_folder *folder);
void members_folder_release(struct members_folder *folder);

/* Merges this archive_members record into the folder, and leaves one object under the current
 * key. */
enum err members_write(struct storage *storage, struct span record);
/* Finds the generation that records this one's members. That is a predecessor until a split has
 * switched, and its new leader has recorded them. */
enum err members_find_generation(struct storage *storage, uint64_t generation,
                                 uint64_t *ret_generation);
