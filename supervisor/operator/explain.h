/* Explains why a command can't work on a directory, in words that say what to do. */
#pragma once

/* Whether `dir` is a node's data directory or a backup, and this user may read it. If not, a
 * message went to stderr. to_node means that the command looks for the node that runs there. */
bool explain_dir(const char *dir, bool to_node);
