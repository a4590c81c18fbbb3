/* The data directory as the supervisor sees it: made where it doesn't exist, locked against a
 * second node, its run directory checked and tidied, and a durable source of numbers that are
 * never used twice. */
#pragma once

#include "common/config.h"
#include "common/datadir_write.h"
#include "proto/split.h"

/* In it a restore makes what will be the data directory. */
#define DATADIR_RESTORE_DIR "restoring"

/* `sierradb archive restore` restores into the first, and then gives it the second name. A start
 * replaces its own data by that (supervisor/files/restored.h). */
#define DATADIR_INCOMING_DIR ".incoming"
#define DATADIR_RESTORED_DIR ".restored"

struct datadir;

/* Takes the locks before it changes anything else. ERR_LOCKED: another node runs here (error
 * names its pid); ERR_CONFIG, ERR_IO: *error says what is wrong. */
enum err datadir_open(const struct config *config, struct datadir **ret_datadir,
                      struct buf *error);
/* Gives the locks back. */
void datadir_close(struct datadir *datadir);
/* Tells whether the path still leads to the directory with the node's lock. */
bool datadir_is_at(const struct datadir *datadir, const char *dir);
/* A number greater than all given before on this directory, across restarts and crashes, and (as
 * far as the clock tells) across the directory's loss: incarnations and links. */
uint64_t datadir_next_number(struct datadir *datadir);

/* Whether a start would take the file that the numbers are kept in. Changes nothing. */
enum err datadir_check_numbers(const char *dir, struct buf *error);

/* ERR_CONFIG: run_dir is too long for the paths of this configuration's sockets. */
enum err datadir_check_run_dir(const struct config *config, struct buf *error);
/* Creates a directory durably, with its parents. The path is absolute. */
enum err datadir_make(const char *path, struct buf *error);
/* Removes a file, or a directory with all that is in it. It may be missing. */
enum err datadir_remove(const char *path, struct buf *error);

/* Removes the sockets whose names begin with `prefix`, where it is sure that nobody listens on
 * them. */
void datadir_remove_sockets(const char *run_dir, const char *prefix);

/* Returns the space of the directory's file system, or zeros if that doesn't tell. */
struct split_disk datadir_measure_disk(const char *dir);
