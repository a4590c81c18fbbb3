/* Compares the version in a node's report with that of a release. Pure. */
#pragma once

#include <stdio.h>
#include <string.h>

#include "proto/messages.h"

/* A node that has never been heard has no version, and counts as older than any release. */
static inline bool node_is_older(const struct rec_report_node *node, const char *release)
{
    char version[32];
    (void)snprintf(version, sizeof version, "%.*s", (int)node->version.len,
                   node->version.len > 0 ? (const char *)node->version.ptr : "");
    return strverscmp(version, release) < 0;
}
