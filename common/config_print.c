/* Prints a configuration: as YAML that config_file.c reads again, or key by key for people. */
#include <stdio.h>
#include <stdlib.h>

#include "common/config_keys.h"

static void print_bytes(uint64_t bytes, struct buf *out);
static void print_all(const struct config *config, bool shown, struct buf *out);
static bool secret_is_set(const struct config *config, const struct config_key *key);
static void print_value(const struct config *config, const struct config_key *key, struct buf *out);
static void print_peers(const struct config_peers *peers, struct buf *out);
static void print_quoted(const char *text, struct buf *out);
static bool wants_text(const struct config_key *key);

void config_print(const struct config *config, struct buf *out)
{
    print_all(config, false, out);
}

void config_print_shown(const struct config *config, struct buf *out)
{
    print_all(config, true, out);
}

bool config_show(const struct config *config, unsigned index, struct config_shown *ret_shown)
{
    struct buf name = {0}, value = {0};
    if (index >= config_key_count)
        return false;
    const struct config_key *key = &config_keys[index];
    const void *field = (const char *)config + key->offset;
    *ret_shown = (struct config_shown){.default_text = key->default_text,
                                       .meaning = key->doc,
                                       .where = config_where_of(config, key->section, key->name)};
    config_key_print(key, &name);
    snprintf(ret_shown->name, sizeof ret_shown->name, "%.*s", (int)name.len, (char *)name.ptr);
    if (key->type == CONFIG_secret && secret_is_set(config, key))
        buf_printf(&value, "***");
    else if (key->type == CONFIG_bytes)
        print_bytes(*(const uint64_t *)field, &value);
    else if (wants_text(key) && key->type != CONFIG_peers && key->type != CONFIG_ids)
        buf_printf(&value, "%s", *(char *const *)field);
    else
        print_value(config, key, &value);
    buf_append_zeros(&value, 1);
    buf_release(&name);
    ret_shown->value = (char *)value.ptr;
    return true;
}

void config_shown_release(struct config_shown *shown)
{
    free(shown->value);
}

static void print_all(const struct config *config, bool shown, struct buf *out)
{
    const char *section = "";
    for (unsigned i = 0; i < config_key_count; i++) {
        const struct config_key *key = &config_keys[i];
        if (strcmp(key->section, section) != 0) {
            section = key->section;
            buf_printf(out, "%s:\n", section);
        }
        buf_printf(out, "%s%s: ", section[0] != '\0' ? "  " : "", key->name);
        if (shown && key->type == CONFIG_secret && secret_is_set(config, key))
            print_quoted("(hidden)", out);
        else
            print_value(config, key, out);
        buf_printf(out, "\n");
    }
}

/* 8388608 as 8MiB. */
static void print_bytes(uint64_t bytes, struct buf *out)
{
    static const char *const units[] = {"", "KiB", "MiB", "GiB"};
    unsigned unit = 0;
    for (; unit < 3 && bytes >= 1024 && bytes % 1024 == 0; unit++)
        bytes /= 1024;
    buf_printf(out, "%lu%s", bytes, units[unit]);
}

static bool wants_text(const struct config_key *key)
{
    return key->type == CONFIG_text || key->type == CONFIG_path || key->type == CONFIG_secret ||
           key->type == CONFIG_address || key->type == CONFIG_peers || key->type == CONFIG_level ||
           key->type == CONFIG_protocol || key->type == CONFIG_content ||
           key->type == CONFIG_bytes || key->type == CONFIG_ids;
}

static bool secret_is_set(const struct config *config, const struct config_key *key)
{
    return (*(char *const *)((const char *)config + key->offset))[0] != '\0';
}

static void print_value(const struct config *config, const struct config_key *key, struct buf *out)
{
    const void *field = (const char *)config + key->offset;
    switch (key->type) {
    case CONFIG_boolean:
        buf_printf(out, "%s", *(const bool *)field ? "true" : "false");
        return;
    case CONFIG_number:
        buf_printf(out, "%u", *(const uint32_t *)field);
        return;
    case CONFIG_count:
    case CONFIG_bytes:
        buf_printf(out, "%lu", *(const uint64_t *)field);
        return;
    case CONFIG_text:
    case CONFIG_path:
    case CONFIG_secret:
    case CONFIG_address:
    case CONFIG_protocol:
    case CONFIG_content:
    case CONFIG_level:
        print_quoted(*(char *const *)field, out);
        return;
    case CONFIG_peers:
        print_peers(field, out);
        return;
    case CONFIG_ids:
        break;
    }
    const uint32_t *ids = *(uint32_t *const *)field;
    unsigned count = field == (const void *)&config->bucket.ids ? config->bucket.ids_count
                                                                : config->partition.ids_count;
    if (count == 0)
        buf_printf(out, "all");
    for (unsigned i = 0; i < count; i++)
        buf_printf(out, "%s%u%s", i == 0 ? "[" : ", ", ids[i], i + 1 == count ? "]" : "");
}

static void print_peers(const struct config_peers *peers, struct buf *out)
{
    buf_printf(out, "[");
    for (unsigned i = 0; i < peers->count; i++) {
        buf_printf(out, i > 0 ? ", \"" : "\"");
        config_print_peer(&peers->list[i], out);
        buf_printf(out, "\"");
    }
    buf_printf(out, "]");
}

static void print_quoted(const char *text, struct buf *out)
{
    buf_printf(out, "\"");
    for (; *text != '\0'; text++)
        buf_printf(out, *text == '"' || *text == '\\' ? "\\%c" : "%c", *text);
    buf_printf(out, "\"");
}
