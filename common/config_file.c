/* The configuration's file form, YAML or JSON (which YAML contains), read with libyaml's event
 * parser.
 *
 * Why not libcyaml, which maps YAML to structs: it tells the line of a wrong type or an unknown
 * key, but neither what was expected there nor, once a file is loaded, the line of a value that
 * is out of range. */
#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <yaml.h>

#include "common/assert.h"
#include "common/config_keys.h"
#include "common/limits.h"
#include "common/retention.h"

#define FILE_BYTES_MAX (1u << 20)
#define KEYS_MAX       128u

struct reader {
    struct span text;
    yaml_parser_t parser;
    yaml_event_t event; /* the current one */
    struct config *config;
    const char *source;
    struct buf *error;
    int node;               /* index in `nodes`, -1 outside */
    bool seen[2][KEYS_MAX]; /* keys met already: in the file, in this entry of nodes */
};

static enum err read_document(struct reader *reader);
static enum err read_sections(struct reader *reader);
static enum err read_section(struct reader *reader, const char *section);
static enum err read_nodes(struct reader *reader);
static enum err read_value(struct reader *reader, const struct config_key *key);
static enum err read_list(struct reader *reader, const struct config_key *key, struct buf *text);
static enum err next_event(struct reader *reader);
static enum err fail(struct reader *reader, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
static enum err unknown_key(struct reader *reader, const char *section, const char *name);
static const char *event_kind(const yaml_event_t *event);
static void print_quoted(const char *text, struct buf *out);
static bool wants_text(const struct config_key *key);
static bool is_null(const yaml_event_t *event);
static const char *advice(const struct reader *reader, size_t line);
static struct span line_at(const struct reader *reader, size_t line);
static bool is_comment(const struct reader *reader);
static void print_all(const struct config *config, bool shown, struct buf *out);
static bool secret_is_set(const struct config *config, const struct config_key *key);
static void print_value(const struct config *config, const struct config_key *key, struct buf *out);
static void print_peers(const struct config_peers *peers, struct buf *out);

enum err config_load_file(struct config *config, const char *path, struct buf *error)
{
    FILE *file = fopen(path, "re");
    if (file == NULL) {
        buf_printf(error, "%s: %s\n", path, strerror(errno));
        return ERR_CONFIG;
    }
    struct buf text = {0};
    size_t len = 0;
    do {
        len = fread(buf_reserve(&text, 65536), 1, 65536, file);
        text.len += len;
    } while (len > 0 && text.len <= FILE_BYTES_MAX);
    enum err err = ERR_CONFIG;
    if (ferror(file))
        buf_printf(error, "%s: %s\n", path, strerror(errno));
    else
        err = config_parse(config, buf_span(&text), path, error);
    fclose(file);
    buf_release(&text);
    return err;
}

enum err config_parse(struct config *config, struct span text, const char *source,
                      struct buf *error)
{
    if (text.len > FILE_BYTES_MAX) {
        buf_printf(error, "%s: expected at most %u bytes\n", source, FILE_BYTES_MAX);
        return ERR_CONFIG;
    }
    if (config_refuse_toml(text, source, error) != ERR_OK)
        return ERR_CONFIG;
    struct buf joined = {0};
    if (config_join_escapes(text, &joined))
        text = buf_span(&joined);
    struct reader reader = {
        .text = text, .config = config, .source = source, .error = error, .node = -1};
    ASSERT(config_key_count <= KEYS_MAX);
    ASSERT(yaml_parser_initialize(&reader.parser) == 1);
    yaml_parser_set_input_string(&reader.parser, text.ptr != NULL ? text.ptr : (const uint8_t *)"",
                                 text.len);
    enum err err = read_document(&reader);
    yaml_event_delete(&reader.event);
    yaml_parser_delete(&reader.parser);
    buf_release(&joined);
    return err;
}

void config_print(const struct config *config, struct buf *out)
{
    print_all(config, false, out);
}

void config_print_shown(const struct config *config, struct buf *out)
{
    print_all(config, true, out);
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

/* --- Reading --- */

static enum err read_document(struct reader *reader)
{
    enum err err = next_event(reader); /* stream start */
    if (err == ERR_OK)
        err = next_event(reader);
    if (err != ERR_OK || reader->event.type == YAML_STREAM_END_EVENT)
        return err; /* an empty file says nothing */
    err = next_event(reader);
    if (err != ERR_OK)
        return err;
    /* A file of comments alone is a document with an empty scalar. */
    bool empty = reader->event.type == YAML_SCALAR_EVENT && reader->event.data.scalar.length == 0;
    if (!empty && reader->event.type != YAML_MAPPING_START_EVENT)
        return fail(reader, "expected sections with keys, got %s", event_kind(&reader->event));
    if (!empty)
        err = read_sections(reader);
    if (err == ERR_OK)
        err = next_event(reader); /* document end */
    if (err == ERR_OK)
        err = next_event(reader);
    if (err == ERR_OK && reader->event.type != YAML_STREAM_END_EVENT)
        return fail(reader, "expected one document, got a second one");
    return err;
}

/* The next event is a mapping's key (copied to ret_key), or its end (*ret_key NULL). */
static enum err next_key(struct reader *reader, char **ret_key)
{
    enum err err = next_event(reader);
    if (err != ERR_OK)
        return err;
    *ret_key = NULL;
    if (reader->event.type == YAML_MAPPING_END_EVENT)
        return ERR_OK;
    if (reader->event.type != YAML_SCALAR_EVENT)
        return fail(reader, "expected a key, got %s", event_kind(&reader->event));
    const char *name = (const char *)reader->event.data.scalar.value;
    if (!config_text_valid(name) || strlen(name) != reader->event.data.scalar.length)
        return fail(reader, "expected a key, got control characters");
    *ret_key = strdup(name);
    ASSERT(*ret_key != NULL);
    return ERR_OK;
}

/* At the top level, keys may also be written with their section: network.password. */
static const struct config_key *find_written(const char *name)
{
    const char *dot = strchr(name, '.');
    char section[32];
    if (dot == NULL || (size_t)(dot - name) >= sizeof section)
        return config_key_find("", name);
    snprintf(section, sizeof section, "%.*s", (int)(dot - name), name);
    return config_key_find(section, dot + 1);
}

static bool is_section(const char *name)
{
    for (unsigned i = 0; i < config_key_count; i++) {
        if (config_keys[i].section[0] != '\0' && strcmp(config_keys[i].section, name) == 0)
            return true;
    }
    return false;
}

/* The current event began a mapping: of the whole file, or of one entry of nodes. */
static enum err read_sections(struct reader *reader)
{
    char *name = NULL;
    enum err err;
    while ((err = next_key(reader, &name)) == ERR_OK && name != NULL) {
        const struct config_key *key = find_written(name);
        if (strcmp(name, "nodes") == 0 && reader->node < 0)
            err = read_nodes(reader);
        else if (key != NULL)
            err = read_value(reader, key);
        else if (is_section(name))
            err = read_section(reader, name);
        else
            err = unknown_key(reader, "", name);
        free(name);
        if (err != ERR_OK)
            return err;
    }
    return err;
}

static enum err read_section(struct reader *reader, const char *section)
{
    enum err err = next_event(reader);
    if (err != ERR_OK || is_null(&reader->event))
        return err;
    if (reader->event.type != YAML_MAPPING_START_EVENT)
        return fail(reader, "%s: expected a section with keys, got %s", section,
                    event_kind(&reader->event));
    char *name = NULL;
    while ((err = next_key(reader, &name)) == ERR_OK && name != NULL) {
        const struct config_key *key = config_key_find(section, name);
        err = key != NULL ? read_value(reader, key) : unknown_key(reader, section, name);
        free(name);
        if (err != ERR_OK)
            return err;
    }
    return err;
}

static enum err read_nodes(struct reader *reader)
{
    enum err err = next_event(reader);
    if (err == ERR_OK && is_null(&reader->event))
        return err;
    if (err == ERR_OK && reader->event.type != YAML_SEQUENCE_START_EVENT)
        return fail(reader, "nodes: expected a list of entries, one for each node, got %s",
                    event_kind(&reader->event));
    while (err == ERR_OK && (err = next_event(reader)) == ERR_OK &&
           reader->event.type != YAML_SEQUENCE_END_EVENT) {
        reader->node++;
        memset(reader->seen[1], 0, sizeof reader->seen[1]);
        if (reader->event.type != YAML_MAPPING_START_EVENT && !is_null(&reader->event))
            return fail(reader, "expected sections with keys, got %s", event_kind(&reader->event));
        if (reader->node >= (int)NODE_COUNT_MAX)
            return fail(reader, "nodes: expected at most %u entries", NODE_COUNT_MAX);
        if (!is_null(&reader->event))
            err = read_sections(reader);
    }
    config_set_node_entries(reader->config, (unsigned)(reader->node + 1));
    reader->node = -1;
    return err;
}

static bool wants_text(const struct config_key *key)
{
    return key->type == CONFIG_text || key->type == CONFIG_path || key->type == CONFIG_secret ||
           key->type == CONFIG_address || key->type == CONFIG_peers || key->type == CONFIG_level ||
           key->type == CONFIG_protocol || key->type == CONFIG_content ||
           key->type == CONFIG_bytes || key->type == CONFIG_ids;
}

/* Nothing stands behind a key, as where all keys of a section are comments. */
static bool is_null(const yaml_event_t *event)
{
    const char *value = (const char *)event->data.scalar.value;
    return event->type == YAML_SCALAR_EVENT &&
           event->data.scalar.style == YAML_PLAIN_SCALAR_STYLE &&
           (value[0] == '\0' || strcmp(value, "~") == 0 || strcasecmp(value, "null") == 0);
}

/* What YAML has made of a text that isn't in quotes; NULL: nothing else. A secret that it takes for
 * a mark of its own would be lost, and the node open. */
static const char *misread(const struct reader *reader, const struct config_key *key)
{
    const yaml_event_t *event = &reader->event;
    const char *value = (const char *)event->data.scalar.value;
    const char *tag = (const char *)event->data.scalar.tag;
    bool secret = key->type == CONFIG_secret;
    if (secret && event->data.scalar.anchor != NULL)
        return "an anchor: in quotes, a string may begin with &";
    if (secret && tag != NULL && tag[0] == '!')
        return "a tag: in quotes, a string may begin with !";
    if (!is_null(event))
        return strlen(value) != event->data.scalar.length ? "text with a NUL byte" : NULL;
    if (secret && is_comment(reader))
        return "a comment: in quotes, a string may begin with #";
    return key->type == CONFIG_path && value[0] == '~' ? "~, which means nothing in YAML" : NULL;
}

static enum err read_value(struct reader *reader, const struct config_key *key)
{
    enum err err = next_event(reader);
    if (err != ERR_OK)
        return err;
    struct buf where = {0}, value = {0};
    buf_printf(&where, "%s:%zu", reader->source, reader->event.start_mark.line + 1);
    if (reader->node >= 0)
        buf_printf(&where, ": nodes[%d]", reader->node);
    buf_append_zeros(&where, 1);
    const char *got = NULL;
    bool keeps_default = false;
    bool *seen = &reader->seen[reader->node >= 0][key - config_keys];
    if (*seen) {
        got = "it a second time";
    } else if (reader->event.type == YAML_SEQUENCE_START_EVENT &&
               (key->type == CONFIG_ids || key->type == CONFIG_peers || config_takes_words(key))) {
        err = read_list(reader, key, &value);
    } else if (reader->event.type != YAML_SCALAR_EVENT) {
        got = event_kind(&reader->event);
    } else {
        got = misread(reader, key);
        keeps_default = is_null(&reader->event);
        if (config_takes_words(key))
            config_add_words(&value, (char *)reader->event.data.scalar.value);
        else
            buf_append_span(&value, span_str((char *)reader->event.data.scalar.value));
    }
    *seen = true;
    buf_append_zeros(&value, 1);
    if (got != NULL) {
        err = config_mismatch(key, got, (char *)where.ptr, reader->error);
    } else if (err == ERR_OK && keeps_default) {
        /* Nothing to set. */
    } else if (err == ERR_OK && reader->node >= 0) {
        /* Checked now, for every node, though it counts only on one of them. */
        struct config scratch;
        config_init(&scratch);
        err = config_assign(&scratch, key, (char *)value.ptr, ORIGIN_NODE, (char *)where.ptr,
                            reader->error);
        config_release(&scratch);
        if (err == ERR_OK)
            config_override(reader->config, (unsigned)reader->node, key, (char *)value.ptr,
                            (char *)where.ptr);
    } else if (err == ERR_OK) {
        err = config_assign(reader->config, key, (char *)value.ptr, ORIGIN_FILE, (char *)where.ptr,
                            reader->error);
    }
    buf_release(&where);
    buf_release(&value);
    return err;
}

/* [0, 2, 5] as "0,2,5"; an empty list is no list of ids, but one of no peers. */
static enum err read_list(struct reader *reader, const struct config_key *key, struct buf *text)
{
    const char *between = config_takes_words(key) ? " " : ",";
    const char *wanted = key->type == CONFIG_ids     ? "numbers"
                         : key->type == CONFIG_peers ? "HOST:PORT entries"
                                                     : "one pattern, without spaces, in each entry";
    enum err err;
    while ((err = next_event(reader)) == ERR_OK && reader->event.type != YAML_SEQUENCE_END_EVENT) {
        if (reader->event.type != YAML_SCALAR_EVENT)
            return fail(reader, "%s.%s: expected %s, got %s", key->section, key->name, wanted,
                        event_kind(&reader->event));
        const char *item = (const char *)reader->event.data.scalar.value;
        bool valid = strlen(item) == reader->event.data.scalar.length;
        if (key->type != CONFIG_ids)
            valid = valid && *item != '\0' && strchr(item, *between) == NULL;
        else
            valid = valid && *item != '\0' && strspn(item, "0123456789-") == strlen(item);
        if (!valid)
            return fail(reader, "%s.%s: expected %s, got '%s'", key->section, key->name, wanted,
                        item);
        if (text->len > 0 && strcmp(key->name, "streams") == 0)
            retention_escape_end(text);
        buf_printf(text, "%s%s", text->len > 0 ? between : "", item);
    }
    return err;
}

static enum err next_event(struct reader *reader)
{
    yaml_event_delete(&reader->event);
    if (yaml_parser_parse(&reader->parser, &reader->event) != 1) {
        const yaml_parser_t *parser = &reader->parser;
        bool marked = parser->problem_mark.line > 0 || parser->problem_mark.column > 0;
        size_t line = marked ? parser->problem_mark.line : parser->mark.line;
        buf_printf(reader->error, "%s:%zu: not YAML or JSON: %s%s\n", reader->source, line + 1,
                   parser->problem != NULL ? parser->problem : "unreadable", advice(reader, line));
        return ERR_CONFIG;
    }
    if (reader->event.type == YAML_ALIAS_EVENT)
        /* Without its name, which may be a password. */
        return fail(reader,
                    "expected plain values, got an alias; in quotes, a string may begin with *");
    return ERR_OK;
}

/* What libyaml doesn't say about what people write most often. */
static const char *advice(const struct reader *reader, size_t line)
{
    static const char *const known[][2] = {
        {"cannot start any token", "; quote a string that begins like this"},
        {"mapping values", "; quote a string that contains ': '"},
        {"unknown escape", "; use single quotes for a string that contains \\"},
        {"Unicode character escape",
         "; write the character itself, or \\U0001f511 with eight digits"},
    };
    const char *problem = reader->parser.problem != NULL ? reader->parser.problem : "";
    struct span text = line_at(reader, line);
    if (memchr(reader->text.ptr, '\0', reader->text.len) != NULL)
        return "; save the file as UTF-8";
    if (text.len > 0 && text.ptr[0] == '\t')
        return "; it begins with a tab, and YAML takes only spaces";
    for (size_t i = 0; i < sizeof known / sizeof *known; i++) {
        if (strstr(problem, known[i][0]) != NULL)
            return known[i][1];
    }
    return "";
}

/* Without the spaces that it begins with. */
static struct span line_at(const struct reader *reader, size_t line)
{
    struct span rest = reader->text;
    const uint8_t *end = NULL;
    for (; line > 0 && (end = memchr(rest.ptr, '\n', rest.len)) != NULL; line--)
        rest = span_of(end + 1, rest.len - (size_t)(end + 1 - rest.ptr));
    end = memchr(rest.ptr, '\n', rest.len);
    rest.len = end != NULL ? (size_t)(end - rest.ptr) : rest.len;
    for (; rest.len > 0 && rest.ptr[0] == ' '; rest.len--)
        rest.ptr++;
    return rest;
}

/* `password: #secret` has no value: YAML takes it for a comment. */
static bool is_comment(const struct reader *reader)
{
    struct span line = line_at(reader, reader->event.start_mark.line);
    const uint8_t *mark = memmem(line.ptr, line.len, " #", 2);
    return mark != NULL && mark + 2 < line.ptr + line.len && mark[2] > ' ';
}

static enum err fail(struct reader *reader, const char *format, ...)
{
    buf_printf(reader->error, "%s:%zu: ", reader->source, reader->event.start_mark.line + 1);
    if (reader->node >= 0)
        buf_printf(reader->error, "nodes[%d]: ", reader->node);
    char text[512];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    buf_printf(reader->error, "%s\n", text);
    return ERR_CONFIG;
}

static enum err unknown_key(struct reader *reader, const char *section, const char *name)
{
    struct buf known = {0};
    const char *last = "";
    for (unsigned i = 0; i < config_key_count; i++) {
        const struct config_key *key = &config_keys[i];
        if (section[0] != '\0' && strcmp(key->section, section) != 0)
            continue;
        const char *word = section[0] != '\0' || key->section[0] == '\0' ? key->name : key->section;
        if (strcmp(word, last) != 0)
            buf_printf(&known, "%s%s", known.len > 0 ? ", " : "", word);
        last = word;
    }
    if (section[0] == '\0')
        buf_printf(&known, ", nodes");
    buf_append_zeros(&known, 1);
    enum err err = fail(reader, "%s%s%.100s: unknown key; expected one of %s", section,
                        section[0] != '\0' ? "." : "", name, (char *)known.ptr);
    buf_release(&known);
    return err;
}

static const char *event_kind(const yaml_event_t *event)
{
    switch (event->type) {
    case YAML_SCALAR_EVENT:
        return event->data.scalar.length == 0 ? "nothing" : "a value";
    case YAML_SEQUENCE_START_EVENT:
        return "a list";
    case YAML_MAPPING_START_EVENT:
        return "a section";
    case YAML_NO_EVENT:
    case YAML_STREAM_START_EVENT:
    case YAML_STREAM_END_EVENT:
    case YAML_DOCUMENT_START_EVENT:
    case YAML_DOCUMENT_END_EVENT:
    case YAML_ALIAS_EVENT:
    case YAML_SEQUENCE_END_EVENT:
    case YAML_MAPPING_END_EVENT:
        break;
    }
    return "nothing";
}

/* --- Printing --- */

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
