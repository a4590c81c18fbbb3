/* The configuration's keys and how values get into them: shared by config.c (keys, and what each
 * takes), config_value.c (values from text), config_file.c (the file), config_secrets.c (files of
 * secrets) and config_finish.c with config_archive.c (what values may stand together). */
#pragma once

#include "common/config.h"

enum config_type {
    CONFIG_boolean,
    CONFIG_number,
    CONFIG_count,
    CONFIG_bytes,
    CONFIG_text,
    CONFIG_path,
    CONFIG_secret,
    CONFIG_address,
    CONFIG_peers,
    CONFIG_protocol,
    CONFIG_content,
    CONFIG_level,
    CONFIG_ids,
};

struct config_key {
    const char *section; /* "" at the top level */
    const char *name;
    enum config_type type;
    const char *default_text;
    uint64_t min, max;
    const char *doc;
    size_t offset; /* in struct config */
};

/* Where a value came from; a higher one wins. */
enum config_origin { ORIGIN_DEFAULT, ORIGIN_FILE, ORIGIN_NODE, ORIGIN_SET };

extern const struct config_key config_keys[];
extern const unsigned config_key_count;

/* NULL where there is none. */
const struct config_key *config_key_find(const char *section, const char *name);
/* By what follows a variable's prefix: SEGMENT_SIZE_BYTES or SEGMENT__SIZE_BYTES. */
const struct config_key *config_key_find_env(const char *name, size_t len);
/* "segment.size_bytes", or "dir" at the top level. */
void config_key_print(const struct config_key *key, struct buf *out);
/* Sets one key from its text; in an error `where` ("FILE:LINE", "environment variable X") comes
 * first. */
enum err config_assign(struct config *config, const struct config_key *key, const char *value,
                       enum config_origin origin, const char *where, struct buf *error);
enum config_origin config_origin_of(const struct config *config, const char *section,
                                    const char *name);
/* "FILE:LINE", "environment variable X"; NULL: the default. */
const char *config_where_of(const struct config *config, const char *section, const char *name);
/* Replaces what those two return for the key, and keeps its value. */
void config_set_origin(struct config *config, const struct config_key *key,
                       enum config_origin origin, const char *where);
/* Remembers a value of the file's nodes[node] until config_finish knows which node this is. */
void config_override(struct config *config, unsigned node, const struct config_key *key,
                     const char *value, const char *where);
enum err config_apply_overrides(struct config *config, struct buf *error);
/* How many entries the file's `nodes` has. */
void config_set_node_entries(struct config *config, unsigned count);
unsigned config_node_entries(const struct config *config);
/* "where: key: expected <what the key takes>, got <got>" */
enum err config_mismatch(const struct config_key *key, const char *got, const char *where,
                         struct buf *error);

/* --- checks --- */
/* Appends "FILE:LINE: key: expected ..." to *error, without the place if the key wasn't given, and
 * returns ERR_CONFIG. */
enum err config_refuse(const struct config *config, struct buf *error, const char *section,
                       const char *name, const char *format, ...)
    __attribute__((format(printf, 5, 6)));
/* Refuses a path that only a shell would expand. */
enum err config_check_path(const struct config *config, struct buf *error, const char *section,
                           const char *name, const char *path);
/* Checks that a cluster has a secret, and that its secrets are long enough. */
enum err config_check_secrets(const struct config *config, struct buf *error);

/* --- the section `archive` (config_archive.c) --- */
struct config_refusal {
    const char *name;     /* of a key with a wrong value */
    const char *expected; /* NULL: nothing is wrong */
};
enum err config_take_aws_variables(struct config *config, struct buf *error);
struct config_refusal config_check_archive(const struct config *config);

/* --- values (config_value.c): false where the text is none --- */
bool config_parse_u64(const char *text, uint64_t *ret_value);
/* A number and a suffix: k, M, G, T, each with or without i, B or iB, all powers of 1024. */
bool config_parse_bytes(const char *text, uint64_t *ret_value);
/* "all" (no list), or "0,2,4-7": different numbers up to max. The caller frees the list. */
bool config_parse_ids(uint64_t max, const char *text, uint32_t **ret_ids, unsigned *ret_count);
/* "HOST:PORT,HOST:PORT", each once; empty: none. *ret_peers is released by config_release_peers.
 * Where false, *why says what is wrong ("entry 1, 'a': no port"). */
bool config_parse_peers(const char *text, struct config_peers *ret_peers, struct buf *why);
/* Rewrites a list as people write it, with blanks, line ends or a last comma, for
 * config_parse_peers. Ends *out with a NUL. */
void config_join_peers(const char *text, struct buf *out);
void config_release_peers(struct config_peers *peers);
/* Its text is space-separated words. A file may have them as a list, or on several lines. */
bool config_takes_words(const struct config_key *key);
/* Adds text of such a key from a file, with spaces for its line ends and tabs. */
void config_add_words(struct buf *words, const char *text);
/* UTF-8 without control characters: what YAML can carry to the children as it is. */
bool config_text_valid(const char *text);
/* JSON may write a character beyond U+FFFF as two escapes, \ud83d\udd11. libyaml knows only the one
 * of YAML, \U0001f511. False where the text isn't JSON: there, a backslash may be just that. */
bool config_join_escapes(struct span json, struct buf *out);
/* ERR_CONFIG: the text begins as TOML does, and as no valid configuration can. */
enum err config_refuse_toml(struct span text, const char *source, struct buf *error);
