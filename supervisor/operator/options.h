/* sierradb's command line, common to the node and the operator's commands. */
#pragma once

#include "common/buf.h"
#include "common/config.h"

#define OPTIONS_MAX 48
#define REPEATS_MAX 100 /* as many names of events as the server takes */

/* The values of an option that may be given several times. */
struct repeated {
    const char *values[REPEATS_MAX];
    unsigned count;
};

struct options {
    /* Of each option of commands.def: its value, "" where it takes none, NULL where it isn't given.
     */
    const char *values[OPTIONS_MAX];
    struct repeated events, tags; /* of --event and --tag */
    /* What isn't an option: the command and its arguments. */
    char **words;
    unsigned words_count;
};

/* False: a message went to stderr. Changes the order of argv and keeps pointers into it. */
bool options_parse(int argc, char **argv, struct options *ret_options);
/* The option's value, "" where it takes none; NULL: it isn't given. name: as in commands.def. */
const char *options_get(const struct options *options, const char *name);
/* Appends the tags of all --tag options as one text (common/event_tags.h). */
void options_join_tags(const struct options *options, struct buf *out);
/* Defaults, file, environment and command line, checked. On an error its message goes to stderr.
 * For commands on a node that is there: if nobody says where its data is, it is ./data, or else
 * that of an installed package. */
enum err options_load_config(const struct options *options, struct config *ret_config);
/* The same for a node that these options make. */
enum err options_load_own(const struct options *options, struct config *ret_config);
