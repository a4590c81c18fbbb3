/* Reads cluster.secret_file and network.password_file, by the rule of common/secret_file.h. */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/assert.h"
#include "common/censor.h"
#include "common/config_keys.h"
#include "common/secret_file.h"

#define FILE_BYTES_MAX   65536U
#define SECRET_BYTES_MAX 4096U
/* A shorter cluster secret could be guessed from a single recorded handshake. */
#define SECRET_LEN_MIN 16U

/* A file, and the fields of the configuration that its lines go to. */
struct source {
    const char *section, *name, *path;
    char **secret;
    char **old; /* NULL if the file has one secret */
};

static enum err read_secret(struct config *config, const struct source *source, struct buf *error);
static enum err read_text(const struct config *config, const struct source *source,
                          struct buf *text, struct buf *error);
static enum err take_secrets(const struct config *config, const struct source *source,
                             struct span text, struct buf *error);
static bool copy_secret(struct span secret, char **field);

enum err config_read_secrets(struct config *config, struct buf *error)
{
    const struct source password = {"network", "password_file", config->network.password_file,
                                    &config->network.password, NULL};
    const struct source cluster = {"cluster", "secret_file", config->cluster.secret_file,
                                   &config->cluster.secret, &config->cluster.old_secret};
    const enum err err = read_secret(config, &cluster, error);
    return err == ERR_OK ? read_secret(config, &password, error) : err;
}

enum err config_need_secret(struct config *config, struct buf *error)
{
    struct buf path = {0};
    buf_printf(&path, "%s/" CONFIG_SECRET_FILE, config->dir);
    buf_append_zeros(&path, 1);
    const struct source source = {"cluster", "secret_file", (char *)path.ptr,
                                  &config->cluster.secret, &config->cluster.old_secret};
    enum err err = ERR_OK;
    if (config->cluster.secret[0] == '\0' && access(source.path, F_OK) == 0)
        err = read_secret(config, &source, error);
    if (err == ERR_OK && config->cluster.secret[0] == '\0')
        err = config_refuse(config, error, "cluster", "secret",
                            "the secret of the cluster's other nodes, got none: give "
                            "cluster.secret_file, or copy their file to %.120s",
                            source.path);
    buf_release(&path);
    return err == ERR_OK ? config_check_secrets(config, error) : err;
}

enum err config_check_secrets(const struct config *config, struct buf *error)
{
    const uint32_t nodes = config->node.count;
    const char *secret = config->cluster.secret;
    const char *old = config->cluster.old_secret;
    if (secret[0] != '\0' && strlen(secret) < SECRET_LEN_MIN)
        return config_refuse(config, error, "cluster", "secret",
                             "%u characters at least, got %zu: `openssl rand -hex 32` makes a good "
                             "one",
                             SECRET_LEN_MIN, strlen(secret));
    if (old[0] != '\0' && strlen(old) < SECRET_LEN_MIN)
        return config_refuse(config, error, "cluster", "old_secret",
                             "%u characters at least, got %zu", SECRET_LEN_MIN, strlen(old));
    if (nodes > 1 && secret[0] == '\0')
        return config_refuse(config, error, "cluster", "secret",
                             "a secret that all nodes share, where node.count is above 1 (it is "
                             "%u), got none: give cluster.secret_file (or "
                             "SIERRADB_CLUSTER_SECRET)",
                             nodes);
    return ERR_OK;
}

static enum err read_secret(struct config *config, const struct source *source, struct buf *error)
{
    if ((*source->secret)[0] != '\0' || source->path[0] == '\0')
        return ERR_OK;
    struct buf text = {0};
    enum err err = config_check_path(config, error, source->section, source->name, source->path);
    if (err == ERR_OK)
        err = read_text(config, source, &text, error);
    if (err == ERR_OK)
        err = take_secrets(config, source, buf_span(&text), error);
    secret_release(&text);
    return err;
}

static enum err read_text(const struct config *config, const struct source *source,
                          struct buf *text, struct buf *error)
{
    const char *section = source->section;
    const char *name = source->name;
    /* O_NONBLOCK keeps the opening of a FIFO from waiting for its writer. */
    const int fd = open(source->path, O_RDONLY | O_CLOEXEC | O_NOCTTY | O_NONBLOCK);
    if (fd < 0)
        return config_refuse(config, error, section, name,
                             "a file with the secret, got '%.150s': %s",
                             censor_path(source->path, errno), strerror(errno));
    struct stat status;
    const bool is_regular = fstat(fd, &status) == 0 && S_ISREG(status.st_mode);
    const ssize_t len =
        is_regular ? read(fd, buf_reserve(text, FILE_BYTES_MAX + 1), FILE_BYTES_MAX + 1) : -1;
    close(fd);
    if (len < 0)
        return config_refuse(config, error, section, name, "a regular file, got '%.150s'",
                             source->path);
    if ((status.st_mode & 027U) != 0)
        return config_refuse(config, error, section, name,
                             "a file that nobody else may use (chmod 600), got mode %03o of "
                             "'%.150s'",
                             status.st_mode & 0777U, source->path);
    if (len > FILE_BYTES_MAX)
        return config_refuse(config, error, section, name, "at most %u bytes, got more in '%.150s'",
                             FILE_BYTES_MAX, source->path);
    text->len = (size_t)len;
    return ERR_OK;
}

static enum err take_secrets(const struct config *config, const struct source *source,
                             struct span text, struct buf *error)
{
    struct buf secrets = {0};
    struct buf why = {0};
    if (secret_file_parse(text, source->old != NULL ? 2 : 1, &secrets, &why) && secrets.len == 0)
        buf_printf(&why, "has only comments or empty lines");
    for (size_t i = 0; i < BUF_COUNT(struct span, &secrets) && why.len == 0; i++) {
        if (!copy_secret(BUF_ITEMS(struct span, &secrets)[i],
                         i == 0 ? source->secret : source->old))
            buf_printf(&why, "has a secret that isn't printable, or exceeds %u bytes",
                       SECRET_BYTES_MAX);
    }
    const enum err err =
        why.len == 0
            ? ERR_OK
            : config_refuse(config, error, source->section, source->name,
                            "%s, but '%.150s' %.*s. If the whole line is the secret, don't "
                            "shorten it, but give it as %s",
                            source->old != NULL ? "one or two secrets" : "one secret", source->path,
                            (int)why.len, (const char *)why.ptr,
                            source->old != NULL
                                ? "cluster.secret or cluster.old_secret"
                                : "network.password, or to a client as REDISCLI_AUTH");
    buf_release(&secrets);
    buf_release(&why);
    return err;
}

/* Returns false unless the secret is a valid value of the configuration. */
static bool copy_secret(struct span secret, char **field)
{
    free(*field);
    *field = strndup((const char *)secret.ptr, secret.len);
    ASSERT(*field != NULL);
    return secret.len <= SECRET_BYTES_MAX && config_text_valid(*field);
}
