/* All limits of the system, each with its reason. */
#pragma once

#include <stdint.h>

/* The end of each error that tells a client of a limit for one bucket. */
#define PER_BUCKET_ADVICE "; the limit is per bucket, and `sierradb cluster buckets` adds buckets"

/* --- Ids and names ---------------------------------------------------------------------------- */
#define STREAM_ID_LEN_MAX 255u
#define EVENT_NAME_LEN_MAX 255u
/* Of a pattern for names of streams: each name costs time for both lengths. */
#define STREAM_PATTERN_LEN_MAX 256u
/* Patterns of one filter (proto/filter.h), and names of events in it: each event is compared with
 * all of them, wherever it comes by. */
#define FILTER_WORDS_MAX 100u
/* Tags (event_tags.h). Each one is an entry of an index that lives in memory until its segment is
 * sealed, and a transaction never spans segments. */
#define TAG_LEN_MAX          255u
#define EVENT_TAGS_MAX       1000u
#define TRANSACTION_TAGS_MAX 100000u
/* Items, tags and names, each: of one query, or of all conditions of a transaction together. */
#define QUERY_WORDS_MAX 1000u
/* A client's token for an append, and the name of its producer (common/uuid.h). */
#define TOKEN_LEN_MAX 255u

/* --- Consumer groups: each replica keeps them in memory, and writes them with each segment ---- */
/* Of groups and of consumers. */
#define GROUP_NAME_LEN_MAX 255u
/* Behind $ce-: each byte may need an escape in the pattern that is made of it. */
#define CATEGORY_LEN_MAX 120u
/* In one bucket. A group has a part in each partition that its key shows. */
#define GROUPS_MAX          10000u
#define GROUP_PARTS_MAX     1000000u
#define GROUP_CONSUMERS_MAX 100000u
#define GROUP_PENDING_MAX   100000u
/* Events in one answer, and ids in one request to a bucket. */
#define GROUP_EVENTS_MAX 1000u
/* The reason of a failure is one line, and a bucket's leader keeps so many in memory. */
#define GROUP_REASON_LEN_MAX 255u
#define GROUP_REASONS_MAX    10000u
/* ESCHEDULES shows what is due next, and is no export. */
#define SCHEDULES_LISTED_MAX 1000u
/* The named readers of a node travel with each of its heartbeats. */
#define READERS_MAX         128u
#define READER_NAME_LEN_MAX 64u
/* Groups that a node has figures for: each is six series in Prometheus. */
#define GROUP_FIGURES_MAX 100u
/* A group's own settings. A shorter lease would end before most replies are read. A delayed event
 * stays pending, so longer waits are for schedules. */
#define GROUP_LEASE_MS_MIN     100u
#define GROUP_WAIT_MS_MAX      (7ull * 24 * 3600 * 1000)
#define GROUP_DELIVERIES_MAX   1000000u
#define GROUP_FILTER_BYTES_MAX 4096u

/* --- Timers: each replica keeps them in memory, and writes them with each segment ------------ */
/* In one bucket: schedules that wait, and streams with a retention of their own. */
#define TIMERS_MAX 1000000u
/* How far ahead a schedule may be due: ten years. */
#define SCHEDULE_AHEAD_MS_MAX (3653ull * 24 * 3600 * 1000)
/* Of XCFGSET's MAXAGE: a hundred years. */
#define RETENTION_AGE_S_MAX (36525ull * 24 * 3600)

/* --- Topology: ids are u16 on the wire ------------------------------------------------------- */
#define PARTITION_COUNT_MAX 65535u
#define BUCKET_COUNT_MAX    1024u
#define NODE_COUNT_MAX      1024u
/* Replicas of one bucket. */
#define REPLICAS_MAX 7u

/* --- Sizes ------------------------------------------------------------------------------------ */
#define SEGMENT_SIZE_MIN (128ull << 10)
/* Positions have 32 bits, and a segment sometimes has to grow beyond its size. */
#define SEGMENT_SIZE_MAX (2ull << 30)
/* A log allocates disk space in steps of at most this size: ahead of its end, and for its next
 * segment. */
#define WAL_STEP_MAX (8ull << 20)

/* Metadata + payload of one event, at most; also never more than a quarter of a segment. */
#define EVENT_BYTES_DEFAULT (8ull << 20)
#define EVENT_BYTES_MAX     (64ull << 20)
/* All events of one transaction as they travel; also never more than a quarter of a segment. */
#define TRANSACTION_BYTES_DEFAULT (32ull << 20)
#define TRANSACTION_BYTES_MAX     (256ull << 20)

/* One frame of a link: a largest transaction with its envelope, and room for field headers. */
#define LINK_MESSAGE_BYTES_MAX (TRANSACTION_BYTES_MAX + (1ull << 20))
/* What a batch of appends gathers before it leaves, unless one transaction alone is larger. */
#define APPEND_BATCH_BYTES (4ull << 20)
/* Names that one SCAN looks at, and one answer of a bucket. */
#define SCAN_COUNT_MAX 10000u
#define STREAMS_PAGE   1000u
/* Events that one EFIND answers, and the text that it looks for. */
#define FIND_COUNT_MAX    1000u
#define FIND_TEXT_LEN_MAX 255u
/* A scan's answer travels in chunks of about this size. */
#define SCAN_CHUNK_BYTES (256u << 10)

/* --- Open files: all else follows from the limit (common/resources.h) ------------------------- */
/* A bucket's process beside its reads: its loop, links and log, what other replicas are sent, and
 * what each thread for indexes and repairs has open. */
#define BUCKETD_OWN_FILES(write_threads) (32u + 3u * (write_threads))
/* The least for its reads. One more thread than threads.read serves the checks of appends. */
#define BUCKETD_READ_FILES_MIN(read_threads) (12u + 3u * ((read_threads) + 1u))

/* --- RESP ------------------------------------------------------------------------------------- */
#define RESP_ARGUMENTS_MAX    (1u << 20)
#define RESP_INLINE_BYTES_MAX (64u << 10)
#define RESP_NESTING_MAX      8u
#define RESP_BULK_SLACK       (64u << 10)
/* The longest string that is read past where it is too large; no Redis takes a longer one. */
#define RESP_SKIP_BYTES_MAX (512u << 20)

/* --- Links ------------------------------------------------------------------------------------ */
/* sun_path holds 108 bytes, one of them the terminating NUL. */
#define IPC_PATH_LEN_MAX 107u

/* --- Between nodes: netd/peers/peers.h -------------------------------------------------------- */
/* What a frame holds, uncompressed. It bounds what an unknown sender can make a node hold: as much
 * for each connection that hasn't proved yet that it is a peer's. */
#define PEER_BODY_BYTES_MAX ((256u << 10) + 512u)
/* A larger item travels in parts of this size: four fill a frame. */
#define PEER_PART_BYTES (64u << 10)
_Static_assert(4 * (PEER_PART_BYTES + 64) <= PEER_BODY_BYTES_MAX, "four parts fit a frame");
/* What may wait in one queue for a node before items are refused: so much, and one item more. */
#define PEER_QUEUE_BYTES (16u << 20)
/* While so much waits for a node in all queues, each of them takes only what keeps it within its
 * share. So the largest queues are refused first, and one bucket can't keep the others out. */
#define PEER_OUTBOX_BYTES (64u << 20)
#define PEER_SHARE_BYTES  (512u << 10)
/* Connections that haven't proved that they are a peer's, at a time. */
#define PEER_STRANGERS_MAX 64u

/* A disk that takes longer for one write counts as stalled, not as slow. */
#define DISK_STALLED_MS 10000u
