/* The kinds of log entries and their properties, generated from the rows of entry_kinds.def. */
#pragma once

/* A kind is one byte, as it is stored and sent. A kind from another node may have any value until
 * its entry is decoded. */
enum __attribute__((packed)) entry_kind {
#define ENTRY(kind, byte, ...) kind = (byte),
#include "bucketd/core/log/entry_kinds.def"
#undef ENTRY
};
_Static_assert(sizeof(enum entry_kind) == 1, "fixed layout");

struct entry_traits {
    const char *name, *label;
    bool of_raft, is_data, has_content;
};

/* Returns empty traits for a byte that is no kind. It is inline, so that a test of one property is
 * a comparison. */
static inline __attribute__((always_inline)) struct entry_traits entry_traits(unsigned byte)
{
    switch (byte) {
#define ENTRY(kind, byte, ...)                                                                     \
    case kind:                                                                                     \
        return (struct entry_traits){__VA_ARGS__};
#include "bucketd/core/log/entry_kinds.def"
#undef ENTRY
    default:
        return (struct entry_traits){.name = "", .label = ""};
    }
}
