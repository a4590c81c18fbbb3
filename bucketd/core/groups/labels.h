/* A list of pointers to structs that begin with a label, sorted by key and then by name. It holds a
 * bucket's consumer groups or a group's consumers, and doesn't own them. */
#pragma once

#include "bucketd/core/groups/types.h"

/* Returns the index of the first item that doesn't sort before this label. */
size_t labels_seek(const struct buf *list, const struct label *label);
/* Returns the struct with this label, or NULL. */
void *labels_find(const struct buf *list, const struct label *label);
void labels_add(struct buf *list, struct label *label);
/* The label must be in the list. */
void labels_remove(struct buf *list, const struct label *label);
