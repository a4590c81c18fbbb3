/* The data format is the number that decides which versions of the program are compatible.
 *
 * Each change that an older program can't read, on disk or in messages between nodes, takes the
 * next number. meta.json has the highest format that may be in the data directory, and nodes tell
 * one another theirs. A program reads all earlier formats, and writes only the directory's. */
#pragma once

/* The newest format that this program knows. A store takes it as soon as all its members know it
 * (netd/cluster/formats.h). */
#define DATA_FORMAT 18U
/* Every program that may be a member knows this format, so a directory takes it when it is opened
 * (supervisor/node/upgrade.h). */
#define DATA_FORMAT_MIN 18U
