/* A data directory of the original SierraDB is recognised by its meta.json or a segment's magic,
 * and is refused unchanged. Three other things of the original would be ignored in silence, and so
 * get a warning: a SIERRA_ variable that names one of our keys, its configuration file unless a
 * setting was read from one of ours, and its default data directory where the user may have meant
 * that one. */
#include "supervisor/node/original.h"

#include <ctype.h>
#include <dirent.h>
#include <fcntl.h>
#include <jansson.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "common/config_keys.h"

#define ENV_PREFIX    "SIERRA_"
#define CONTAINER_DIR "/app/data"
#define MANUAL        "docs/start/choosing.md#the-original"

static bool has_data(const char *dir);
static bool has_its_meta(const char *dir);
static bool has_its_segment(const char *dir);
static bool begins_with_magic(const char *path);
static void warn_of_variable(const char *assignment);
static bool has_read_a_file(const struct config *config);
static void warn_of_file(const char *folder);
static void warn_of_dir(const struct config *config, const char *dir);
static void user_path(const char *variable, const char *in_home, const char *name,
                      char path[static PATH_MAX]);

enum err original_refuse_data(const char *dir, struct buf *error)
{
    if (!has_data(dir))
        return ERR_OK;
    buf_printf(error,
               "%s: this is a data directory of the original SierraDB, whose files this one can't "
               "read. Nothing was changed. Use an empty directory, and import the events from the "
               "running original (" MANUAL ")\n",
               dir);
    return ERR_CONFIG;
}

void original_warn(const struct config *config)
{
    char path[PATH_MAX];
    for (char *const *assignment = environ; *assignment != NULL; assignment++)
        warn_of_variable(*assignment);
    if (!has_read_a_file(config)) {
        warn_of_file(".");
        user_path("XDG_CONFIG_HOME", ".config", "sierradb", path);
        warn_of_file(path);
    }
    user_path("XDG_DATA_HOME", ".local/share", "sierradb/db", path);
    if (config_where_of(config, "", "dir") == NULL && has_data(path))
        warn_of_dir(config, path);
    /* Our container image keeps its data in /data. If the user mounts a volume at the original's
     * path instead, the events end up in an anonymous volume. */
    if (strcmp(config->dir, "/data") == 0 && access(CONTAINER_DIR, F_OK) == 0)
        warn_of_dir(config, CONTAINER_DIR);
}

/* Whether the directory has the original's meta.json or segment. Either may be missing: its older
 * versions have no meta.json, and a log may be unwritten or lost. */
static bool has_data(const char *dir)
{
    return has_its_meta(dir) || has_its_segment(dir);
}

static bool has_its_meta(const char *dir)
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof path, "%s/meta.json", dir);
    json_t *meta = json_load_file(path, 0, NULL);
    const bool found = json_object_get(meta, "total_buckets") != NULL;
    json_decref(meta);
    return found;
}

/* Looks at each bucket's first segment. The original's folders have the same names as ours. */
static bool has_its_segment(const char *dir)
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof path, "%s/buckets", dir);
    DIR *buckets = opendir(path);
    if (buckets == NULL)
        return false;
    bool found = false;
    for (const struct dirent *entry; !found && (entry = readdir(buckets)) != NULL;) {
        (void)snprintf(path, sizeof path, "%s/buckets/%s/segments/0000000000/data.evts", dir,
                       entry->d_name);
        found = begins_with_magic(path);
    }
    closedir(buckets);
    return found;
}

/* Whether the file begins with the original's magic, which has had both byte orders. */
static bool begins_with_magic(const char *path)
{
    char magic[4];
    const int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    if (fd < 0)
        return false;
    const bool is_read = read(fd, magic, sizeof magic) == sizeof magic;
    close(fd);
    return is_read &&
           (memcmp(magic, "EVTS", sizeof magic) == 0 || memcmp(magic, "STVE", sizeof magic) == 0);
}

/* Warns of a variable such as SIERRA_DIR or SIERRA_BUCKET.COUNT. Other programs may use the prefix
 * too, so only the names of configuration keys count. */
static void warn_of_variable(const char *assignment)
{
    char ours[128];
    const size_t prefix = strlen(ENV_PREFIX);
    const size_t len = strcspn(assignment, "=");
    if (strncmp(assignment, ENV_PREFIX, prefix) != 0 || len >= sizeof ours)
        return;
    for (size_t i = prefix; i < len; i++)
        ours[i - prefix] = (char)(assignment[i] == '.' ? '_' : toupper((uint8_t)assignment[i]));
    if (config_key_find_env(ours, len - prefix) != NULL)
        (void)fprintf(stderr,
                      "sierradb: warning: %.*s is ignored: only the original SierraDB reads it. "
                      "Set SIERRADB_%.*s\n",
                      (int)len, assignment, (int)(len - prefix), ours);
}

static bool has_read_a_file(const struct config *config)
{
    for (unsigned i = 0; i < config_key_count; i++) {
        const enum config_origin origin =
            config_origin_of(config, config_keys[i].section, config_keys[i].name);
        if (origin == ORIGIN_FILE || origin == ORIGIN_NODE)
            return true;
    }
    return false;
}

static void warn_of_file(const char *folder)
{
    static const char *const endings[] = {"toml", "yaml", "yml", "json"};
    char path[PATH_MAX];
    for (size_t i = 0; i < sizeof endings / sizeof *endings; i++) {
        const int len = snprintf(path, sizeof path, "%s/sierra.%s", folder, endings[i]);
        if (len < (int)sizeof path && access(path, F_OK) == 0)
            (void)fprintf(stderr,
                          "sierradb: warning: %s is ignored: only the original SierraDB looks for "
                          "it. Pass a YAML or JSON file with --config\n",
                          path);
    }
}

static void warn_of_dir(const struct config *config, const char *dir)
{
    (void)fprintf(stderr,
                  "sierradb: warning: %s is ignored: the original SierraDB keeps its data there, "
                  "but this node uses %s (" MANUAL ")\n",
                  dir, config->dir);
}

/* Builds a path by the XDG Base Directory Specification. */
static void user_path(const char *variable, const char *in_home, const char *name,
                      char path[static PATH_MAX])
{
    const char *base = getenv(variable);
    const char *home = getenv("HOME");
    if (base != NULL && base[0] == '/')
        (void)snprintf(path, PATH_MAX, "%s/%s", base, name);
    else
        (void)snprintf(path, PATH_MAX, "%s/%s/%s", home != NULL ? home : "", in_home, name);
}
