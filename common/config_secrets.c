/* Reads cluster.secret_file and network.password_file, by the rule of common/secret_file.h.
 *
 * The configuration keeps each secret as it is written, which is what older nodes and clients
 * present. netd accepts the bare secret too. A comment is kept only if its file has nothing else,
 * and an older version may have run the store with it.
 *
 * Where a line may be meant otherwise than it is read, the configuration gets a note for the
 * operator. Notes and errors name lines by their numbers, and never quote them. */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/assert.h"
#include "common/censor.h"
#include "common/config_keys.h"
#include "common/lines.h"
#include "common/secret_file.h"

#define FILE_BYTES_MAX   65536U
#define SECRET_BYTES_MAX 4096U

#define COMMENT_IS_SECRET                                                                          \
    "is a comment, but counts as the secret, because the file has nothing else and an older "      \
    "version created this store. Anybody who knows the comment is let in: change to a real secret"
#define ROTATION_HINT ". Until all nodes have it, give the comment as cluster.old_secret"
#define LINE_HAS_MORE                                                                              \
    "has blanks or a comment beside the secret, which versions up to 0.6.0 take for a part of "    \
    "it. Both forms are accepted: remove them once no node or client uses the whole line"

/* A file, and the fields of the configuration that its lines go to. */
struct source {
    const char *section, *name, *path;
    char **secret;
    char **old; /* NULL if the file has one secret */
};

static enum err read_secret(struct config *config, const struct source *source, struct buf *error);
static enum err read_text(const struct config *config, const struct source *source,
                          struct buf *text, struct buf *error);
static enum err take_secrets(struct config *config, const struct source *source, struct span text,
                             struct buf *error);
static unsigned take_comments(struct span text, struct secret_line *lines, unsigned count_max);
static bool copy_secret(const struct secret_line *line, char **field);
static const char *find_doubt(const struct secret_line *line, unsigned count);
static void note_comments(struct config *config, const struct source *source, struct span text);
static void add_note(struct config *config, const struct source *source, unsigned number,
                     const char *text);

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
    if (config->cluster.secret[0] == '\0' && access(source.path, F_OK) == 0) {
        err = read_secret(config, &source, error);
        /* The key for the file tells netd that the secret is a file's line. */
        if (err == ERR_OK)
            err = config_assign(config, config_key_find("cluster", "secret_file"), source.path,
                                ORIGIN_DEFAULT, "default", error);
    }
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
    if (err == ERR_OK)
        note_comments(config, source, buf_span(&text));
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
    secret_file_decode(text);
    return ERR_OK;
}

static enum err take_secrets(struct config *config, const struct source *source, struct span text,
                             struct buf *error)
{
    const unsigned count_max = source->old != NULL ? 2 : 1;
    struct secret_reader reader = secret_file_read(text);
    struct secret_line lines[3];
    unsigned count = 0;
    while (count <= count_max && secret_file_next(&reader, &lines[count]))
        count++;
    const bool has_only_comments = count == 0;
    if (has_only_comments && config->secrets.takes_comment)
        count = take_comments(text, lines, count_max);
    if (count == 0)
        return config_refuse(config, error, source->section, source->name,
                             "a secret, got only comments or blank lines in '%.150s': add one. If "
                             "such a line is in use as the secret, give it as %s",
                             source->path,
                             source->old != NULL ? "cluster.old_secret until all nodes have the new"
                                                   " one"
                                                 : "network.password, or to a client as "
                                                   "REDISCLI_AUTH");
    if (count > count_max)
        return config_refuse(config, error, source->section, source->name,
                             "%s, got another in line %u of '%.150s': begin a comment with #",
                             source->old != NULL ? "one or two secrets" : "one secret",
                             lines[count_max].number, source->path);
    const char *warning = source->old != NULL ? COMMENT_IS_SECRET ROTATION_HINT : COMMENT_IS_SECRET;
    for (unsigned i = 0; i < count; i++) {
        if (!copy_secret(&lines[i], i == 0 ? source->secret : source->old))
            return config_refuse(config, error, source->section, source->name,
                                 "UTF-8 text without control characters, at most %u bytes, in line "
                                 "%u of '%.150s'",
                                 SECRET_BYTES_MAX, lines[i].number, source->path);
        const bool is_bare = strlen(i == 0 ? *source->secret : *source->old) == lines[i].bare.len;
        add_note(config, source, lines[i].number,
                 has_only_comments ? warning
                 : is_bare         ? find_doubt(&lines[i], count)
                                   : LINE_HAS_MORE);
    }
    return ERR_OK;
}

/* Takes the lines as older versions did. Returns their number, or 0 if those refused the file. */
static unsigned take_comments(struct span text, struct secret_line *lines, unsigned count_max)
{
    unsigned count = 0;
    for (unsigned number = 1; text.len > 0; number++) {
        struct span line = lines_take(&text);
        const struct span bare = secret_line_strip(line);
        if (bare.len == 0)
            continue;
        if (number > count_max)
            return 0;
        while (line.len > 1 && line.ptr[line.len - 1] <= ' ')
            line.len--;
        lines[count++] = (struct secret_line){.bare = bare, .written = line, .number = number};
    }
    return count;
}

/* A line that isn't valid as it is written was refused by older versions, so only its bare secret
 * is in use. Returns false if that isn't valid either. */
static bool copy_secret(const struct secret_line *line, char **field)
{
    const struct span forms[] = {line->written, line->bare};
    for (unsigned i = 0; i < 2; i++) {
        char *copy = strndup((const char *)forms[i].ptr, forms[i].len);
        ASSERT(copy != NULL);
        if (strlen(copy) == forms[i].len && forms[i].len <= SECRET_BYTES_MAX &&
            config_text_valid(copy)) {
            free(*field);
            *field = copy;
            return true;
        }
        explicit_bzero(copy, strlen(copy));
        free(copy);
    }
    return false;
}

/* Returns a note if this one of the file's `count` secrets may be meant as a comment, or NULL. */
static const char *find_doubt(const struct secret_line *line, unsigned count)
{
    if (line->bare.ptr[0] == '#')
        return "begins with #, but counts as the secret, because the file has no other. If it is "
               "a comment, add a secret below it";
    if (secret_may_have_extras(line->bare))
        return "counts as the secret with its quotes, or with what looks like a comment. Removing "
               "them changes the secret";
    if (count > 1 && memchr(line->bare.ptr, ' ', line->bare.len) != NULL)
        return "has spaces, but counts as a secret. If it is a comment, begin it with #";
    return NULL;
}

/* Older versions took both lines of the cluster's file for secrets, and refused more lines. */
static void note_comments(struct config *config, const struct source *source, struct span text)
{
    const uint8_t *promoted = secret_file_read(text).promoted;
    bool has_comment = false;
    unsigned last = 0;
    if (source->old == NULL)
        return;
    for (unsigned number = 1; text.len > 0; number++) {
        const struct span line = lines_take(&text);
        const size_t len = secret_line_strip(line).len;
        last = len > 0 ? number : last;
        if (len < SECRET_LEN_MIN || !secret_line_is_comment(line) || line.ptr == promoted)
            continue;
        has_comment = true;
        if (secret_line_is_ambiguous(line))
            add_note(config, source, number,
                     "is skipped as a comment. If it is a secret that begins with #, give it as "
                     "cluster.secret or cluster.old_secret; otherwise put a space after the #");
    }
    config->secrets.was_comment_secret = has_comment && last == 2;
}

/* `text` may be NULL, which adds nothing. */
static void add_note(struct config *config, const struct source *source, unsigned number,
                     const char *text)
{
    if (text != NULL)
        buf_printf(&config->secrets.notes, "%s.%s: line %u of %s %s\n", source->section,
                   source->name, number, source->path, text);
}
