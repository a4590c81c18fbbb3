/* Looks up what rules can name. An act's index in acts->list is its bit in a user's permissions. */
#include "netd/users/acts.h"

#include <stdio.h>
#include <strings.h>

static const char *const names[] = {
#define CATEGORY(name, text) text,
    CATEGORIES(CATEGORY)
#undef CATEGORY
};

static bool is_word(struct span text, const char *word)
{
    return strlen(word) == text.len && strncasecmp((const char *)text.ptr, word, text.len) == 0;
}

unsigned acts_find(const struct acts *acts, struct span command)
{
    for (unsigned i = 0; i < acts->command_count; i++)
        if (is_word(command, acts->list[i].command))
            return i;
    return acts->count;
}

unsigned acts_find_sub(const struct acts *acts, unsigned command, struct span sub)
{
    const char *name = acts->list[command].command;
    for (unsigned i = acts->command_count; i < acts->count; i++)
        if (strcmp(acts->list[i].command, name) == 0 && is_word(sub, acts->list[i].sub))
            return i;
    return command;
}

const char *act_name(const struct act *act, char text[static ACT_NAME_LEN])
{
    snprintf(text, ACT_NAME_LEN, "%s%s%s", act->command, act->sub != NULL ? "|" : "",
             act->sub != NULL ? act->sub : "");
    for (char *c = text; *c != '\0'; c++)
        if (*c >= 'A' && *c <= 'Z')
            *c = (char)(*c + ('a' - 'A'));
    return text;
}

unsigned category_find(struct span name)
{
    for (unsigned i = 0; i < CATEGORY_COUNT; i++)
        if (is_word(name, names[i]))
            return 1u << i;
    return 0;
}

const char *category_name(unsigned place)
{
    return names[place];
}
