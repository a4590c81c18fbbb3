/* Bugs that are planted on purpose: the simulators must find each. The product has none of them.
 * tests/sim/planted/run writes them into a copy of the source, each behind a PLANTED switch, and
 * builds that copy with PLANTED_BUGS. In any other build, no bug can be switched on.
 *
 * Each comment describes the bug, although some names give the rule that it breaks. "..." continues
 * the sentence above. The order matters, because simulators select bugs by ranges. */
#pragma once

enum planted {
    PLANT_NONE,
    PLANT_ACK_BEFORE_SYNC,        /* a follower acknowledges entries that aren't durable */
    PLANT_GRANT_BEFORE_SYNC,      /* a vote is sent before it is durable */
    PLANT_COMMIT_BY_LAST_IDX,     /* a follower commits up to its last idx, verified or not */
    PLANT_COMMIT_OLD_TERM,        /* a leader commits an older term's entry by counting replicas */
    PLANT_NO_NOOP,                /* a leader begins its term without an entry of its own */
    PLANT_NO_PREV_CHECK,          /* a follower doesn't compare prev_term and chain */
    PLANT_CUT_ON_SHORT_APPEND,    /* a short, late APPEND truncates a longer matching tail */
    PLANT_CONFLICT_BEFORE_COMMIT, /* a refusal that rests on uncommitted events is sent at once */
    PLANT_WATERMARK_INCLUSIVE,    /* the first uncommitted event is readable */
    PLANT_ROT_AS_TORN,            /* recovery truncates synced data that is corrupt */
    PLANT_CUT_AS_TORN,            /* recovery takes a file that was cut short for a torn write */
    PLANT_READY_TOO_EARLY,        /* a restarted replica answers reads at once */
    PLANT_EMPTY_DISK_VOTES,       /* a replica keeps its vote after the loss of its disk */
    PLANT_OFFSET_WITHOUT_SEGMENT, /* sync progress compared as an offset, whatever the segment */
    PLANT_MISSING_AS_EMPTY,       /* a segment that is lost counts as one without events */
    PLANT_TRUST_COMMITTED,        /* a follower doesn't compare what it knows to be committed */
    PLANT_EMPTIED_ANSWERS,        /* a replica that has lost its log answers reads as stale */
    PLANT_TERMS_AGAIN,            /* a disk that is restored from a copy reuses terms */
    PLANT_GUARDS_FIRST,           /* guards are compared before duplicates are looked for */
    PLANT_GUARDS_ON_COMMITTED,    /* guards pass while the partition has uncommitted events */
    PLANT_HALF_VISIBLE,           /* the last event of a committed transaction isn't readable */
    PLANT_REPEATED_ANEW,          /* a repeated append isn't told the versions of its first try */
    PLANT_LIST_UNCOMMITTED,       /* streams are listed before their first event is committed */
    PLANT_FEED_UNCOMMITTED,       /* a learner gets entries that aren't committed */
    PLANT_LET_GO_UNSETTLED,       /* a leader dismisses a replica before its term's first commit */
    PLANT_CHANGE_UNSETTLED,       /* ... changes the voters before that */
    PLANT_TWO_CHANGES,            /* ... while the last change isn't committed */
    PLANT_SEND_UNSYNCED,          /* ... sends a CONFIG that isn't durable on its own disk */
    PLANT_ONE_TO_TWO,             /* ... goes from one voter to two */
    PLANT_OLD_WANTED,             /* ... ignores a new target placement */
    PLANT_LET_GO_AT_ONCE,         /* ... dismisses a replica before its removal is committed */
    PLANT_TERMS_NOT_COMPARED,     /* ... dismisses a replica in a later term, which obeys */
    PLANT_NEWCOMER_FOUNDS,        /* a learner bootstraps a log of its own, and votes with it */
    PLANT_SHOWN_UNCOMMITTED,      /* the read cache shows an event before it is committed */
    PLANT_DEPOSED_SHOWS,          /* a deposed leader's read cache still counts as current */
    PLANT_FILTER_SKIPS,           /* a filtered scan skips one event between chunks */
    PLANT_GROUP_ANSWERS_EARLY,    /* a consumer gets its answer before the entry is committed */
    PLANT_NEWEST_KEPT,            /* a deposed leader keeps its uncommitted state of groups */
    PLANT_ACKS_FIRST,             /* acknowledgements are looked at before duplicates */
    PLANT_GROUPS_OF_OTHER_FILE,   /* a start takes the groups from the file of another segment */
    PLANT_GROUP_LOOKS_TOO_FAR,    /* a group that skips events skips one too many */
    PLANT_RISE_EARLY,             /* readers see that a stream is trimmed before it is committed */
    PLANT_FIRST_NOT_CARRIED,      /* an event doesn't tell where its trimmed stream begins */
    PLANT_ERASED_NOTED_EARLY,     /* segments/erased is written before the files are replaced */
    PLANT_ERASED_KEPT_AFTER_REPAIR, /* ... isn't taken back when a segment is repaired */
    PLANT_CUTS_KEPT,                /* truncated entries keep erased content */
    PLANT_END_NOT_COMPARED,         /* a compacted segment with a wrong hash chain is accepted */
    PLANT_ERASURES_NOT_LOADED,      /* a start forgets the erasures that wait */
    PLANT_RETRY_UNERASES,           /* a repeated append stores an erased event again */
    PLANT_ERASED_SENT_AGAIN,        /* erased content is sent to other replicas from memory */
    PLANT_SHELF_UNTRIMMED,          /* the read cache misses that an append trims its stream */
    PLANT_SHELF_FIRST_LOST,         /* a query caches a trimmed stream as if it were untrimmed */
    PLANT_RUN_NOT_ERASED,           /* compaction leaves erased content in the sorted runs */
    PLANT_RUN_MERGED_NOT_ERASED,    /* ... in the output of an unfinished merge */
    PLANT_RUN_KEEPS_TRIMMED,        /* runs keep trimmed content that compaction has removed */
    PLANT_MERGE_IN_ROUND,           /* a merge copies content that compaction has yet to erase */
    PLANT_RUN_SHOWS_ERASED,         /* a copy in a run is shown although its erasure waits */
    PLANT_RUN_UNTRIMMED,            /* a read from a run misses that the stream is trimmed */
    PLANT_IDLE_SEGMENT_STAYS,       /* compaction doesn't seal the newest segment */
    /* Positions in the global order. netd *proposes* one, and a bucket takes one from its *lane*,
     * its share of all positions. A leader *promises* to store no further event up to a position,
     * and a *bound* is the log entry that makes this durable. */
    PLANT_LANES,                  /* a bucket takes any position, not only those of its lane */
    PLANT_FIT,                    /* a transaction begins where the rest of the lane is too short */
    PLANT_ABOVE_HIGH,             /* a leader takes a proposal as it is */
    PLANT_INHERIT,                /* a term's positions begin after the last event, not the bound */
    PLANT_RAISE_HIGH,             /* a promise doesn't hold back later positions */
    PLANT_BOUND,                  /* a leader promises without a bound in the log */
    PLANT_BOUND_COMMITTED,        /* ... before the bound is committed */
    PLANT_DRAIN,                  /* ... while events aren't committed */
    PLANT_SETTLED,                /* ... before an entry of its term is committed */
    PLANT_PROOF,                  /* ... reports its last position without proof that it leads */
    PLANT_STICKY,                 /* an append without a proposal never gets a position */
    PLANT_OLD_WAITS,              /* old events are shown in order before a position or a bound */
    PLANT_HIGH_NOT_IN_CHECKPOINT, /* a checkpoint has no bounds */
    PLANT_HIGH_LOST_BY_REPAIR,    /* a repaired segment begins without positions and bounds */
    PLANT_EMPTIED_UNSTAMPED,      /* an event loses its position with its content */
    PLANT_DUPLICATE_STAMPED,      /* a repeated append is told a new position */
    PLANT_SHELF_WITHOUT_REACHED,  /* the read cache doesn't publish the committed position */
    /* Bugs of netd, mostly simulated by changing the messages that it sends and receives. */
    PLANT_CHAIN,              /* a proposal doesn't raise the clock */
    PLANT_LEARN_ACKS,         /* an append's reply doesn't raise the clock */
    PLANT_LEARN_READS,        /* a read's reply doesn't raise the clock */
    PLANT_LEARN_AT_START,     /* a new netd doesn't wait for its buckets' positions */
    PLANT_CLOSE_BEHIND_OWN,   /* a close_req overtakes its own netd's appends */
    PLANT_NO_CLOCK,           /* readers ask for promises up to the time of day */
    PLANT_REACH_LAST,         /* a promise is used with a replica that lacks `last` */
    PLANT_GAP_AT_HUB,         /* history ends one position too early to meet the live events */
    PLANT_DRAWN_AFTER_CLOCK,  /* random ids are searched for only above netd's clock */
    PLANT_DRAWN_AFTER_ANEW,   /* ... or above the bucket's position at the latest retry */
    PLANT_RETRY_UNMARKED,     /* an append that is sent again isn't marked as such */
    PLANT_ORDER_LOST,         /* ... changes places with the next one */
    PLANT_ANSWERED_TWICE,     /* an append's answer is given to another one, too */
    PLANT_GAP_AT_SEAM,        /* a subscription's history resumes one event too late */
    PLANT_UNKNOWN_AS_REFUSED, /* an unknown outcome is reported as "nothing was stored" */
    /* Dividing a bucket's log among several new buckets. */
    PLANT_DIVIDED_ENTRY_KEPT,   /* "entry" in `$deletions` stays the parent's idx */
    PLANT_DIVIDED_CHANGES_LOST, /* groups lose their checkpoints and pending events */
    PLANT_DIVIDED_RENUMBERED,   /* groups get other numbers */
    PLANT_DIVIDED_WITH_CUT,     /* truncated entries are copied */
    PLANT_DIVIDED_AS_NEW,       /* segments don't keep the time of their beginning */
    PLANT_DIVIDED_UNBOUND,      /* bounds are dropped */
    /* Placement with zones. */
    PLANT_ZONES_COUNT_EARLY,   /* zones count before all nodes have one */
    PLANT_LEVEL_BEYOND_LIMIT,  /* balancing ignores the limit per zone */
    PLANT_ZONE_NOT_HASHED,     /* membership lists that differ only in a zone hash alike */
    PLANT_SILENT_STAYS_WANTED, /* a silent node keeps its replicas */
    /* The freshness of reads. */
    PLANT_ACKS_FORGOTTEN,  /* a read may miss appends acknowledged to other connections */
    PLANT_START_KNOWS_ALL, /* a new netd doesn't ask for what the last one acknowledged */
    PLANT_NO_WITNESS,      /* any replica lists streams right after a write */
    PLANT_LATEST_FROM_HUB, /* LATEST is taken from any replica, even a lagging one */
    PLANT_ROUND_JOINED,    /* a linearizable read uses the reply to an earlier request */
    PLANT_INDEX_UNPROVEN,  /* ... or that of a replica which hasn't proven that it leads */
    /* Transactions over several keys. A *hold* is a prepare's lock, and a *part* is the events of
     * one key. The part of the *commit key* decides the transaction, and must not be stored above
     * the *deadline*, a position. */
    PLANT_ASCENDING,             /* buckets are prepared in any order */
    PLANT_ALL_KEYS_AT_ONCE,      /* a bucket's keys are prepared one by one */
    PLANT_HOLD_COMMIT_KEY,       /* the commit key isn't held */
    PLANT_HOLD_WRITTEN,          /* keys with events aren't held */
    PLANT_HOLD_WATCHED,          /* watched keys aren't held */
    PLANT_HOLD_LOGGED,           /* a hold doesn't outlast its leader */
    PLANT_ANSWER_COMMITTED,      /* a prepare is answered before its commit */
    PLANT_OWN_HOLD,              /* a holder's requests wait for its own hold */
    PLANT_PLAIN_WAITS,           /* an ordinary append ignores a hold */
    PLANT_LEAVE_FRAME,           /* a call that waits stays in its frame */
    PLANT_SAME_WRITER,           /* a connection overtakes its own waiting request */
    PLANT_DUPLICATES_FIRST,      /* the deadline is compared before duplicates */
    PLANT_DEADLINE,              /* a commit is stored above its deadline */
    PLANT_LATE_NEVER_WAITS,      /* a late commit stays in the wait queue */
    PLANT_SKIP_STORED,           /* a part that is stored is stored again */
    PLANT_SETTLED_LAST,          /* a hold ends before its parts are written */
    PLANT_PROMISE_FIRST,         /* an abort is reported without a promise up to the deadline */
    PLANT_PROMISE_DURABLE,       /* ... before that promise is committed */
    PLANT_SAME_TRANSACTION,      /* another try's commit event counts */
    PLANT_UNREADABLE_IS_UNKNOWN, /* an unreadable commit event counts as an abort */
    PLANT_ASK_IF_MAYBE,          /* netd aborts although a commit is unanswered */
    PLANT_TOKEN_FIRST,           /* a retry of a committed transaction is refused by newer events */
    PLANT_OVERDUE,               /* overdue holds aren't reported */
    PLANT_READS_WAIT,            /* a read doesn't wait for a prepared part */
    PLANT_SHELF_HIDES,           /* a prepared part's streams stay in the read cache */
    PLANT_SHELF_NOT_HELD,        /* a query puts a locked stream into the read cache */
    PLANT_HOLD_ACKS,             /* acknowledgements aren't held */
    PLANT_COMMIT_ABOVE,          /* the commit's position isn't above the prepares */
    PLANT_PARTS_ABOVE,           /* the parts' positions aren't above the commit */
    PLANT_CUT_PREPARE_HOLDS,     /* a truncated prepare keeps its locks */
    PLANT_HOLDS_LOST_AT_ROLL,    /* a new segment begins without holds */
    PLANT_BEGUN_WHILE_HELD,      /* a held stream is begun under another key */
    PLANT_DELETION_PASSES_HOLD,  /* a deletion doesn't wait for a hold */
    PLANT_LIMIT_AT_SETTLE,       /* a committed part is refused by a limit */
    PLANT_SETTLED_PREPARE_KEPT,  /* a settled prepare keeps erased content */
    PLANT_OPEN_PREPARE_EMPTIED,  /* an open prepare loses its parts */
    PLANT_EMPTIED_AS_ABORT,      /* an emptied commit event counts as an abort */
    PLANT_WAITS_BLOCKS_CLOSE,    /* a call that waits holds back close_req */
    /* Tags and conditions. */
    PLANT_CONDITION_ON_COMMITTED, /* a condition doesn't look at uncommitted entries */
    PLANT_CONDITION_FIRST,        /* conditions are checked before duplicates */
    PLANT_CONDITION_TOLD_EARLY,   /* a refusal leaves before its match is committed */
    PLANT_POSITION_LATE,          /* a page's position comes from a newer watermark */
    PLANT_AFTER_OFF_BY_ONE,       /* the first event above `after` is missed */
    PLANT_FAR_HOLDS,              /* a spent budget counts as no match */
    PLANT_FAR_SKIPS,              /* netd's read for a condition moves `after` past its match */
    PLANT_TERMS_KEPT_AFTER_CUT,   /* truncated events stay in the index of tags */
    PLANT_TERMS_LOST_AS_NONE,     /* a lost index of tags counts as no match */
    PLANT_TERM_BELIEVED,          /* a hit of the index isn't compared with the event */
    PLANT_KEY_IGNORED,            /* other keys of the partition match an item without tags */
    PLANT_DELETED_MATCHES,        /* an event whose erasure is pending still matches */
    PLANT_TERM_TABLE_LOST,        /* a lost lookup table counts as one without the tag */
    PLANT_TERM_OFFSETS_STALE,     /* a table's offsets are used in a rewritten segment */
    /* The lookup tables of event ids. */
    PLANT_TABLE_DROPS_DELETED,      /* a table lacks the ids of deleted events */
    PLANT_TABLE_STOPS_AT_COLLISION, /* a table's first hit is its last */
    PLANT_TABLE_LOST_AS_NONE,       /* a corrupt table counts as one without the key */
    PLANT_TABLE_STALE_BELIEVED,     /* a stale offset counts as a collision */
    /* The ranges without a match (gaps) that filtered scans remember. */
    PLANT_GAP_STAYS_OPEN, /* a new matching event doesn't end the gap before it */
    PLANT_GAP_TOO_LONG,   /* the event that ends a gap is skipped with it */
    /* Disks, and a bucket's replies. */
    PLANT_SYNC_LIES,        /* a sync does nothing */
    PLANT_CUT_TAKES_SYNCED, /* a power cut also loses synced data */
    PLANT_ANSWER_CHANGED,   /* an event is read with another timestamp */
    PLANT_REFUSAL_CHANGED,  /* an append is refused with another version than the stream's */
    PLANT_TAIL_DROPPED,     /* a subscriber misses a message with live events */
    PLANT_COUNT,            /* ends the bugs that tests/sim/cluster looks for */
    /* tests/sim/nodes looks for the next five groups. The first concerns commands. */
    PLANT_DOLLAR_TOO_EARLY,    /* XREAD from `$` begins with the last event */
    PLANT_FIRST_GUARD_DROPPED, /* an EXEC on one key forgets a watched stream */
    PLANT_DELIVERY_FORGOTTEN,  /* XREADGROUP leaves nothing pending */
    /* Timers and queues. */
    PLANT_SCHEDULE_EARLY,      /* a schedule fires a little before its time */
    PLANT_DELAY_FORGOTTEN,     /* a new leader doesn't know how long events are delayed */
    PLANT_SCHEDULE_NOT_LOADED, /* a start drops the schedules of the snapshot */
    PLANT_SCHEDULE_TWICE,      /* no later event ends a schedule, not even its copy */
    PLANT_PENDING_NOT_NEEDED,  /* ACKED looks only at how far groups have read */
    /* ECOMMIT. */
    PLANT_ANY_REQUEST_IS_OWN,     /* a second request for a command is told that it has committed */
    PLANT_ALWAYS_INTACT,          /* INTACT overlooks erasures */
    PLANT_ANY_TICKET_HOLDS,       /* a ticket outlives its delivery */
    PLANT_CONFLICT_BEFORE_REPEAT, /* another bucket's conflict hides that a command is done */
    /* Splits, in seeds that have one. A *round* is an attempt to fence the old buckets (parents)
     * and switch to the new ones (children). A *divider* is the replica that fills a child. */
    PLANT_FENCE_TIMES_OUT,    /* a leader lifts its fence after a round's time */
    PLANT_ANY_RESUME,         /* the end of an earlier round lifts a fence */
    PLANT_FENCED_READ,        /* a fenced replica serves reads */
    PLANT_STEP_NOT_RECOVERED, /* recovery forgets the log's step, and so its fence */
    PLANT_COPIED_BEYOND_MARK, /* a divider's mark doesn't cover the entries that it has copied */
    PLANT_REPORT_BEFORE_SYNC, /* a divider reports a round before its closing entries commit */
    PLANT_CONFIG_INHERITED,   /* a child takes its parent's voters */
    PLANT_CLOSED_UNBOUND,     /* a divider closes its log without a bound */
    PLANT_HISTORY_MISSING,    /* a plan adds no history for the children's generation */
    PLANT_GONE_EARLY,         /* an erasure doesn't wait for children and replaced parents */
    /* Empty nodes, in seeds that have them. */
    PLANT_ALWAYS_BOOTSTRAP,     /* cluster.bootstrap: false is ignored */
    PLANT_SILENT_ARCHIVE_EMPTY, /* an archive that doesn't answer counts as empty */
    PLANT_FOLLOWER_UNLISTED,    /* a node that follows a peer gets no list */
    /* tests/sim/archive looks for the rest. These lie in the core's caller, or in settings. */
    PLANT_NO_REWRITES,  /* the planner isn't told of compaction */
    PLANT_ALL_OWN,      /* every object counts as this log's, whatever its hash chain */
    PLANT_NO_IN_FLIGHT, /* late requests aren't waited for */
    PLANT_NO_UNDO,      /* replaced objects are deleted at once */
    PLANT_OWN_ERASED,   /* the leader's compaction counts for all replicas */
    PLANT_NO_PARTS,     /* the planner isn't told of emptied prepares */
    PLANT_FALSE_STORED, /* a failed put counts as stored */
    PLANT_STALE_POINT,  /* a leader claims to be sure of a commit index that is old */
    PLANT_FIRST_PAGE,   /* each page of versions counts as the last */
    PLANT_NO_TAG,       /* a corrupt object is read back without an error */
    PLANT_EARLY_STOP,   /* a leader reports a cut that it has only begun to upload */
    /* The last bug is in the archive's core. */
    PLANT_CUT_BEFORE_SWITCH, /* the uploads of a split's children take cuts */
};

/* The edits add a field `planted` to the configurations and states that a simulator passes here. */
#ifdef PLANTED_BUGS
#define CAN_PLANT          true
#define PLANT(config, bug) ((void)((config)->planted = (bug)))
#define PLANTED_IN(config) ((config)->planted)
#else
#define CAN_PLANT          false
#define PLANT(config, bug) ((void)(config), (void)(bug))
#define PLANTED_IN(config) ((void)(config), (int)PLANT_NONE)
#endif
#define PLANTED(config, bug) (PLANTED_IN(config) == (int)(bug))

#define PLANTED_BUILD_NEEDED "this build has no planted bugs: use tests/sim/run --plant NAME\n"
