/* Reads the key, the credentials and the CA certificates. */
#include "archived/storage/access.h"

#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

#include "common/archive_url.h"

#define FILE_BYTES_MAX (4U << 20)
#define READ_BYTES     16384U

static bool load_key(struct access *access, struct buf *error);
static bool load_credentials(struct access *access, struct buf *error);
static bool load_certificates(struct access *access, struct buf *error);
static bool read_file(struct access *access, enum opener_file file, const char *name,
                      struct buf *text, struct buf *error);
static void forget(struct buf *text);

void access_init(struct access *access, const struct config *config, struct opener *opener)
{
    *access = (struct access){.config = config, .opener = opener};
    pthread_mutex_init(&access->lock, NULL);
}

void access_release(struct access *access)
{
    pthread_mutex_destroy(&access->lock);
    buf_release(&access->certificates);
    explicit_bzero(access, sizeof *access);
}

bool access_load(struct access *access, struct buf *error)
{
    return load_key(access, error) &&
           (!archive_url_is_s3(access->config->archive.url) ||
            (load_credentials(access, error) && load_certificates(access, error)));
}

void access_count(struct access *access, enum request_method method, bool is_done)
{
    access->requests[method][is_done]++;
}

void access_print_stats(struct access *access, struct buf *out)
{
    static const char *const names[REQUEST_METHODS] = {"put", "get", "delete", "list"};
    for (unsigned i = 0; i < REQUEST_METHODS; i++)
        buf_printf(out, "requests_%s,failed %lu\nrequests_%s,ok %lu\n", names[i],
                   (uint64_t)access->requests[i][0], names[i], (uint64_t)access->requests[i][1]);
    buf_printf(out, "sent_bytes %lu\n", (uint64_t)access->sent_bytes);
}

static bool load_key(struct access *access, struct buf *error)
{
    const char *path = access->config->archive.key_file;
    struct buf text = {0};
    if (path[0] == '\0' || access->key.id != 0)
        return true;
    if (read_file(access, OPENER_ARCHIVE_KEY, "key_file", &text, error) &&
        !archive_key_parse(buf_span(&text), &access->key))
        buf_printf(error,
                   "archive.key_file: %s: expected at least %u random characters, for example from "
                   "`openssl rand -hex 32`",
                   path, ARCHIVE_KEY_TEXT_MIN);
    forget(&text);
    return access->key.id != 0;
}

static struct span variable(const char *name)
{
    const char *value = getenv(name);
    return span_str(value != NULL ? value : "");
}

static bool load_credentials(struct access *access, struct buf *error)
{
    const char *path = access->config->archive.credentials_file;
    const struct span profile = variable("AWS_PROFILE");
    struct credentials credentials;
    struct buf text = {0};
    bool is_read = false;
    if (path[0] == '\0') {
        is_read = credentials_set(&credentials, variable("AWS_ACCESS_KEY_ID"),
                                  variable("AWS_SECRET_ACCESS_KEY"), variable("AWS_SESSION_TOKEN"));
        if (!is_read)
            buf_printf(error, "s3:// needs credentials: set archive.credentials_file, or the "
                              "variables AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY");
    } else if (read_file(access, OPENER_ARCHIVE_CREDENTIALS, "credentials_file", &text, error)) {
        const struct span name = profile.len > 0 ? profile : span_str("default");
        is_read = credentials_parse(buf_span(&text), name, &credentials);
        if (!is_read)
            buf_printf(error,
                       "archive.credentials_file: %s: expected the lines [%.*s], "
                       "aws_access_key_id = ... and aws_secret_access_key = ...",
                       path, (int)name.len, (const char *)name.ptr);
    }
    pthread_mutex_lock(&access->lock);
    if (is_read)
        access->credentials = credentials;
    pthread_mutex_unlock(&access->lock);
    explicit_bzero(&credentials, sizeof credentials);
    forget(&text);
    return is_read;
}

static bool load_certificates(struct access *access, struct buf *error)
{
    struct buf text = {0};
    if (access->config->archive.ca_file[0] == '\0')
        return true;
    const bool is_read = read_file(access, OPENER_ARCHIVE_CA, "ca_file", &text, error);
    pthread_mutex_lock(&access->lock);
    if (is_read) {
        access->certificates.len = 0;
        buf_append_span(&access->certificates, buf_span(&text));
    }
    pthread_mutex_unlock(&access->lock);
    buf_release(&text);
    return is_read;
}

static bool read_file(struct access *access, enum opener_file file, const char *name,
                      struct buf *text, struct buf *error)
{
    const char *path = opener_paths_of_archive(access->config).of[file];
    const int fd = opener_open(access->opener, file, path);
    ssize_t len = fd < 0 ? -1 : 1;
    while (len > 0 && text->len <= FILE_BYTES_MAX) {
        len = read(fd, buf_reserve(text, READ_BYTES), READ_BYTES);
        text->len += len > 0 ? (size_t)len : 0;
    }
    const char *why = len < 0 ? strerror(errno) : len > 0 ? "it is too large" : "it is empty";
    const bool is_read = len == 0 && text->len > 0;
    if (!is_read)
        buf_printf(error, "archive.%s: %s: %s", name, path, why);
    if (fd >= 0)
        close(fd);
    return is_read;
}

static void forget(struct buf *text)
{
    if (text->len > 0)
        explicit_bzero(text->ptr, text->len);
    buf_release(text);
}
