/* The facts that `backup --offline` needs about a node that doesn't run. */
#pragma once

#include "supervisor/backup/points.h"
#include "supervisor/node/meta.h"

/* Keeps the node from starting until this process ends. Reads meta.json; where that is lost or
 * corrupt, makes up for it with the header of a segment, and sets *ret_guessed. There is a point
 * for each bucket that has or had a log. False: a message went to stderr. */
bool offline_open(const char *dir, struct meta **ret_meta, bool *ret_guessed,
                  struct points *ret_points);
