/* Refuses what people write in the place of a path, but Linux takes for the name of a local file: a
 * URL, host:path, - and a ~ that no shell has expanded. */
#pragma once

/* Returns false after a message to stderr. `what` names the option, key or command. A file that
 * exists under such a name may hold somebody's data, and is accepted with a warning. */
bool paths_check(const char *what, const char *path);
/* Checks the destination of a backup in the same way, but refuses such a name even if it exists. */
bool paths_check_target(const char *what, const char *path);
/* Whether the text begins with a scheme, such as s3:// */
bool paths_is_url(const char *text);
