/* Reads the command line, and builds the configuration from it. */
#include "supervisor/operator/options.h"

#include <errno.h>
#include <getopt.h>
#include <stdio.h>
#include <unistd.h>

#include "common/archive_url.h"
#include "common/assert.h"
#include "common/censor.h"
#include "common/config_keys.h"
#include "common/event_tags.h"
#include "supervisor/operator/commands.h"
#include "supervisor/operator/paths.h"

/* getopt_long returns these: a word that is no option, and the first of the options' numbers. */
#define WORD         1
#define OPTION_FIRST 256
/* Where an installed package keeps its data. */
#define INSTALLED_DIR "/var/lib/sierradb"

static bool refuse_option(char **argv, const char *letters, const struct option *table);
static bool take_letter(const char *by_letter[], int letter, const char *value);
static bool take_letters(struct options *options, const char *const by_letter[]);
static bool take_option(struct options *options, unsigned i, const char *value);
static bool check_options(const struct options *options);
static bool check_tags(const struct options *options);
static bool check_paths(const struct options *options);
static bool check_connect(const char *address);
static bool check_config_paths(const struct config *config);
static enum err load(const struct options *options, bool find, struct config *ret_config);

bool options_parse(int argc, char **argv, struct options *ret_options)
{
    struct option table[OPTIONS_MAX + 1] = {0};
    char letters[3 * OPTIONS_MAX] = "-"; /* words are returned, too, in their order */
    ASSERT(command_options_count <= OPTIONS_MAX);
    for (unsigned i = 0; i < command_options_count; i++) {
        const struct command_option *option = &command_options[i];
        bool takes_value = option->value[0] != '\0';
        size_t len = strlen(letters);
        table[i] = (struct option){option->name, takes_value ? required_argument : no_argument,
                                   NULL, OPTION_FIRST + (int)i};
        if (option->letter != 0)
            snprintf(letters + len, sizeof letters - len, takes_value ? "%c:" : "%c",
                     option->letter);
    }
    *ret_options = (struct options){.words = argv + 1};
    optind = 1;
    opterr = 0;
    int option;
    const char *by_letter[UINT8_MAX + 1] = {0}; /* values; the command tells of which options */
    bool raw = false;                           /* what follows are the words of `run`: also -1 */
    while (!raw && (option = getopt_long(argc, argv, letters, table, NULL)) != -1) {
        if (option == '?')
            return refuse_option(argv, letters, table);
        if (option == WORD)
            ret_options->words[ret_options->words_count++] = optarg;
        else if (option >= OPTION_FIRST
                     ? !take_option(ret_options, (unsigned)(option - OPTION_FIRST), optarg)
                     : !take_letter(by_letter, option, optarg))
            return false;
        raw = ret_options->words_count == 2 && strcmp(ret_options->words[0], "run") == 0;
    }
    for (; optind < argc; optind++)
        ret_options->words[ret_options->words_count++] = argv[optind];
    return take_letters(ret_options, by_letter) && check_options(ret_options) &&
           check_tags(ret_options) && check_paths(ret_options) &&
           check_connect(options_get(ret_options, "connect"));
}

/* getopt's own message would repeat the value of --secret=VALUE. So it gets the word that it has
 * just rejected once more, without the value, and says then what is wrong. Returns false. */
static bool refuse_option(char **argv, const char *letters, const struct option *table)
{
    struct censored word = {.text = {'-', (char)optopt}};
    if (optopt == 0 || optopt >= OPTION_FIRST)
        word = censor_value(argv[optind - 1]);
    optind = 0;
    opterr = 1;
    (void)getopt_long(2, (char *[]){argv[0], word.text, NULL}, letters, table, NULL);
    fprintf(stderr, "Try `sierradb --help`.\n");
    return false;
}

static bool take_letter(const char *by_letter[], int letter, const char *value)
{
    if (by_letter[letter] != NULL && value != NULL) {
        fprintf(stderr, "sierradb: -%c is given twice\n", letter);
        return false;
    }
    by_letter[letter] = value != NULL ? value : "";
    return true;
}

/* A letter means the command's own option, or else one that every command takes. */
static bool take_letters(struct options *options, const char *const by_letter[])
{
    const struct operator_command *command = commands_find(options->words, options->words_count);
    int meant[UINT8_MAX + 1] = {0}; /* the option's number, from 1 on */
    for (unsigned i = 0; i < command_options_count; i++) {
        const struct command_option *option = &command_options[i];
        int *number = &meant[(uint8_t)option->letter];
        if (*number == 0 || (command != NULL && commands_own(command, option)))
            *number = (int)i + 1;
    }
    for (unsigned letter = 1; letter <= UINT8_MAX; letter++) {
        if (by_letter[letter] == NULL)
            continue;
        ASSERT(meant[letter] > 0); /* getopt knows no others */
        unsigned i = (unsigned)meant[letter] - 1;
        bool takes_value = command_options[i].value[0] != '\0';
        if (!take_option(options, i, takes_value ? by_letter[letter] : NULL))
            return false;
    }
    return true;
}

static bool take_option(struct options *options, unsigned i, const char *value)
{
    const char *name = command_options[i].name;
    struct repeated *repeated = strcmp(name, "event") == 0 ? &options->events
                                : strcmp(name, "tag") == 0 ? &options->tags
                                                           : NULL;
    if (repeated != NULL) {
        if (repeated->count == REPEATS_MAX) {
            fprintf(stderr, "sierradb: --%s is given more than %u times\n", name, REPEATS_MAX);
            return false;
        }
        repeated->values[repeated->count++] = value;
    } else if (options->values[i] != NULL && value != NULL) {
        fprintf(stderr, "sierradb: --%s is given twice\n", name);
        return false;
    }
    options->values[i] = value != NULL ? value : "";
    return true;
}

/* Some options mean something to certain commands only. */
static bool check_options(const struct options *options)
{
    static const char *const remote[] = {"user", "password-file", "tls", "cacert"};
    const struct operator_command *command = commands_find(options->words, options->words_count);
    for (unsigned i = 0; i < sizeof remote / sizeof *remote; i++) {
        if (options_get(options, remote[i]) == NULL || options_get(options, "connect") != NULL)
            continue;
        fprintf(stderr, "sierradb: --%s needs --connect HOST:PORT\n", remote[i]);
        return false;
    }
    if (command == NULL && options->words_count > 0)
        return true; /* the caller says that it is unknown */
    for (unsigned i = 0; i < command_options_count; i++) {
        const struct command_option *option = &command_options[i];
        if (options->values[i] == NULL || !commands_own(NULL, option) ||
            (command != NULL && commands_own(command, option)))
            continue;
        fprintf(stderr, "sierradb: --%s means nothing here; see `sierradb %s%s--help`\n",
                option->name, command != NULL ? command->name : "", command != NULL ? " " : "");
        return false;
    }
    return true;
}

/* Not every command sends them to the node, which would refuse them. */
static bool check_tags(const struct options *options)
{
    struct buf tags = {0};
    struct buf why = {0};
    uint32_t count = 0;
    if (options->tags.count == 0)
        return true;
    options_join_tags(options, &tags);
    if (tags.len == 0)
        buf_printf(&why, "expected a tag, such as customer:42");
    const bool ok = tags.len > 0 && event_tags_check(buf_span(&tags), &count, &why);
    if (!ok)
        fprintf(stderr, "sierradb: --tag: %.*s\n", (int)why.len, (const char *)why.ptr);
    buf_release(&tags);
    buf_release(&why);
    return ok;
}

/* Those that set a key of the configuration are checked with it. */
static bool check_paths(const struct options *options)
{
    static const char *const readers[] = {"restore", "verify", "dump"};
    for (unsigned i = 0; i < command_options_count; i++) {
        const struct command_option *option = &command_options[i];
        char name[48];
        snprintf(name, sizeof name, "--%s", option->name);
        if (options->values[i] != NULL && option->key[0] == '\0' &&
            strcmp(option->value, "FILE") == 0 && !paths_check(name, options->values[i]))
            return false;
    }
    for (unsigned i = 1; i < options->words_count; i++) {
        const char *command = options->words[0];
        const bool is_s3 = archive_url_is_s3(options->words[i]);
        if (strcmp(command, "backup") == 0 && is_s3) {
            fprintf(stderr, "sierradb: backup: expected a path on this machine, but got a URL. For "
                            "continuous backup to s3://, set archive.url "
                            "(docs/operate/archive.md)\n");
            return false;
        }
        if (is_s3 && strcmp(command, "dump") != 0)
            continue;
        if (strcmp(command, "backup") == 0 && !paths_check_target(command, options->words[i]))
            return false;
        for (unsigned k = 0; k < sizeof readers / sizeof *readers; k++) {
            if (strcmp(command, readers[k]) == 0 && !paths_check(command, options->words[i]))
                return false;
        }
    }
    return true;
}

/* It isn't repeated, since it may hold a password. getaddrinfo takes only 16 bits of a port. */
static bool check_connect(const char *address)
{
    if (address == NULL)
        return true;
    const char *colon = strrchr(address, ':');
    const bool has_digits =
        colon != NULL && colon[1] != '\0' && colon[1 + strspn(colon + 1, "0123456789")] == '\0';
    uint64_t port = 0;
    if (paths_is_url(address) || strchr(address, '@') != NULL)
        fprintf(stderr, "sierradb: --connect: expected HOST:PORT, such as db.example.com:9090, and "
                        "no URL. Give the rest with --user, --password-file and --tls\n");
    else if (has_digits && (!config_parse_u64(colon + 1, &port) || port > UINT16_MAX))
        fprintf(stderr, "sierradb: --connect: expected HOST:PORT, with a port up to 65535\n");
    else
        return true;
    return false;
}

const char *options_get(const struct options *options, const char *name)
{
    unsigned i = 0;
    while (i < command_options_count && strcmp(command_options[i].name, name) != 0)
        i++;
    ASSERT(i < command_options_count);
    return options->values[i];
}

void options_join_tags(const struct options *options, struct buf *out)
{
    for (unsigned i = 0; i < options->tags.count; i++)
        buf_printf(out, "%s%s", i > 0 ? "," : "", options->tags.values[i]);
}

enum err options_load_config(const struct options *options, struct config *ret_config)
{
    return load(options, true, ret_config);
}

enum err options_load_own(const struct options *options, struct config *ret_config)
{
    return load(options, false, ret_config);
}

/* As far as this user may know. */
static bool is_node_dir(const char *dir)
{
    char path[4096];
    snprintf(path, sizeof path, "%s/meta.json", dir);
    return access(path, F_OK) == 0 || errno == EACCES;
}

static enum err load(const struct options *options, bool find, struct config *ret_config)
{
    struct buf error = {0};
    config_init(ret_config);
    enum err err = ERR_OK;
    const char *file = options_get(options, "config");
    if (file != NULL)
        err = config_load_file(ret_config, file, &error);
    if (err == ERR_OK)
        err = config_load_env(ret_config, environ, &error);
    for (unsigned i = 0; err == ERR_OK && i < command_options_count; i++) {
        char source[48];
        if (options->values[i] == NULL || command_options[i].key[0] == '\0')
            continue;
        snprintf(source, sizeof source, "--%s", command_options[i].name);
        err = config_set(ret_config, command_options[i].key, options->values[i], source, &error);
    }
    if (err == ERR_OK && find && config_where_of(ret_config, "", "dir") == NULL &&
        !is_node_dir(ret_config->dir) && access(INSTALLED_DIR, F_OK) == 0)
        err = config_set(ret_config, "dir", INSTALLED_DIR, "found", &error);
    if (err == ERR_OK && !check_config_paths(ret_config))
        return ERR_CONFIG;
    if (err == ERR_OK)
        err = config_finish(ret_config, &error);
    if (err != ERR_OK)
        fprintf(stderr, "sierradb: configuration: %.*s", (int)error.len, (char *)error.ptr);
    buf_release(&error);
    return err;
}

static bool check_config_paths(const struct config *config)
{
    bool are_paths = true;
    for (unsigned i = 0; i < config_key_count && are_paths; i++) {
        const struct config_key *key = &config_keys[i];
        const char *where = config_where_of(config, key->section, key->name);
        if (key->type != CONFIG_path || where == NULL)
            continue;
        struct buf what = {0};
        const char *path;
        memcpy((void *)&path, (const char *)config + key->offset, sizeof path);
        buf_printf(&what, "%s: ", where);
        config_key_print(key, &what);
        buf_append_zeros(&what, 1);
        are_paths = paths_check((const char *)what.ptr, path);
        buf_release(&what);
    }
    return are_paths;
}
