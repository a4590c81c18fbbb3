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
#include "common/censor.h"
#include "common/config_keys.h"
#include "common/limits.h"
#include "common/retention.h"
#include "common/utf8.h"

#define FILE_BYTES_MAX (1u << 20)
#define KEYS_MAX       128u
#define KEY_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ_.-"

struct reader {
    struct span text;
    yaml_parser_t parser;
    yaml_event_t event; /* the current one */
    struct config *config;
    const char *source;
    struct buf *error;
    int node;               /* index in `nodes`, -1 outside */
    size_t secret_end;      /* the index after the last secret; 0: there was none */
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
static enum err unknown_key(struct reader *reader, const char *section, const char *name,
                            bool in_braces);
static bool may_be_secret(struct reader *reader, const char *name, bool in_braces);
static const char *event_kind(const yaml_event_t *event);
static bool is_null(const yaml_event_t *event);
static const char *advice(const struct reader *reader, size_t line);
static struct span line_at(const struct reader *reader, size_t line);
static bool is_comment(const struct reader *reader);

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
    const char *fault = text_check_encoding(text);
    if (fault != NULL) {
        buf_printf(error, "%s %s\n", source, fault);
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
    const bool in_braces = reader->event.data.mapping_start.style == YAML_FLOW_MAPPING_STYLE;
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
            err = unknown_key(reader, "", name, in_braces);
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
    const bool in_braces = reader->event.data.mapping_start.style == YAML_FLOW_MAPPING_STYLE;
    char *name = NULL;
    while ((err = next_key(reader, &name)) == ERR_OK && name != NULL) {
        const struct config_key *key = config_key_find(section, name);
        err = key != NULL ? read_value(reader, key) : unknown_key(reader, section, name, in_braces);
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

/* Nothing stands behind a key, as where all keys of a section are comments. */
static bool is_null(const yaml_event_t *event)
{
    const char *value = (const char *)event->data.scalar.value;
    return event->type == YAML_SCALAR_EVENT &&
           event->data.scalar.style == YAML_PLAIN_SCALAR_STYLE &&
           (value[0] == '\0' || strcmp(value, "~") == 0 || strcasecmp(value, "null") == 0);
}

/* YAML joins a line that is indented too far to the value above it, if it lacks the space after its
 * colon. That value would then show the secret wherever it is printed. */
static bool has_secret_key(const char *value)
{
    for (const char *word = strchr(value, ' '); word != NULL; word = strchr(word, ' ')) {
        const size_t len = strcspn(++word, " :=");
        char name[64];
        (void)snprintf(name, sizeof name, "%.*s", (int)len, word);
        const char *dot = strchr(name, '.');
        for (unsigned i = 0; i < config_key_count && word[len] > ' '; i++) {
            if (config_keys[i].type == CONFIG_secret &&
                strcmp(config_keys[i].name, dot != NULL ? dot + 1 : name) == 0)
                return true;
        }
    }
    return false;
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
    if (!secret && event->data.scalar.style == YAML_PLAIN_SCALAR_STYLE && has_secret_key(value))
        return "a secret's key within the value: check the indentation and the commas, or quote it";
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
    if (key->type == CONFIG_secret)
        reader->secret_end = reader->event.end_mark.index;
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
                        censor_value(item).text);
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
    char text[1024];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    buf_printf(reader->error, "%s\n", text);
    return ERR_CONFIG;
}

static enum err unknown_key(struct reader *reader, const char *section, const char *name,
                            bool in_braces)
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
    const size_t column = reader->event.start_mark.column + 1;
    enum err err;
    if (may_be_secret(reader, name, in_braces))
        err = fail(reader,
                   "%s%sunknown key in column %zu, hidden in case it has a secret: write `key: "
                   "value` with the space, and quote a value with a comma; expected one of %s",
                   section, section[0] != '\0' ? ": " : "", column, (char *)known.ptr);
    else
        err = fail(reader, "%s%s%.100s: unknown key; expected one of %s", section,
                   section[0] != '\0' ? "." : "", name, (char *)known.ptr);
    buf_release(&known);
    return err;
}

/* YAML takes `secret:VALUE` for a key, and so it does the rest of a value after a comma. In braces,
 * such a key needs no value. This reads ahead, so the reader can't go on afterwards. */
static bool may_be_secret(struct reader *reader, const char *name, bool in_braces)
{
    const yaml_event_t *key = &reader->event;
    yaml_event_t value;
    if (name[strspn(name, KEY_CHARACTERS)] != '\0')
        return true;
    if (!in_braces || key->data.scalar.style != YAML_PLAIN_SCALAR_STYLE)
        return false;
    if (reader->secret_end > 0 && key->start_mark.index == reader->secret_end + 1)
        return true;
    const bool has_value = yaml_parser_parse(&reader->parser, &value) == 1 && !is_null(&value);
    yaml_event_delete(&value);
    return !has_value;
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
