/* Configuration keys: their table, what values they take, defaults. */
#include "common/config.h"

#include <errno.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/address.h"
#include "common/assert.h"
#include "common/censor.h"
#include "common/config_keys.h"
#include "common/limits.h"

const struct config_key config_keys[] = {
#define KEY(section, name, type, default_text, min, max, doc)                                      \
    {#section, #name, CONFIG_##type, default_text,                                                 \
     min,      max,   doc,           offsetof(struct config, section.name)},
#define TOP(name, type, default_text, min, max, doc)                                               \
    {"", #name, CONFIG_##type, default_text, min, max, doc, offsetof(struct config, name)},
#include "common/config.def"
};

#define KEY_COUNT (sizeof config_keys / sizeof *config_keys)
const unsigned config_key_count = KEY_COUNT;

struct override {
    unsigned node;
    const struct config_key *key;
    char *value, *where;
};

struct config_memory {
    enum config_origin origin[KEY_COUNT];
    char *where[KEY_COUNT]; /* NULL: default */
    struct override *overrides;
    size_t overrides_count;
    unsigned node_entries; /* in the file's nodes */
    bool secret_in_file;
};

#define ENV_PREFIX "SIERRADB_"
#define VARIABLE   "environment variable "

static bool is_service_link(const char *name, size_t len, const char *value);
static bool is_for_adapter(const char *assignment);
static bool may_be_empty(const struct config_key *key);
static void print_expected(const struct config_key *key, struct buf *out);
static const char *type_name(enum config_type type);

static void *field_of(struct config *config, const struct config_key *key)
{
    return (char *)config + key->offset;
}

static char *copy_text(const char *text)
{
    char *copy = strdup(text);
    ASSERT(copy != NULL);
    return copy;
}

void config_init(struct config *config)
{
    *config = (struct config){0};
    config->memory = calloc(1, sizeof *config->memory);
    ASSERT(config->memory != NULL);
    struct buf error = {0};
    for (size_t i = 0; i < KEY_COUNT; i++) {
        enum err err = config_assign(config, &config_keys[i], config_keys[i].default_text,
                                     ORIGIN_DEFAULT, "default", &error);
        ASSERT(err == ERR_OK);
    }
    buf_release(&error);
}

void config_enter_folder(struct config *config, const char *name)
{
    char *dir;
    ASSERT(asprintf(&dir, "%s/%s", config->dir, name) >= 0);
    free(config->dir);
    config->dir = dir;
}

void config_release(struct config *config)
{
    for (size_t i = 0; i < KEY_COUNT && config->memory != NULL; i++) {
        void *field = field_of(config, &config_keys[i]);
        switch (config_keys[i].type) {
        case CONFIG_text:
        case CONFIG_path:
        case CONFIG_address:
        case CONFIG_protocol:
        case CONFIG_content:
        case CONFIG_level:
            free(*(char **)field);
            break;
        case CONFIG_secret:
            if (*(char **)field != NULL)
                explicit_bzero(*(char **)field, strlen(*(char **)field));
            free(*(char **)field);
            break;
        case CONFIG_peers:
            config_release_peers(field);
            break;
        case CONFIG_ids:
        case CONFIG_boolean:
        case CONFIG_number:
        case CONFIG_count:
        case CONFIG_bytes:
            break;
        }
    }
    free(config->bucket.ids);
    free(config->partition.ids);
    for (size_t i = 0; config->memory != NULL && i < config->memory->overrides_count; i++) {
        free(config->memory->overrides[i].value);
        free(config->memory->overrides[i].where);
    }
    for (size_t i = 0; config->memory != NULL && i < KEY_COUNT; i++)
        free(config->memory->where[i]);
    if (config->memory != NULL)
        free(config->memory->overrides);
    free(config->memory);
    *config = (struct config){0};
}

enum err config_load_env(struct config *config, char *const envp[], struct buf *error)
{
    for (char *const *var = envp; *var != NULL; var++) {
        if (strncmp(*var, ENV_PREFIX, strlen(ENV_PREFIX)) != 0)
            continue;
        const char *value = strchr(*var, '=');
        if (value == NULL)
            continue;
        const char *name = *var + strlen(ENV_PREFIX);
        size_t name_len = (size_t)(value - name);
        const struct config_key *key = config_key_find_env(name, name_len);
        if (key == NULL ? is_service_link(name, name_len, value + 1) || is_for_adapter(name)
                        : value[1] == '\0' && !may_be_empty(key))
            continue;
        struct buf where = {0};
        buf_printf(&where, VARIABLE "%.*s", (int)(value - *var), *var);
        buf_append_zeros(&where, 1);
        enum err err = ERR_CONFIG;
        if (key == NULL)
            buf_printf(error, VARIABLE "%s: unknown key; `sierradb --help-config` lists all keys\n",
                       censor_value((char *)where.ptr + strlen(VARIABLE)).text);
        else
            err = config_assign(config, key, value + 1, ORIGIN_SET, (char *)where.ptr, error);
        buf_release(&where);
        if (err != ERR_OK)
            return err;
    }
    return ERR_OK;
}

enum err config_set(struct config *config, const char *key, const char *value, const char *source,
                    struct buf *error)
{
    for (size_t i = 0; i < KEY_COUNT; i++) {
        struct buf name = {0};
        config_key_print(&config_keys[i], &name);
        bool same = span_equal(buf_span(&name), span_str(key));
        buf_release(&name);
        if (same)
            return config_assign(config, &config_keys[i], value, ORIGIN_SET, source, error);
    }
    buf_printf(error, "%s: %s: unknown key; `sierradb --help-config` lists all keys\n", source,
               key);
    return ERR_CONFIG;
}

bool config_file_is_exposed(const struct config *config, const char *path)
{
    struct stat status;
    return config->memory->secret_in_file && stat(path, &status) == 0 && (status.st_mode & 07) != 0;
}

/* --- Keys and values --- */

const struct config_key *config_key_find(const char *section, const char *name)
{
    for (size_t i = 0; i < KEY_COUNT; i++) {
        if (strcmp(config_keys[i].section, section) == 0 && strcmp(config_keys[i].name, name) == 0)
            return &config_keys[i];
    }
    return NULL;
}

void config_key_print(const struct config_key *key, struct buf *out)
{
    buf_printf(out, "%s%s%s", key->section, key->section[0] != '\0' ? "." : "", key->name);
}

enum config_origin config_origin_of(const struct config *config, const char *section,
                                    const char *name)
{
    const struct config_key *key = config_key_find(section, name);
    ASSERT(key != NULL);
    return config->memory->origin[key - config_keys];
}

const char *config_where_of(const struct config *config, const char *section, const char *name)
{
    const struct config_key *key = config_key_find(section, name);
    ASSERT(key != NULL);
    return config->memory->where[key - config_keys];
}

void config_set_origin(struct config *config, const struct config_key *key,
                       enum config_origin origin, const char *where)
{
    char **place = &config->memory->where[key - config_keys];
    config->memory->origin[key - config_keys] = origin;
    free(*place);
    *place = where != NULL ? copy_text(where) : NULL;
}

static bool set_text(struct config *config, const struct config_key *key, const char *value)
{
    char **field = field_of(config, key);
    enum log_level level;
    struct sockaddr_storage address;
    socklen_t address_len;
    bool valid = config_text_valid(value);
    if (key->type == CONFIG_address)
        valid = address_parse(value, &address, &address_len);
    else if (key->type == CONFIG_protocol)
        valid = strcmp(value, "auto") == 0 || strcmp(value, "2") == 0 || strcmp(value, "3") == 0;
    else if (key->type == CONFIG_content)
        valid = run_content_parse(value, &(enum run_content){0});
    else if (key->type == CONFIG_level)
        valid = log_level_parse(value, &level);
    if (!valid)
        return false;
    free(*field);
    *field = copy_text(value);
    return true;
}

static bool set_number(struct config *config, const struct config_key *key, const char *value)
{
    uint64_t number;
    bool parsed = key->type == CONFIG_bytes ? config_parse_bytes(value, &number)
                                            : config_parse_u64(value, &number);
    if (!parsed || number < key->min || number > key->max)
        return false;
    if (key->type == CONFIG_number)
        *(uint32_t *)field_of(config, key) = (uint32_t)number;
    else
        *(uint64_t *)field_of(config, key) = number;
    return true;
}

static bool set_boolean(struct config *config, const struct config_key *key, const char *value)
{
    static const char *const yes[] = {"true", "yes", "on", "1"};
    static const char *const no[] = {"false", "no", "off", "0"};
    for (size_t i = 0; i < 4; i++) {
        bool is_yes = strcasecmp(value, yes[i]) == 0;
        if (is_yes || strcasecmp(value, no[i]) == 0) {
            *(bool *)field_of(config, key) = is_yes;
            return true;
        }
    }
    return false;
}

static bool set_ids(struct config *config, const struct config_key *key, const char *value)
{
    uint32_t *ids;
    unsigned count;
    if (!config_parse_ids(key->max, value, &ids, &count))
        return false;
    uint32_t **field = field_of(config, key);
    free(*field);
    *field = ids;
    if (field == &config->bucket.ids)
        config->bucket.ids_count = count;
    else
        config->partition.ids_count = count;
    return true;
}

static bool set_peers(struct config *config, const struct config_key *key, const char *value,
                      struct buf *got)
{
    struct config_peers peers;
    struct buf joined = {0};
    config_join_peers(value, &joined);
    const bool is_valid = config_parse_peers((char *)joined.ptr, &peers, got);
    buf_release(&joined);
    if (!is_valid)
        return false;
    config_release_peers(field_of(config, key));
    *(struct config_peers *)field_of(config, key) = peers;
    return true;
}

enum err config_assign(struct config *config, const struct config_key *key, const char *value,
                       enum config_origin origin, const char *where, struct buf *error)
{
    bool done = false;
    struct buf got = {0};
    switch (key->type) {
    case CONFIG_boolean:
        done = set_boolean(config, key, value);
        break;
    case CONFIG_number:
    case CONFIG_count:
    case CONFIG_bytes:
        done = set_number(config, key, value);
        break;
    case CONFIG_text:
    case CONFIG_path:
    case CONFIG_secret:
    case CONFIG_address:
    case CONFIG_protocol:
    case CONFIG_content:
    case CONFIG_level:
        done = set_text(config, key, value);
        break;
    case CONFIG_peers:
        done = set_peers(config, key, value, &got);
        break;
    case CONFIG_ids:
        done = set_ids(config, key, value);
        break;
    }
    if (!done) {
        if (got.len == 0)
            buf_printf(&got, key->type == CONFIG_secret ? "something else" : "'%s'",
                       censor_value(value).text);
        buf_append_zeros(&got, 1);
        enum err err = config_mismatch(key, (char *)got.ptr, where, error);
        buf_release(&got);
        return err;
    }
    config->memory->origin[key - config_keys] = origin;
    config->memory->secret_in_file |=
        key->type == CONFIG_secret && origin == ORIGIN_FILE && value[0] != '\0';
    char **place = &config->memory->where[key - config_keys];
    if (origin != ORIGIN_DEFAULT) {
        free(*place);
        *place = copy_text(where);
    }
    return ERR_OK;
}

enum err config_refuse(const struct config *config, struct buf *error, const char *section,
                       const char *name, const char *format, ...)
{
    const char *where = config_where_of(config, section, name);
    if (where != NULL)
        buf_printf(error, "%s: ", where);
    config_key_print(config_key_find(section, name), error);
    char text[512];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    buf_printf(error, ": expected %s\n", text);
    return ERR_CONFIG;
}

/* Nobody but a shell replaces ~ and $HOME, and the data would go to a directory of that name. Where
 * there is one, it is meant. */
enum err config_check_path(const struct config *config, struct buf *error, const char *section,
                           const char *name, const char *path)
{
    static const char *const homes[] = {"~/", "$HOME/", "${HOME}/"};
    const char *home = getenv("HOME");
    bool quoted = strncmp(path, "\u201c", 3) == 0 || strncmp(path, "\u2018", 3) == 0;
    if ((path[0] != '~' && strchr(path, '$') == NULL && !quoted) || access(path, F_OK) == 0)
        return ERR_OK;
    if (quoted)
        return config_refuse(config, error, section, name,
                             "a path, got typographic quotes: '%.60s'", path);
    for (size_t i = 0; i < sizeof homes / sizeof *homes && home != NULL; i++) {
        size_t len = strlen(homes[i]);
        if (strncmp(path, homes[i], len) == 0)
            return config_refuse(config, error, section, name,
                                 "a path without ~ and variables, which only a shell knows, got "
                                 "'%.60s': write %.60s/%.60s",
                                 path, home, path + len);
    }
    return config_refuse(config, error, section, name,
                         "a path without ~ and variables, which only a shell knows, got '%.60s'",
                         strstr(name, "_file") != NULL ? censor_path(path, ENOENT) : path);
}

enum err config_mismatch(const struct config_key *key, const char *got, const char *where,
                         struct buf *error)
{
    buf_printf(error, "%s: ", where);
    config_key_print(key, error);
    buf_printf(error, ": expected ");
    print_expected(key, error);
    buf_printf(error, ", got %s\n", got);
    return ERR_CONFIG;
}

static void print_expected(const struct config_key *key, struct buf *out)
{
    switch (key->type) {
    case CONFIG_boolean:
        buf_printf(out, "true or false");
        break;
    case CONFIG_number:
    case CONFIG_count:
        buf_printf(out, "a number%s from %lu to %lu",
                   strstr(key->name, "_ms") != NULL ? " of milliseconds" : "", key->min, key->max);
        break;
    case CONFIG_bytes:
        buf_printf(out, "a number of bytes from %lu to %lu (64k, 256MiB, 2G are fine too)",
                   key->min, key->max);
        break;
    case CONFIG_text:
    case CONFIG_secret:
        buf_printf(out, "UTF-8 text without control characters");
        break;
    case CONFIG_path:
        buf_printf(out, "a path in UTF-8 without control characters");
        break;
    case CONFIG_address:
        buf_printf(out, "IP:PORT, as in 127.0.0.1:9090 or [::1]:9090");
        break;
    case CONFIG_peers:
        buf_printf(out, "a list of different HOST:PORT, as in node0:9190,10.0.0.2:9190,[::1]:9190");
        break;
    case CONFIG_protocol:
        buf_printf(out, "auto, 2 or 3");
        break;
    case CONFIG_content:
        buf_printf(out, "auto, events, addresses or none");
        break;
    case CONFIG_level:
        buf_printf(out, "debug, info, warn or error");
        break;
    case CONFIG_ids:
        buf_printf(out, "all, or a list of different numbers from 0 to %lu", key->max);
        break;
    }
}

/* --- Help --- */

void config_print_help(struct buf *out)
{
    buf_printf(out, "%-35s %-9s %-15s %s\n", "KEY", "TYPE", "DEFAULT", "MEANING");
    for (unsigned i = 0; i < config_key_count; i++) {
        const struct config_key *key = &config_keys[i];
        struct buf name = {0};
        config_key_print(key, &name);
        buf_append_zeros(&name, 1);
        buf_printf(out, "%-35s %-9s %-15s %s", (char *)name.ptr, type_name(key->type),
                   key->default_text[0] != '\0' ? key->default_text : "\"\"", key->doc);
        if (key->max > 0 && key->type != CONFIG_ids)
            buf_printf(out, " (%lu to %lu)", key->min, key->max);
        buf_printf(out, "\n");
        buf_release(&name);
    }
}

static const char *type_name(enum config_type type)
{
    static const char *const names[] = {
        [CONFIG_boolean] = "boolean",   [CONFIG_number] = "number",   [CONFIG_count] = "number",
        [CONFIG_bytes] = "bytes",       [CONFIG_text] = "text",       [CONFIG_path] = "path",
        [CONFIG_secret] = "secret",     [CONFIG_address] = "IP:PORT", [CONFIG_peers] = "peers",
        [CONFIG_protocol] = "protocol", [CONFIG_level] = "level",     [CONFIG_ids] = "ids",
        [CONFIG_content] = "text",
    };
    return names[type];
}

/* --- Environment --- */

const struct config_key *config_key_find_env(const char *name, size_t len)
{
    for (size_t i = 0; i < KEY_COUNT; i++) {
        const struct config_key *key = &config_keys[i];
        size_t section_len = strlen(key->section);
        const char *rest = name;
        size_t rest_len = len;
        if (section_len > 0) {
            if (len <= section_len + 1 || strncasecmp(name, key->section, section_len) != 0 ||
                name[section_len] != '_')
                continue;
            size_t skip = section_len + (name[section_len + 1] == '_' ? 2 : 1);
            rest += skip;
            rest_len -= skip;
        }
        if (rest_len == strlen(key->name) && strncasecmp(rest, key->name, rest_len) == 0)
            return key;
    }
    return NULL;
}

/* Docker and Kubernetes describe a service called sierradb to its neighbours with variables of
 * our prefix: SIERRADB_SERVICE_HOST, SIERRADB_PORT, SIERRADB_PORT_9090_TCP_ADDR; of a linked
 * container also SIERRADB_NAME=/this/that, and SIERRADB_ENV_ with its own variables. They aren't
 * meant for us. */
static bool is_service_link(const char *name, size_t len, const char *value)
{
    static const char link_name[] = "_NAME";
    const size_t suffix = sizeof link_name - 1;
    struct buf text = {0};
    buf_printf(&text, "_%.*s", (int)len, name);
    buf_append_zeros(&text, 1);
    const char *port = strstr((char *)text.ptr, "_PORT");
    bool link = strstr((char *)text.ptr, "_SERVICE_HOST") != NULL ||
                strstr((char *)text.ptr, "_SERVICE_PORT") != NULL ||
                strstr((char *)text.ptr, "_ENV_") != NULL ||
                (port != NULL && (port[5] == '\0' || port[5] == '_')) ||
                (len + 1 >= suffix && value[0] == '/' &&
                 strcmp((char *)text.ptr + len + 1 - suffix, link_name) == 0);
    buf_release(&text);
    return link;
}

/* The settings of adapters/python: the shell that has them may also start a node. */
static bool is_for_adapter(const char *assignment)
{
    static const char *const starts[] = {"URL=", "PREFIX=", "TIMEOUT="};
    for (size_t i = 0; i < sizeof starts / sizeof *starts; i++) {
        if (strncmp(assignment, starts[i], strlen(starts[i])) == 0)
            return true;
    }
    return false;
}

/* For other keys an empty variable is none, as ${COUNT:-} leaves it in a compose file, and as
 * Kubernetes leaves the zone of a pod without that label. */
static bool may_be_empty(const struct config_key *key)
{
    if (key == config_key_find("node", "zone"))
        return false;
    return key->type == CONFIG_text || key->type == CONFIG_path || key->type == CONFIG_secret ||
           key->type == CONFIG_peers;
}

/* --- nodes: overrides --- */

void config_override(struct config *config, unsigned node, const struct config_key *key,
                     const char *value, const char *where)
{
    struct config_memory *memory = config->memory;
    memory->overrides =
        reallocarray(memory->overrides, memory->overrides_count + 1, sizeof *memory->overrides);
    ASSERT(memory->overrides != NULL);
    memory->secret_in_file |= key->type == CONFIG_secret && value[0] != '\0';
    memory->overrides[memory->overrides_count++] = (struct override){
        .node = node, .key = key, .value = copy_text(value), .where = copy_text(where)};
}

void config_set_node_entries(struct config *config, unsigned count)
{
    config->memory->node_entries = count;
}

unsigned config_node_entries(const struct config *config)
{
    return config->memory->node_entries;
}

enum err config_apply_overrides(struct config *config, struct buf *error)
{
    struct config_memory *memory = config->memory;
    unsigned index = config->node.index;
    for (size_t i = 0; i < memory->overrides_count; i++) {
        const struct override *o = &memory->overrides[i];
        if (o->node != index || memory->origin[o->key - config_keys] > ORIGIN_NODE)
            continue;
        enum err err = config_assign(config, o->key, o->value, ORIGIN_NODE, o->where, error);
        if (err != ERR_OK)
            return err;
    }
    return ERR_OK;
}
