/* Prints a file of a data directory. */
#pragma once

#include <stdbool.h>

/* payload: also payloads and metadata. Returns the exit status of `sierradb dump`. */
int dump_print(const char *path, bool payload, bool json);
