/* Loads the encryption keys, the CA certificates, and either fixed S3 credentials or the settings
 * of an AWS role. Files come through the opener (common/opener.h).
 *
 * The keys are read once, because a leader must judge all objects by one set of keys. Credentials
 * and certificates are read again at each access_load, so that they can be replaced without a
 * restart. Secrets are wiped from temporary memory. */
#include "archived/storage/access.h"

#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

#include "common/censor.h"
#include "common/clock.h"
#include "common/utf8.h"

#define FILE_BYTES_MAX (4U << 20)
#define READ_BYTES     16384U

static bool load_keys(struct access *access, struct buf *error);
static bool check_role(struct access *access, struct buf *error);
static bool load_certificates(struct access *access, struct buf *error);
static bool read_file(struct access *access, enum opener_file file, const char *name,
                      struct buf *text, struct buf *error);

void access_init(struct access *access, const struct config *config, struct opener *opener)
{
    *access = (struct access){.config = config,
                              .provider = archive_provider_of(config->archive.credentials_provider),
                              .opener = opener};
    pthread_mutex_init(&access->opening, NULL);
    pthread_mutex_init(&access->renewing, NULL);
    pthread_mutex_init(&access->lock, NULL);
}

void access_release(struct access *access)
{
    pthread_mutex_destroy(&access->opening);
    pthread_mutex_destroy(&access->renewing);
    pthread_mutex_destroy(&access->lock);
    secret_release(&access->keys);
    buf_release(&access->certificates);
    explicit_bzero(access, sizeof *access);
}

bool access_load(struct access *access, struct buf *error)
{
    if (!load_keys(access, error))
        return false;
    if (!archive_url_is_s3(access->config->archive.url))
        return true;
    if (access->provider != ARCHIVE_PROVIDER_NONE)
        return load_certificates(access, error) && check_role(access, error);
    return access_reload_credentials(access, error) && load_certificates(access, error);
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

/* --- Keys --- */

/* Appends the keys of one of the two files to *keys. An edit may change a file's key, so the error
 * says how to keep that. */
static bool read_key_file(struct access *access, enum opener_file file, struct buf *keys,
                          struct buf *error)
{
    const bool is_list = file == OPENER_ARCHIVE_OLD_KEYS;
    const char *name = is_list ? "archive.old_keys_file" : "archive.key_file";
    struct buf text = {0};
    struct buf why = {0};
    bool is_read = read_file(access, file, name, &text, error);
    if (is_read &&
        !(is_list ? archive_key_parse_list : archive_key_parse_file)(buf_span(&text), keys, &why)) {
        buf_printf(error,
                   "%s: %s %.*s. If an archive depends on this file, keep a copy, and see \"A key "
                   "file that is refused\" in the manual",
                   name, opener_paths_of_archive(access->config).of[file], (int)why.len,
                   (const char *)why.ptr);
        access->has_refused_key = true;
        is_read = false;
    }
    secret_release(&text);
    buf_release(&why);
    return is_read;
}

/* Fills an empty *keys, first with the key that encrypts. It gets all keys or none: with only a
 * part of the list, a leader would take its own objects for foreign ones. */
static bool read_keys(struct access *access, struct buf *keys, struct buf *error)
{
    const bool is_read = read_key_file(access, OPENER_ARCHIVE_KEY, keys, error) &&
                         (access->config->archive.old_keys_file[0] == '\0' ||
                          read_key_file(access, OPENER_ARCHIVE_OLD_KEYS, keys, error));
    if (!is_read)
        secret_release(keys);
    return is_read;
}

static bool load_keys(struct access *access, struct buf *error)
{
    if (access->config->archive.key_file[0] == '\0' || access->key.id != 0)
        return true;
    if (read_keys(access, &access->keys, error))
        access->key = *BUF_ITEMS(struct archive_key, &access->keys);
    return access->key.id != 0;
}

bool access_read_key_ids(struct access *access, struct buf *ids, struct buf *error)
{
    struct buf keys = {0};
    const bool is_read = read_keys(access, &keys, error);
    ids->len = 0;
    for (size_t i = 0; i < BUF_COUNT(struct archive_key, &keys); i++)
        BUF_PUSH(uint64_t, ids, BUF_ITEMS(struct archive_key, &keys)[i].id);
    secret_release(&keys);
    return is_read;
}

/* --- Credentials --- */

static struct span variable(const char *name)
{
    const char *value = getenv(name);
    return span_str(value != NULL ? value : "");
}

bool access_reload_credentials(struct access *access, struct buf *error)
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
            buf_printf(error, "s3:// needs credentials: set archive.credentials_file, "
                              "archive.credentials_provider, or the variables "
                              "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY");
    } else if (read_file(access, OPENER_ARCHIVE_CREDENTIALS, "archive.credentials_file", &text,
                         error)) {
        const char *fault = text_check_encoding(buf_span(&text));
        const struct span name = profile.len > 0 ? profile : span_str("default");
        is_read = fault == NULL && credentials_parse(buf_span(&text), name, &credentials);
        if (fault != NULL)
            buf_printf(error, "archive.credentials_file: %s %s", path, fault);
        else if (!is_read)
            buf_printf(error,
                       "archive.credentials_file: %s: expected the lines [%.*s], "
                       "aws_access_key_id = ... and aws_secret_access_key = ...",
                       path, (int)name.len, (const char *)name.ptr);
    }
    pthread_mutex_lock(&access->lock);
    if (is_read) {
        access->credentials = credentials;
        access->validity = validity_of_file(clock_monotonic_ms());
    }
    pthread_mutex_unlock(&access->lock);
    explicit_bzero(&credentials, sizeof credentials);
    secret_release(&text);
    return is_read;
}

/* --- Roles --- */

/* Finds the URL of the credentials provider. ECS gives only a path, which follows the address of
 * its agent. EKS gives the whole URL. */
static bool read_url(const struct access *access, struct role *role, struct buf *error)
{
    const char *name = "archive.credentials_url";
    const struct span path = variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI");
    struct span url = span_str(access->config->archive.credentials_url);
    struct span origin;
    if (url.len == 0) {
        name = "AWS_CONTAINER_CREDENTIALS_FULL_URI";
        url = variable(name);
    }
    if (url.len == 0) {
        buf_printf(error, "archive.credentials_url: expected the address of the container's "
                          "agent, got nothing: none is built in");
        return false;
    }
    buf_append_span(&role->url, url);
    if (role->provider == ARCHIVE_PROVIDER_CONTAINER && path.len > 0 &&
        archive_provider_url_parse((const char *)url.ptr, &origin) == NULL &&
        url.len <= origin.len + 1) {
        name = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI";
        role->url.len = origin.len;
        buf_printf(&role->url, "%s%s", path.ptr[0] == '/' ? "" : "/", (const char *)path.ptr);
    }
    *buf_reserve(&role->url, 1) = '\0';
    const char *expected = archive_provider_url_parse((char *)role->url.ptr, &origin);
    if (expected != NULL)
        buf_printf(error, "%s: expected %s", name, expected);
    else
        role->origin_len = origin.len;
    return expected == NULL;
}

/* Reads the token that authenticates this process to the provider. Its file is replaced long before
 * its token expires, so each renewal reads it. */
static bool read_token(struct access *access, struct role *role, struct buf *error)
{
    const char *name = opener_token_variable(access->config);
    if (name == NULL)
        return true;
    if (variable(name).len == 0) {
        const struct span value = variable("AWS_CONTAINER_AUTHORIZATION_TOKEN");
        const bool is_valid = value.len == 0 || credentials_take_token(value, &role->token);
        if (!is_valid)
            buf_printf(error, "AWS_CONTAINER_AUTHORIZATION_TOKEN: expected one line of ASCII");
        return is_valid;
    }
    struct buf text = {0};
    struct buf why = {0};
    const bool is_read = read_file(access, OPENER_ARCHIVE_TOKEN, name, &text, error) &&
                         credentials_parse_token(buf_span(&text), &role->token, &why);
    if (why.len > 0)
        buf_printf(error, "%s: the file %.*s", name, (int)why.len, (const char *)why.ptr);
    secret_release(&text);
    buf_release(&why);
    return is_read;
}

bool access_read_role(struct access *access, struct role *role, struct buf *error)
{
    role->provider = access->provider;
    role->arn = variable("AWS_ROLE_ARN");
    role->session_name = variable("AWS_ROLE_SESSION_NAME");
    if (role->provider == ARCHIVE_PROVIDER_WEB_IDENTITY &&
        (role->arn.len == 0 || variable(opener_token_variable(access->config)).len == 0)) {
        buf_printf(error, "archive.credentials_provider: web_identity needs the variables "
                          "AWS_ROLE_ARN and AWS_WEB_IDENTITY_TOKEN_FILE");
        return false;
    }
    return read_url(access, role, error) && read_token(access, role, error);
}

void role_release(struct role *role)
{
    secret_release(&role->url);
    secret_release(&role->token);
}

/* Checks the role's settings, and reports a failed renewal while the old credentials still last.
 * Once they have expired, the requests report it. */
static bool check_role(struct access *access, struct buf *error)
{
    struct role role = {0};
    const bool is_read = access_read_role(access, &role, error);
    role_release(&role);
    if (!is_read)
        return false;
    pthread_mutex_lock(&access->lock);
    const bool fails =
        access->validity.failed_ms != 0 && clock_monotonic_ms() < access->validity.end_ms;
    if (fails)
        buf_printf(error, "the credentials expire soon, and %s", access->renewal_error);
    pthread_mutex_unlock(&access->lock);
    return !fails;
}

/* --- Files --- */

static bool load_certificates(struct access *access, struct buf *error)
{
    struct buf text = {0};
    if (access->config->archive.ca_file[0] == '\0')
        return true;
    const bool is_read = read_file(access, OPENER_ARCHIVE_CA, "archive.ca_file", &text, error);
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
    pthread_mutex_lock(&access->opening);
    const int fd = opener_open(access->opener, file, path);
    pthread_mutex_unlock(&access->opening);
    ssize_t len = fd < 0 ? -1 : 1;
    while (len > 0 && text->len <= FILE_BYTES_MAX) {
        len = read(fd, buf_reserve(text, READ_BYTES), READ_BYTES);
        text->len += len > 0 ? (size_t)len : 0;
    }
    const char *why = len < 0 ? strerror(errno) : len > 0 ? "it is too large" : "it is empty";
    /* The list of old keys is empty once the last one is retired. */
    const bool is_read = len == 0 && (text->len > 0 || file == OPENER_ARCHIVE_OLD_KEYS);
    if (!is_read)
        buf_printf(error, "%s: %s: %s", name, fd < 0 ? censor_path(path, errno) : path, why);
    if (fd >= 0)
        close(fd);
    return is_read;
}
