/* The table of commands. It has no handlers, because some handlers read it. */
#include "netd/commands/command.h"

const struct command commands[] = {
#define COMMAND(name, handler, arity, class, flags, key, group, summary, syntax, categories,       \
                right, keys)                                                                       \
    {name, arity, class, flags, key, group, summary, syntax, right},
#include "netd/commands/commands.def"
};
const unsigned command_count = sizeof commands / sizeof commands[0];

const struct command *command_find(struct span name)
{
    for (unsigned i = 0; i < command_count; i++)
        if (text_is(name, commands[i].name))
            return &commands[i];
    return NULL;
}

const char *command_lower_name(const struct command *command, char text[static 32])
{
    size_t i = 0;
    for (; command->name[i] != '\0' && i < 31; i++)
        text[i] = (char)(command->name[i] + ('a' - 'A'));
    text[i] = '\0';
    return text;
}
