/* The thread that keeps the cluster's list of members in the archive, while this node ships bucket
 * 0. Whatever the storage does, none of these functions waits for it. */
#pragma once

#include "archived/storage/access.h"

struct recorder;

struct recorder *recorder_new(struct access *access);
/* `record` is the archive_members that the archive is to have, or empty if that isn't this node's
 * task now. With a record, `access` must have its key. */
void recorder_tell(struct recorder *recorder, struct span record);
/* Copies the error of the last attempt, which is empty after a success. */
void recorder_get_error(struct recorder *recorder, char error[static STORAGE_ERROR_SIZE]);
