/* The facts that `backup --offline` needs about a node that doesn't run. */
#pragma once

#include "supervisor/backup/points.h"
#include "supervisor/node/meta.h"

/* Keeps the node from starting until this process ends, and reads meta.json. If that is lost or
 * corrupt, takes the settings from a segment's header, and sets *ret_guessed. Adds a point for each
 * bucket that has or had a log. Returns false after a message to stderr. */
bool offline_open(const char *dir, struct meta **ret_meta, bool *ret_guessed,
                  struct points *ret_points);
