/* sierradb: starts a node, or carries out one of the operator's commands. */
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "common/censor.h"
#include "common/cli/output.h"
#include "common/retention.h"
#include "netd/tls/certificate.h"
#include "supervisor/backup/archive.h"
#include "supervisor/backup/backup.h"
#include "supervisor/backup/restore.h"
#include "supervisor/check_files.h"
#include "supervisor/check_reload.h"
#include "supervisor/client/deletions.h"
#include "supervisor/client/events.h"
#include "supervisor/client/find.h"
#include "supervisor/client/group_show.h"
#include "supervisor/client/groups.h"
#include "supervisor/client/streams.h"
#include "supervisor/client/transactions.h"
#include "supervisor/files/dump.h"
#include "supervisor/files/restored.h"
#include "supervisor/files/unused.h"
#include "supervisor/node/node.h"
#include "supervisor/operator/append.h"
#include "supervisor/operator/buckets.h"
#include "supervisor/operator/change.h"
#include "supervisor/operator/config_show.h"
#include "supervisor/operator/help.h"
#include "supervisor/operator/manual.h"
#include "supervisor/operator/operate.h"
#include "supervisor/operator/options.h"
#include "supervisor/operator/run.h"
#include "supervisor/operator/status_run.h"
#include "supervisor/operator/tail.h"
#include "supervisor/operator/top.h"
#include "supervisor/operator/verify.h"

static int run(int argc, char **argv, struct launch *launch);
static bool takes(struct options *options, const char *name);
static int run_command(const struct options *options, bool help);
static void warn_of_node_options(const struct options *options);
static int refuse_unknown(const char *word);
static int dump_run(const struct options *options);
static void warn_of_secrets(const struct options *options, const struct config *config);
static void warn_of_commas(const char *key, const char *patterns);
static enum err load_for_node(const struct options *options, struct config *ret_config);
static int check_config(const struct options *options);
static int run_node(const struct options *options, struct launch *launch);

/* In the order of operator_commands. */
static int (*const functions[])(const struct options *options) = {
#define COMMAND(name, function, arguments, summary, text) function,
#include "supervisor/operator/commands.def"
};

int main(int argc, char **argv)
{
    struct launch launch;
    output_guard(EXIT_FAILURE);
    launch_init(&launch, argc, argv);
    const int status = run(argc, argv, &launch);
    launch_release(&launch);
    output_close();
    return status;
}

static int run(int argc, char **argv, struct launch *launch)
{
    struct options options;
    if (!options_parse(argc, argv, &options))
        return 2;
    const char *print = options_get(&options, "print");
    if (print != NULL) {
        if (manual_print(print))
            return EXIT_SUCCESS;
        fprintf(stderr, "sierradb: --print: expected man, bash or zsh, got '%s'\n", print);
        return 2;
    }
    bool help = takes(&options, "help");
    if (takes(&options, "version")) {
        printf("sierradb %s\n", SIERRADB_VERSION);
        return EXIT_SUCCESS;
    }
    if (options_get(&options, "help-config") != NULL) {
        help_print_config();
        return EXIT_SUCCESS;
    }
    if (options.words_count > 0)
        return run_command(&options, help);
    if (help) {
        help_print(NULL);
        return EXIT_SUCCESS;
    }
    return options_get(&options, "check-config") != NULL ? check_config(&options)
                                                         : run_node(&options, launch);
}

/* The option, or the same as the first word: `sierradb help status`. */
static bool takes(struct options *options, const char *name)
{
    bool is_word = options->words_count > 0 && strcmp(options->words[0], name) == 0;
    options->words += is_word;
    options->words_count -= is_word;
    return is_word || options_get(options, name) != NULL;
}

static int run_command(const struct options *options, bool help)
{
    const struct operator_command *command = commands_find(options->words, options->words_count);
    if (command == NULL)
        return refuse_unknown(options->words[0]);
    if (help) {
        help_print(command);
        return EXIT_SUCCESS;
    }
    unsigned own = commands_name_words(command);
    if (options->words_count > own && !commands_takes_words(command)) {
        fprintf(stderr, "sierradb: unexpected argument '%s'; see `sierradb %s --help`\n",
                censor_value(options->words[own]).text, command->name);
        return 2;
    }
    if (options_get(options, "check-config") != NULL) {
        fprintf(stderr, "sierradb: --check-config is no trial run of `%s`: give it alone\n",
                command->name);
        return 2;
    }
    if (strcmp(command->name, "config show") != 0)
        warn_of_node_options(options);
    return functions[command - operator_commands](options);
}

/* They look as if they chose the node. Scripts may give a node's own options to every command. */
static void warn_of_node_options(const struct options *options)
{
    static const char *const names[] = {"client-address", "cluster-address", "peers", "node-index"};
    for (unsigned i = 0; i < sizeof names / sizeof *names; i++) {
        if (options_get(options, names[i]) != NULL)
            fprintf(stderr,
                    "sierradb: warning: --%s is for starting a node, and selects none: a command "
                    "goes to the node of --dir, or of --connect where it takes that\n",
                    names[i]);
    }
}

static int refuse_unknown(const char *word)
{
    const struct operator_command *longer = commands_find_begun(word);
    const struct operator_command *near = commands_find_near(word);
    if (longer != NULL)
        fprintf(stderr, "sierradb: expected `sierradb %s`, or another in `sierradb --help`\n",
                longer->name);
    else if (near != NULL)
        fprintf(stderr, "sierradb: unknown command '%s'; did you mean `sierradb %s`?\n", word,
                near->name);
    else
        fprintf(stderr,
                "sierradb: unknown command '%s'; `sierradb --help` shows all. A node starts "
                "without one: `sierradb -d DIR`\n",
                censor_value(word).text);
    return 2;
}

static int dump_run(const struct options *options)
{
    output_guard(2); /* 1 would mean corruption. */
    if (options->words_count == 2)
        return dump_print(options->words[1], options_get(options, "payload") != NULL,
                          options_get(options, "json") != NULL);
    fprintf(stderr, "sierradb: expected one file; see `sierradb dump --help`\n");
    return 2;
}

/* A certificate that can't be served stops a start, but none of the operator's commands. */
static enum err load_for_node(const struct options *options, struct config *ret_config)
{
    struct buf error = {0};
    enum err err = options_load_own(options, ret_config);
    if (err == ERR_OK && (err = certificate_check(ret_config, &error)) != ERR_OK)
        fprintf(stderr, "sierradb: configuration: %.*s\n", (int)error.len, (char *)error.ptr);
    buf_release(&error);
    if (err == ERR_OK) {
        warn_of_commas("deletion.streams", ret_config->deletion.streams);
        warn_of_commas("deletion.rules", ret_config->deletion.rules);
    }
    return err;
}

static void warn_of_commas(const char *key, const char *patterns)
{
    const struct span word = retention_find_joined(span_str(patterns));
    if (word.len > 0)
        fprintf(stderr,
                "sierradb: warning: %s: the comma or semicolon in '%.*s' is part of the pattern. "
                "If you mean several, separate them by spaces\n",
                key, (int)word.len, (const char *)word.ptr);
}

static int check_config(const struct options *options)
{
    struct config config;
    struct buf text = {0};
    if (load_for_node(options, &config) != ERR_OK) {
        config_release(&config);
        return EXIT_FAILURE;
    }
    warn_of_secrets(options, &config);
    config_print_shown(&config, &text);
    bool valid = check_files(&config) && check_reload(&config);
    if (valid)
        printf(RELOAD_VALID " In full:\n%.*s", (int)text.len, (char *)text.ptr);
    buf_release(&text);
    config_release(&config);
    return valid ? EXIT_SUCCESS : EXIT_FAILURE;
}

static int run_node(const struct options *options, struct launch *launch)
{
    struct config config;
    struct buf error = {0};
    launch_defer_reload();
    if (launch->is_restart)
        launch_take_config(launch, &config);
    if (launch->is_restart || load_for_node(options, &config) == ERR_OK) {
        if (!launch->is_restart)
            warn_of_secrets(options, &config);
        launch_record(launch, &config);
        if (restored_take(&config, &error) == ERR_OK && unused_clear(&config, &error) == ERR_OK)
            node_run(&config, launch);
        fprintf(stderr, "sierradb: %.*s", (int)error.len, (char *)error.ptr);
    }
    buf_release(&error);
    config_release(&config);
    return EXIT_FAILURE;
}

static void warn_of_secrets(const struct options *options, const struct config *config)
{
    const char *file = options_get(options, "config");
    if (file != NULL && config_file_is_exposed(config, file))
        fprintf(stderr,
                "sierradb: warning: every user of this machine can read the password or secret in "
                "%s: chmod 640 %s\n",
                file, file);
}
