/* The original SierraDB has the same program name and nearly the same flags, so this one may be
 * started in its place. What was meant for the original must not be ignored in silence. */
#pragma once

#include "common/config.h"

/* Returns ERR_CONFIG if the directory has the original's data. *error then says what to do. */
enum err original_refuse_data(const char *dir, struct buf *error);
/* Prints a warning for each variable, file and directory that only the original would use. */
void original_warn(const struct config *config);
