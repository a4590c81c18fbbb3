/* The table of commands.def: the operator's commands and all options, with what is to be known
 * about them. */
#pragma once

#include <stdbool.h>

struct command_option {
    const char *name;
    char letter;       /* 0: none */
    const char *value; /* empty: it takes none */
    const char *key;   /* of the configuration; empty: none */
    const char *meaning;
};

struct operator_command {
    const char *name; /* one word or two */
    const char *arguments, *summary, *text;
};

extern const struct command_option command_options[];
extern const unsigned command_options_count;
extern const struct operator_command operator_commands[];
extern const unsigned operator_commands_count;

/* The command that words begin with; NULL: none. */
const struct operator_command *commands_find(char *const words[], unsigned count);
/* One whose name has two words and begins with this one; NULL: none. */
const struct operator_command *commands_find_begun(const char *word);
/* One whose name looks like this mistyped word; NULL: none. */
const struct operator_command *commands_find_near(const char *word);
/* It takes arguments that are no options. */
bool commands_takes_words(const struct operator_command *command);
/* How many words its name has. */
unsigned commands_name_words(const struct operator_command *command);
/* The option is named in the arguments of this command; NULL: of any. */
bool commands_own(const struct operator_command *command, const struct command_option *option);
/* One of those that any command takes, and that are often needed with this one: which node is
 * meant. */
bool commands_usual(const struct operator_command *command, const struct command_option *option);
