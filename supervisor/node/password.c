/* Makes the password and the cluster's secret, and warns where there is none. */
#include "supervisor/node/password.h"

#include <errno.h>
#include <stdio.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/assert.h"
#include "common/hex.h"
#include "supervisor/node/datadir.h"

/* Twice as many hexadecimal digits. */
#define PASSWORD_BYTES 16u
#define SECRET_BYTES   32u

static enum err use_file(struct config *config, const char *path, const struct log *log,
                         struct buf *error);
static enum err make_file(const char *dir, const char *name, unsigned bytes, struct buf *error);
static void tell_who_is_served(const struct config *config, const struct log *log);

enum err password_prepare(struct config *config, const struct log *log, struct buf *error)
{
    enum err err = ERR_OK;
    if (config->network.password[0] == '\0' && config->network.make_password) {
        struct buf path = {0};
        buf_printf(&path, "%s/password", config->dir);
        buf_append_zeros(&path, 1);
        err = use_file(config, (char *)path.ptr, log, error);
        buf_release(&path);
    }
    tell_who_is_served(config, log);
    return err;
}

static enum err use_file(struct config *config, const char *path, const struct log *log,
                         struct buf *error)
{
    bool made = access(path, F_OK) != 0 && errno == ENOENT;
    enum err err = made ? make_file(config->dir, "password", PASSWORD_BYTES, error) : ERR_OK;
    /* Kubernetes opens the files of a volume to its group, again and again. Where that can't be
     * undone, reading refuses the file. */
    (void)chmod(path, 0600);
    if (err == ERR_OK)
        err = config_set(config, "network.password_file", path, "network.make_password", error);
    if (err == ERR_OK)
        err = config_read_secrets(config, error);
    if (err == ERR_OK)
        log_info(log, made ? "password.made" : "password.found", "file=%s%s", path,
                 config_has_others(config)
                     ? " reason=\"this node's own: network.password_file gives all nodes the same\""
                     : "");
    return err;
}

enum err password_prepare_secret(struct config *config, bool make, struct buf *error)
{
    struct buf path = {0};
    buf_printf(&path, "%s/" CONFIG_SECRET_FILE, config->dir);
    buf_append_zeros(&path, 1);
    enum err err = ERR_OK;
    if (config->cluster.secret[0] == '\0' && chmod((char *)path.ptr, 0600) != 0 &&
        errno == ENOENT && make)
        err = make_file(config->dir, CONFIG_SECRET_FILE, SECRET_BYTES, error);
    buf_release(&path);
    return err == ERR_OK ? config_need_secret(config, error) : err;
}

static enum err make_file(const char *dir, const char *name, unsigned bytes, struct buf *error)
{
    uint8_t random[SECRET_BYTES];
    struct buf text = {0};
    ASSERT(getrandom(random, sizeof random, 0) == sizeof random);
    hex_append(&text, span_of(random, bytes));
    buf_printf(&text, "\n");
    enum err err = datadir_write_file(dir, name, buf_span(&text), error);
    explicit_bzero(text.ptr, text.len);
    explicit_bzero(random, sizeof random);
    buf_release(&text);
    return err;
}

static void tell_who_is_served(const struct config *config, const struct log *log)
{
    /* With a users file, that says who is served, from wherever. */
    if (config->network.password[0] != '\0' || config->network.users_file[0] != '\0')
        return;
    if (config->network.protected)
        log_info(log, "clients.local_only",
                 "reason=\"without network.password only this machine is served\"");
    else
        log_warn(log, "clients.unprotected",
                 "reason=\"no network.password, and network.protected is false: whoever reaches %s "
                 "may read and write everything\"",
                 config->network.client_address);
}
