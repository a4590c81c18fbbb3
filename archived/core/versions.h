/* The versions of a storage that keeps deleted objects, and the search for those that may have
 * erased content. Keys are paths below archive.url, and times those of plan.h. Pure. */
#pragma once

#include "archived/core/listing.h"

#define VERSION_KEY_SIZE 1100U /* S3's keys have up to 1,024 bytes */

struct version {
    size_t key_at;    /* in the page's texts */
    int64_t made_ms;  /* too late by at most the page's error_ms */
    bool is_latest;   /* of its key */
    bool is_deletion; /* S3 calls it a delete marker */
};

/* All versions of the first keys behind some key, in any order. Zeroed is empty. */
struct version_page {
    struct buf versions; /* struct version */
    struct buf texts;    /* the keys, each with its NUL */
    int64_t error_ms;
    bool is_last;
    bool is_refused; /* the storage lists no versions, or not for these credentials */
};

/* One pass through the keys. Zeroed, none is under way. */
struct version_scan {
    uint64_t idx; /* the keys so far have nothing that the entries up to this one erase */
    char after[VERSION_KEY_SIZE]; /* the last of them */
};

/* What a scan compares the versions with. */
struct version_rules {
    const char *folder;            /* of this bucket: GENERATION/BUCKET/ */
    const struct listing *listing; /* for its markers */
    uint64_t in_flight_ms_max;
    uint64_t proven_idx; /* a scan that shows no more than this is worthless */
};

enum scan_state {
    SCAN_GOES_ON,
    SCAN_BLOCKED, /* until the next key's old versions have expired */
    SCAN_DONE,
};

void version_page_release(struct version_page *page);
/* version: but for its key_at. */
void version_page_add(struct version_page *page, const char *key, struct version version);
/* For a listing that broke off: drops the last key, which may have further versions. False: it is
 * the only one, so it stays. */
bool version_page_cut(struct version_page *page);

/* page: behind scan->after; it gets sorted. *ret_deletions: how many the scan has passed. */
enum scan_state version_scan_take(struct version_scan *scan, struct version_page *page,
                                  const struct version_rules *rules, uint64_t *ret_deletions);
