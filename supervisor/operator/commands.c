/* The table of commands and options, and look-ups in it. */
#include "supervisor/operator/commands.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>

#include "common/bytes.h"

#define NEAR_LEN_MAX 31u

const struct command_option command_options[] = {
#define OPTION(name, letter, value, key, meaning) {name, letter, value, key, meaning},
#include "supervisor/operator/commands.def"
};
const unsigned command_options_count = sizeof command_options / sizeof *command_options;

const struct operator_command operator_commands[] = {
#define COMMAND(name, function, arguments, summary, text) {name, arguments, summary, text},
#include "supervisor/operator/commands.def"
};
const unsigned operator_commands_count = sizeof operator_commands / sizeof *operator_commands;

unsigned commands_name_words(const struct operator_command *command)
{
    return strchr(command->name, ' ') != NULL ? 2 : 1;
}

const struct operator_command *commands_find(char *const words[], unsigned count)
{
    char name[64];
    for (unsigned i = 0; i < operator_commands_count; i++) {
        const struct operator_command *command = &operator_commands[i];
        unsigned length = commands_name_words(command);
        if (count == 0)
            continue;
        snprintf(name, sizeof name, length == 2 ? "%s %s" : "%s", words[0],
                 count > 1 ? words[1] : "list");
        if (strcmp(name, command->name) == 0)
            return command;
    }
    return NULL;
}

const struct operator_command *commands_find_begun(const char *word)
{
    size_t len = strlen(word);
    for (unsigned i = 0; i < operator_commands_count; i++) {
        const char *name = operator_commands[i].name;
        if (strncmp(name, word, len) == 0 && name[len] == ' ')
            return &operator_commands[i];
    }
    return NULL;
}

/* How many letters are missing, too many, others, or exchanged with their neighbour. */
static uint64_t distance(const char *typed, const char *meant)
{
    uint64_t before[NEAR_LEN_MAX + 1], last[NEAR_LEN_MAX + 1], now[NEAR_LEN_MAX + 1];
    size_t typed_len = strlen(typed), meant_len = strlen(meant);
    if (typed_len > NEAR_LEN_MAX || meant_len > NEAR_LEN_MAX)
        return NEAR_LEN_MAX;
    for (unsigned k = 0; k <= meant_len; k++)
        last[k] = k;
    for (unsigned i = 1; i <= typed_len; i++) {
        now[0] = i;
        for (unsigned k = 1; k <= meant_len; k++) {
            uint64_t other = last[k - 1] + (typed[i - 1] != meant[k - 1]);
            uint64_t one_off = min_u64(last[k], now[k - 1]) + 1;
            now[k] = min_u64(other, one_off);
            if (i > 1 && k > 1 && typed[i - 1] == meant[k - 2] && typed[i - 2] == meant[k - 1])
                now[k] = min_u64(now[k], before[k - 2] + 1);
        }
        memcpy(before, last, sizeof before);
        memcpy(last, now, sizeof last);
    }
    return last[meant_len];
}

const struct operator_command *commands_find_near(const char *word)
{
    const struct operator_command *near = NULL;
    size_t len = strlen(word);
    uint64_t nearest = len > 5 ? 3 : 2; /* what is as far away is another word */
    for (unsigned i = 0; i < operator_commands_count; i++) {
        const char *name = operator_commands[i].name;
        bool begun = len > 2 && strncmp(name, word, len) == 0;
        uint64_t far = begun ? 1 : distance(word, name);
        if (far < nearest) {
            near = &operator_commands[i];
            nearest = far;
        }
    }
    return near;
}

bool commands_takes_words(const struct operator_command *command)
{
    const char *rest = command->arguments;
    while (strncmp(rest, "[--", 3) == 0) {
        rest = strchr(rest, ']') + 1;
        rest += strspn(rest, " ");
    }
    return *rest != '\0';
}

static bool names(const char *arguments, const char *option)
{
    char word[32];
    snprintf(word, sizeof word, "--%s", option);
    const char *found = strstr(arguments, word);
    return found != NULL && !islower((unsigned char)found[strlen(word)]);
}

bool commands_own(const struct operator_command *command, const struct command_option *option)
{
    for (unsigned i = 0; i < operator_commands_count; i++) {
        if ((command == NULL || command == &operator_commands[i]) &&
            names(operator_commands[i].arguments, option->name))
            return true;
    }
    return false;
}

bool commands_usual(const struct operator_command *command, const struct command_option *option)
{
    bool reads_file = strstr(command->arguments, "FILE") != NULL;
    return strcmp(option->name, "help") == 0 ||
           (!reads_file &&
            (strcmp(option->name, "config") == 0 || strcmp(option->name, "dir") == 0));
}
