/* One bucket's Raft group whose voters change, by the rules of docs/internals/replication.md,
 * "Members". README.md says which function of the code each step stands for, and what was left out.
 *
 * The command line gives the sizes: REPLICAS 3..4, FIRST (the first voters, a bit for each replica),
 * TERMS 2..3, ENTRIES 2..4 (behind the first one, which all have). APPENDS: there are other entries
 * than NOOPs and CONFIGs. LEAVER=n: that replica may ask to be let go, and then removes its copy.
 * BUG_... leaves out a rule, REACH=n looks for a witness. */

/* A log is a number: its entries, 6 bits each, idx 1 lowest. An entry is its term (2 bits) and the
 * voters that it names (4 bits); none: it is no CONFIG. */
#define BELOW(at)          ((1 << (6 * (at))) - 1)
#define UPTO(log, at)      (log & BELOW(at))
#define SAME(a, b, at)     (UPTO(a, at) == UPTO(b, at))
#define TERM_AT(log, at)   ((at) == 0 -> 0 : (log >> (6 * (at) - 6)) & 3)
#define VOTERS_AT(log, at) ((at) == 0 -> FIRST : (log >> (6 * (at) - 4)) & 15)
#define LAST(log)          ((log > 0) + (log > BELOW(1)) + (log > BELOW(2)) + (log > BELOW(3)))
#define NAMES(log, at)     ((log >> (6 * (at) - 4)) & 15)
#define CONFIG_IDX(log)                                                                            \
    (NAMES(log, 4) -> 4 : (NAMES(log, 3) -> 3 : (NAMES(log, 2) -> 2 : NAMES(log, 1) != 0)))

#define BIT(i)             (1 << (i))
#define HAS(set, i)        (((set) >> (i)) & 1)
#define COUNT(set)         (HAS(set, 0) + HAS(set, 1) + HAS(set, 2) + HAS(set, 3))
#define MAJORITY(set, of)  (2 * COUNT((set) & (of)) > COUNT(of))
#define MIN(a, b)          ((a) < (b) -> (a) : (b))
#define EACH(i)            for (i : 0 .. REPLICAS - 1)

typedef replica {
    int log;
    byte last, last_term, config_idx, voters; /* follow from the log */
    byte term, durable, commit;
    bool leads
}
replica r[REPLICAS];

/* The network: all that the leader of a term ever sent is a piece of this log. A piece may arrive at
 * any time, often, or never. */
int sent_log[TERMS + 1];
byte sent_commit[TERMS + 1];

/* What was true once. */
byte led; /* bit t: term t has had a leader */
int committed;

#ifdef LEAVER
bool asks, gone;
byte asked_in; /* its term then */
/* A bit for the leader of each term: it has heard that the leaver keeps its log; that it asks to be
 * let go; it has answered that the others do without it. */
byte heard_whole, heard_asking, dismissed;
byte acked[TERMS + 1]; /* what the leaver had acknowledged to it when it removed its copy */
#define GONE(i) (gone && (i) == LEAVER)
#else
#define GONE(i) false
#endif

/* Of the step at hand; 0 between steps. */
byte me, in_term, set, one, two, till, holders, found;

#define CLAIM(n, claim) assert(n && (claim))
#define ONE_LEADER       1
#define COMMITTED_SAME   2
#define COMMITTED_STAYS  3
#define LEADERS_COMPLETE 12
#define SURVIVES_ONE     21 /* if one more node ends for good now, the others can elect a leader */
#define VOTERS_KEEP      22 /* no committed CONFIG in force names a copy that is removed */

#ifdef REACH
#define WITNESS(n, what) assert(REACH != n || !(what))
#else
#define WITNESS(n, what) skip
#endif
#define THREE_OF_ONE 1
#define VOTER_GONE   2

#define SETTLED(i) (r[i].commit > 0 && TERM_AT(r[i].log, r[i].commit) == r[i].term)
#define NEW_ENOUGH(a, b)                                                                           \
    (r[a].last_term > r[b].last_term || (r[a].last_term == r[b].last_term && r[a].last >= r[b].last))

inline set_log(i, to)
{
    r[i].log = to;
    r[i].last = LAST(r[i].log);
    r[i].last_term = TERM_AT(r[i].log, r[i].last);
    r[i].config_idx = CONFIG_IDX(r[i].log);
    r[i].voters = VOTERS_AT(r[i].log, r[i].config_idx)
}

inline append(named)
{
    set_log(me, r[me].log | ((r[me].term | ((named) << 2)) << (6 * r[me].last)))
}

/* --- what follows from each step at once --- */

inline try_commit(i)
{
    till = r[i].last;
    do
    :: till > r[i].commit && TERM_AT(r[i].log, till) == r[i].term ->
        holders = 0;
        EACH(two) {
            found = r[two].term == r[i].term && r[two].durable >= till &&
                    SAME(r[two].log, r[i].log, till);
#ifdef LEAVER
            found = (GONE(two) -> acked[r[i].term] >= till : found);
#endif
            holders = holders | (found << two)
        }
        if
        :: MAJORITY(holders, r[i].voters) ->
            CLAIM(COMMITTED_SAME, SAME(r[i].log, committed, MIN(till, LAST(committed))));
            r[i].commit = till;
            sent_commit[r[i].term] = till;
            committed = (till > LAST(committed) -> UPTO(r[i].log, till) : committed)
        :: else -> till--
        fi
    :: else -> break
    od
}

/* A sole voter has only replicas without a vote to send to. */
inline send(i)
{
    till = r[i].last;
#if defined(BUG_SEND_BEFORE_CONFIG)
    till = (r[i].config_idx > r[i].durable -> r[i].config_idx - 1 : till);
#elif !defined(BUG_SEND_UNSYNCED)
    till = (r[i].config_idx > r[i].durable -> r[i].durable : till);
#endif
    till = (COUNT(r[i].voters) == 1 -> r[i].commit : till);
    sent_log[r[i].term] =
        (till > LAST(sent_log[r[i].term]) -> UPTO(r[i].log, till) : sent_log[r[i].term])
}

#ifdef BUG_TAKE_IN_ANY_TERM
#define IN_TERM_OF(i) true
#else
#define IN_TERM_OF(i) (r[LEAVER].term == r[i].term)
#endif

/* What no leader can use any more is forgotten, so that equal states are equal. */
inline hear_leaver()
{
#ifdef LEAVER
    holders = 0; /* the terms that are led now */
    EACH(one) {
        holders = holders | (r[one].leads << r[one].term);
        found = r[one].leads && one != LEAVER && !asks && !gone && IN_TERM_OF(one);
        heard_whole = heard_whole | (found << r[one].term)
    }
    heard_whole = heard_whole & holders;
    heard_asking = heard_asking & holders;
    for (one : 1 .. TERMS) {
        acked[one] = (HAS(holders, one) -> acked[one] : 0)
    }
    CLAIM(VOTERS_KEEP, !gone || !HAS(VOTERS_AT(committed, CONFIG_IDX(committed)), LEAVER));
    WITNESS(VOTER_GONE, gone && HAS(FIRST, LEAVER))
#else
    skip
#endif
}

/* With three voters or more any node may end; a sole voter must survive the end of a newcomer. */
inline check_survival()
{
    till = CONFIG_IDX(committed);
    holders = VOTERS_AT(committed, till);
    WITNESS(THREE_OF_ONE, COUNT(FIRST) == 1 && COUNT(holders) == 3);
    found = (COUNT(holders) >= 3 -> 0 : (COUNT(FIRST) == 1 -> FIRST : 15)); /* whose end is settled */
    EACH(one) {
        holders = 0; /* would vote for it */
        EACH(two) {
            holders = holders | ((!GONE(two) && NEW_ENOUGH(one, two)) << two)
        }
        EACH(two) {
            found = found | ((two != one && !GONE(one) && HAS(r[one].voters, one) &&
                              MAJORITY(holders & ~BIT(two), r[one].voters)) << two)
        }
    }
    EACH(two) {
        CLAIM(SURVIVES_ONE, GONE(two) || HAS(found, two))
    }
}

inline settle()
{
    EACH(one) {
        if
        :: r[one].leads -> try_commit(one); send(one)
        :: else
        fi
    }
    hear_leaver();
    check_survival();
    one = 0; two = 0; till = 0; holders = 0; found = 0
}

/* --- the steps --- */

#define MAY_STAND (HAS(r[me].voters, me) && r[me].term < TERMS)
#define GRANTS(i)                                                                                  \
    ((i) != me && !GONE(i) && HAS(r[me].voters, i) && r[i].term < in_term && NEW_ENOUGH(me, i))

inline ask(i)
{
    if
    :: (i) < REPLICAS && GRANTS(i) -> set = set | BIT(i)
    :: true
    fi
}

/* A vote makes durable all that stands before it. */
inline win()
{
    printf("%d leads term %d by the votes %x\n", me, in_term, set);
    CLAIM(ONE_LEADER, !HAS(led, in_term));
    CLAIM(LEADERS_COMPLETE, SAME(r[me].log, committed, LAST(committed)));
    led = led | BIT(in_term);
    EACH(one) {
        if
        :: HAS(set, one) -> r[one].term = in_term; r[one].leads = false; r[one].durable = r[one].last
        :: else
        fi
    }
    r[me].leads = true;
    append(0)
}

#ifdef BUG_CHANGE_UNSETTLED
#define CHANGE_SETTLED true
#else
#define CHANGE_SETTLED SETTLED(me)
#endif
#ifdef BUG_TWO_CHANGES
#define CHANGE_COMMITTED true
#else
#define CHANGE_COMMITTED (r[me].config_idx <= r[me].commit)
#endif
#ifdef BUG_ONE_TO_TWO
#define SECOND_STEP 2
#else
#define SECOND_STEP 3
#endif
#ifdef LEAVER
#define STAYS(i) ((i) != LEAVER || HAS(heard_whole & ~heard_asking, r[me].term))
#else
#define STAYS(i) true
#endif
#define HAS_ROOM   (r[me].leads && r[me].last < ENTRIES)
#define MAY_CHANGE (HAS_ROOM && CHANGE_SETTLED && CHANGE_COMMITTED)
#define MAY_TURN(i)                                                                                \
    ((i) < REPLICAS && (i) != me && (HAS(r[me].voters, i) -> COUNT(r[me].voters) > 3 : STAYS(i)))

inline choose_voters()
{
    if
    :: MAY_TURN(0) -> set = r[me].voters ^ BIT(0)
    :: MAY_TURN(1) -> set = r[me].voters ^ BIT(1)
    :: MAY_TURN(2) -> set = r[me].voters ^ BIT(2)
    :: MAY_TURN(3) -> set = r[me].voters ^ BIT(3)
    :: else -> goto next
    fi;
#if FIRST == 1
    /* With one voter at first there are three replicas. */
    set = (COUNT(set) < SECOND_STEP -> 7 : set)
#endif
}

/* Entries come one by one. Who has no vote gets an entry only when it is committed: the leader may
 * have sent another one when it named this replica, then or in an entry behind. */
inline follow()
{
    till = 0;
    do
    :: till < LAST(sent_log[r[me].term]) && SAME(r[me].log, sent_log[r[me].term], till + 1) -> till++
    :: else -> break
    od;
    found = till < sent_commit[r[me].term];
#ifdef BUG_FEED_UNCOMMITTED
    found = true;
#endif
    for (two : till + 1 .. LAST(sent_log[r[me].term])) {
        holders = CONFIG_IDX(UPTO(sent_log[r[me].term], two));
        found = found || HAS(VOTERS_AT(sent_log[r[me].term], holders), me)
    }
    EACH(two) {
        found = found || (r[two].leads && r[two].term == r[me].term && HAS(r[two].voters, me))
    }
    if
    :: found ->
        printf("%d takes idx %d of the leader of term %d\n", me, till + 1, r[me].term);
        CLAIM(COMMITTED_STAYS, r[me].commit <= till);
        set_log(me, UPTO(sent_log[r[me].term], till + 1));
        r[me].durable = MIN(r[me].durable, till)
    :: else
    fi
}

#ifdef BUG_LET_GO_UNSETTLED
#define LET_GO_SETTLED true
#else
#define LET_GO_SETTLED SETTLED(me)
#endif
#ifdef BUG_LET_GO_AT_ONCE
#define LET_GO_COMMITTED true
#else
#define LET_GO_COMMITTED (r[me].config_idx <= r[me].commit)
#endif
#ifdef BUG_LET_GO_ANY_TERM
#define ASKED_BEFORE true
#define MAY_GO       (dismissed != 0)
#else
#define ASKED_BEFORE (asked_in <= r[me].term)
#define MAY_GO       ((dismissed >> r[me].term) != 0)
#endif
#define MAY_DISMISS                                                                                \
    (HAS(heard_asking & ~dismissed, r[me].term) && LET_GO_SETTLED && LET_GO_COMMITTED &&           \
     !HAS(r[me].voters, LEAVER))

/* A new process knows nothing of what the old one asked, and what was meant for that one is void. */
inline stop_asking()
{
    asks = false;
    asked_in = 0;
    dismissed = 0
}

inline remove_copy()
{
    printf("%d removes its copy\n", me);
    EACH(one) {
        for (two : 1 .. r[me].durable) {
            found = r[one].leads && r[one].term == r[me].term && SAME(r[me].log, r[one].log, two);
            acked[r[me].term] = (found -> two : acked[r[me].term])
        }
    }
    stop_asking();
    gone = true;
    set_log(me, 0);
    r[me].term = 0;
    r[me].durable = 0;
    r[me].commit = 0;
    r[me].leads = false
}

active proctype group()
{
    d_step { EACH(one) { r[one].voters = FIRST }; one = 0 }
    do
    :: atomic {
        if
        :: !GONE(0) -> me = 0
        :: !GONE(1) -> me = 1
        :: !GONE(2) -> me = 2
        :: REPLICAS > 3 && !GONE(3) -> me = REPLICAS - 1
        fi;
        if
        :: MAY_STAND ->
            in_term = r[me].term + 1;
            do
            :: in_term < TERMS -> in_term++
            :: break
            od;
            set = BIT(me);
            ask(0); ask(1); ask(2); ask(3);
            if
            :: MAJORITY(set, r[me].voters) && r[me].last < ENTRIES -> d_step { win() }
            :: else -> goto next
            fi
#ifdef APPENDS
        :: HAS_ROOM -> d_step { printf("%d appends\n", me); append(0) }
#endif
        :: MAY_CHANGE ->
            choose_voters();
            d_step { printf("%d changes the voters from %x to %x\n", me, r[me].voters, set); append(set) }
        :: (led >> (r[me].term + 1)) != 0 ->
            if
            :: r[me].term < 1 && HAS(led, 1) -> r[me].term = 1
            :: r[me].term < 2 && HAS(led, 2) -> r[me].term = 2
            :: HAS(led, 3) -> r[me].term = 3
            fi;
            printf("%d hears of term %d\n", me, r[me].term);
            r[me].leads = false
        :: !r[me].leads && !SAME(r[me].log, sent_log[r[me].term], LAST(sent_log[r[me].term])) ->
            d_step { follow() }
        :: r[me].durable < r[me].last -> printf("%d syncs\n", me); r[me].durable = r[me].last
        :: r[me].durable < r[me].last ->
            d_step {
                printf("%d loses what wasn't synced\n", me);
                set_log(me, UPTO(r[me].log, r[me].durable));
                r[me].leads = false;
                r[me].commit = MIN(r[me].commit, r[me].durable)
            }
#ifdef LEAVER
        :: me == LEAVER && !asks && !r[me].leads ->
            printf("%d asks to be let go\n", me); asks = true; asked_in = r[me].term
        :: me == LEAVER && asks ->
            printf("%d begins again, and doesn't ask\n", me); stop_asking(); heard_asking = 0
        :: me != LEAVER && asks && r[me].leads && !HAS(heard_asking, r[me].term) && ASKED_BEFORE ->
            printf("%d hears that it asks\n", me); heard_asking = heard_asking | BIT(r[me].term)
        :: me != LEAVER && asks && r[me].leads && MAY_DISMISS ->
            printf("%d lets it go\n", me); dismissed = dismissed | BIT(r[me].term)
        :: me == LEAVER && MAY_GO -> d_step { remove_copy() }
#endif
        :: else -> goto next
        fi;
        d_step { settle() }
next:   me = 0; in_term = 0; set = 0
    }
    od
}
