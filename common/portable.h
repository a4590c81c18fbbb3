/* What the statically linked programs of the tarball need on any Linux. Nothing calls it: a program
 * that is linked with --undefined=portable_start runs it before main, and others don't have it. */
#pragma once

void portable_start(void);
