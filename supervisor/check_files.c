/* A bad users file, key file or data directory fails --check-config. An expired certificate,
 * unusable archive credentials and leftovers of the original SierraDB are only warnings, because a
 * node starts in spite of them. */
#include "supervisor/check_files.h"

#include <stdio.h>
#include <time.h>
#include <unistd.h>

#include "archived/storage/access.h"
#include "common/lines.h"
#include "netd/clients/users_file.h"
#include "netd/commands/act_table.h"
#include "netd/tls/certificate.h"
#include "netd/users/equivalent_commands.h"
#include "supervisor/files/unused.h"
#include "supervisor/node/datadir.h"
#include "supervisor/node/meta.h"
#include "supervisor/node/original.h"

static bool check_users(const struct config *config);
static void warn_of_expiry(const struct config *config);
static bool check_archive(const struct config *config);
static bool check_data(struct config *config);

bool check_files(struct config *config)
{
    bool valid = config->network.users_file[0] == '\0' || check_users(config);
    if (certificate_is_configured(config))
        warn_of_expiry(config);
    if (config->archive.url[0] != '\0')
        valid &= check_archive(config);
    original_warn(config);
    return check_data(config) && valid;
}

/* A file that admits nobody may be meant so, as the first of a new node: that is only a warning. */
static bool check_users(const struct config *config)
{
    const char *path = config->network.users_file;
    struct users_file file;
    struct stat status;
    struct buf text = {0};
    /* The node gives `default` a password before it reads the file. */
    struct config started = *config;
    char made[] = "made at the start";
    if (config->network.make_password && config->network.password[0] == '\0')
        started.network.password = made;
    if (users_file_read(&started, NULL, &command_acts, &status, &file, &text) != ERR_OK) {
        fprintf(stderr, "sierradb: configuration: network.users_file: %s: %.*s\n", path,
                (int)text.len, (char *)text.ptr);
        buf_release(&text);
        return false;
    }
    if (!users_admit_anybody(file.users))
        buf_printf(&text, USERS_ADMIT_NOBODY ", so the node won't be ready\n");
    equivalent_commands_print_warnings(file.users, &command_acts, &text);
    for (struct span rest = buf_span(&text); rest.len > 0;) {
        struct span line = lines_take(&rest);
        fprintf(stderr, "sierradb: warning: %s: %.*s\n", path, (int)line.len,
                (const char *)line.ptr);
    }
    users_free(file.users);
    buf_release(&text);
    return true;
}

static void warn_of_expiry(const struct config *config)
{
    struct certificate certificate;
    struct buf error = {0};
    if (certificate_read(config, NULL, &certificate, &error) == ERR_OK) {
        if ((uint64_t)time(NULL) >= certificate.expires_s)
            fprintf(stderr,
                    "sierradb: warning: %s: the certificate has expired, so clients that check it "
                    "won't connect\n",
                    config->network.tls_cert_file);
        certificate_release(&certificate);
    }
    buf_release(&error);
}

/* A missing key or credential may still arrive, and a node must serve even if its backup fails, so
 * that is only a warning. A refused key would stop the backup until somebody edits its file. */
static bool check_archive(const struct config *config)
{
    struct access access;
    struct buf error = {0};
    access_init(&access, config, NULL);
    const bool is_loaded = access_load(&access, &error);
    const bool is_refused = access.has_refused_key;
    if (!is_loaded)
        fprintf(stderr, "sierradb: %sthe node would upload nothing: %.*s\n",
                is_refused ? "" : "warning: ", (int)error.len, (char *)error.ptr);
    access_release(&access);
    buf_release(&error);
    return !is_refused;
}

/* Checks the data directory, if this user can read it: anybody may check a configuration. */
static bool check_data(struct config *config)
{
    struct meta *meta;
    struct buf error = {0};
    if (access(config->dir, R_OK | X_OK) != 0)
        return true;
    enum err err = unused_check(config, &error);
    if (err == ERR_NOTFOUND) {
        err = meta_open_existing(config, &meta, &error);
        if (err == ERR_OK)
            meta_close(meta);
    }
    if (err == ERR_OK)
        err = datadir_check_numbers(config->dir, &error);
    bool valid = err == ERR_OK || err == ERR_NOTFOUND;
    if (!valid)
        fprintf(stderr, "sierradb: %.*s", (int)error.len, (char *)error.ptr);
    buf_release(&error);
    return valid;
}
