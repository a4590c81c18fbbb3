/* Proves that erased content is gone from a storage that keeps old versions of deleted objects.
 *
 * A scan goes through the keys once, page by page. It stops before the first old version that may
 * have erased content, and later resumes there. A version is ruled out by its name, or by a marker
 * (name.h) whose listing included it. Keys are paths below archive.url, and times are those of
 * plan.h. Pure. */
#pragma once

#include "archived/core/listing.h"

#define VERSION_KEY_SIZE 1100U /* S3's keys have up to 1,024 bytes */

struct version {
    size_t key_at;    /* the key's offset in the page's texts */
    int64_t made_ms;  /* the creation time, too late by at most the page's error_ms */
    bool is_latest;   /* the newest version of its key */
    bool is_deletion; /* S3 calls it a delete marker */
};

/* All versions of the next few keys, in any order. A zeroed page is empty. */
struct version_page {
    struct buf versions; /* struct version */
    struct buf texts;    /* the keys, each with its NUL */
    int64_t error_ms;
    bool is_last;
    bool is_refused; /* The storage lists no versions, or not for these credentials. */
};

/* One pass through the keys. It is zeroed while none is under way. */
struct version_scan {
    uint64_t idx; /* The keys so far have nothing that the entries up to here erase. */
    char after[VERSION_KEY_SIZE]; /* the last key that was passed */
};

/* The facts with which a scan compares the versions. */
struct version_rules {
    const char *folder;            /* the bucket's folder: GENERATION/BUCKET/ */
    const struct listing *listing; /* supplies the markers */
    uint64_t in_flight_ms_max;
    uint64_t proven_idx; /* The erasures up to here are proven already; a scan must show more. */
};

enum scan_state {
    SCAN_GOES_ON,
    SCAN_BLOCKED, /* The scan waits until the next key's old versions have expired. */
    SCAN_DONE,
};

void version_page_release(struct version_page *page);
/* Adds a version of this key. version.key_at is ignored. */
void version_page_add(struct version_page *page, const char *key, struct version version);
/* Drops the last key of a listing that broke off, because that key may have further versions.
 * Returns false, and keeps the key, if it is the only one. */
bool version_page_cut(struct version_page *page);

/* Takes the page that follows scan->after, and sorts it. *ret_deletions counts the delete markers
 * that the scan has passed. */
enum scan_state version_scan_take(struct version_scan *scan, struct version_page *page,
                                  const struct version_rules *rules, uint64_t *ret_deletions);
