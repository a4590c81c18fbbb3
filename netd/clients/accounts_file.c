/* Watches network.users_file by polling its status at netd's ticks, reads it when that has changed,
 * and puts its users in force (accounts.c).
 *
 * A changed file is read only when two looks in a row agree, so that a half-written one is unlikely
 * to be taken. A file with an error leaves the users as they were. If there are none yet, the
 * supervisor's copy of the file counts, and without that only the operator gets in. A transient
 * error, such as a lack of descriptors, is tried again at each look. */
#include "netd/clients/sockets.h"
#include "netd/clients/users_file.h"

#define LOOK_MS 250U

static void take_file(struct clients *clients, struct accounts_file *source);
static bool read_copy(const struct clients *clients, struct opener *opener,
                      struct users_file *ret_file);

static bool is_same(const struct stat *a, const struct stat *b)
{
    return a->st_dev == b->st_dev && a->st_ino == b->st_ino && a->st_size == b->st_size &&
           a->st_mode == b->st_mode && a->st_uid == b->st_uid &&
           memcmp(&a->st_mtim, &b->st_mtim, sizeof a->st_mtim) == 0 &&
           memcmp(&a->st_ctim, &b->st_ctim, sizeof a->st_ctim) == 0;
}

void accounts_file_tick(struct clients *clients)
{
    const struct accounts *accounts = &clients->accounts;
    struct accounts_file *source = &sockets_of(clients)->accounts_file;
    const char *path = clients->config->network.users_file;
    const uint64_t now_ms = netd_env_ms(clients->env);
    if (path[0] == '\0' || now_ms < source->look_at_ms)
        return;
    source->look_at_ms = now_ms + LOOK_MS;
    struct stat status = {0};
    const bool there = stat(path, &status) == 0;
    const bool settled = accounts->users == NULL || is_same(&status, &source->seen);
    const bool known = is_same(&status, &source->read) && (there || accounts->wrong.len > 0);
    source->seen = status;
    if (!settled || (known && !source->tries_again))
        return;
    source->read = status;
    take_file(clients, source);
}

static void take_file(struct clients *clients, struct accounts_file *source)
{
    struct accounts *accounts = &clients->accounts;
    struct users_file file;
    struct buf error = {0};
    const enum err err = users_file_read(clients->config, source->opener, accounts->acts,
                                         &source->read, &file, &error);
    const bool is_told = err == ERR_AGAIN && source->tries_again;
    source->tries_again = err == ERR_AGAIN;
    accounts->wrong.len = 0;
    if (err == ERR_OK || (err == ERR_CONFIG && accounts->users == NULL &&
                          read_copy(clients, source->opener, &file))) {
        accounts->hash = file.hash;
        accounts_take_over(clients, file.users);
        accounts->locked_out = !users_admit_anybody(file.users);
        if (accounts->locked_out && err == ERR_OK)
            buf_printf(&error, USERS_ADMIT_NOBODY);
    }
    accounts->locked_out |= accounts->users == NULL;
    if (error.len > 0)
        buf_printf(&accounts->wrong, "%s: %.*s; %s", clients->config->network.users_file,
                   (int)error.len, (const char *)error.ptr,
                   accounts->locked_out ? "until it is right, only the operator gets in"
                                        : "the users stay as they were");
    if (error.len > 0 && !is_told)
        log_error(clients->log, "users.refused", "reason=\"%.*s\"", (int)accounts->wrong.len,
                  (const char *)accounts->wrong.ptr);
    buf_release(&error);
}

/* Reads the users that were in force before the node's restart (common/opener.h). */
static bool read_copy(const struct clients *clients, struct opener *opener,
                      struct users_file *ret_file)
{
    struct buf ignored = {0};
    if (opener == NULL)
        return false;
    opener->wants_copy = true;
    const enum err err = users_file_read(clients->config, opener, clients->accounts.acts,
                                         &(struct stat){0}, ret_file, &ignored);
    opener->wants_copy = false;
    buf_release(&ignored);
    return err == ERR_OK;
}
