/* Decides how much of a rejected input an error may repeat. Errors end up in logs and tickets, and
 * a typo can move a secret into another key's value, or into a name. These functions go by the
 * input's shape alone, so they hide some harmless text too. */
#pragma once

struct censored {
    char text[304];
};

/* Returns a word or value with "..." in place of what may be a secret: all of a URL's user and
 * password, and whatever follows a blank, `:`, `=` or `>`, except for ports and units. */
struct censored censor_value(const char *value);
/* Returns the path of a secret's file that couldn't be opened with this errno. If there is no such
 * file, and the text doesn't look like a path, it may be the secret itself, and is left out. */
const char *censor_path(const char *path, int error);
