/* The router's times, and the relations between them that it relies on. The deadline of a request
 * is a setting, network.request_timeout_ms. */
#pragma once

/* --- choosing a replica (route.c, replicas.c) --- */

/* The pause before a call is sent again that a bucket has refused with "not now". */
#define REFUSED_PAUSE_MS 10U
/* A replica isn't asked again for this long after such a refusal, if there are others. */
#define NOT_LEADER_REST_MS 20U
#define NOT_READY_REST_MS  50U
#define NO_QUORUM_REST_MS  100U
/* A replica's word that it sees no quorum counts for this long. */
#define NO_QUORUM_HOLDS_MS 1000U
/* A replica that has kept a read waiting in vain is lagging, and is asked last for this long. */
#define LAGGING_MS 3000U
/* Filtered scans and searches are asked to yield to appends for this long after a frame. */
#define GENTLE_MS 10U
/* A replica that has refused or dropped a subscription is asked again after this time. */
#define FOLLOW_REST_MS 2000U
/* A read that took this long has queued, at the replica or on the link. While such replies come,
 * the calls behind them are only late. Quick replies prove nothing: they may pass a read that is
 * stuck. */
#define QUEUED_MS 500U
/* The links to other nodes take about a second after a start, and an election one more. During this
 * time a missing leader is no reason to refuse appends. */
#define APPEAR_MS 3000U
/* If none of a bucket's replicas can be reached for this long, this node sees no quorum. A shorter
 * time may be a broken link that is being made again. */
#define UNREACHED_MS 2000U

/* --- turns and frames (router.c, gather.c, window.c) --- */

/* A process that has exited is usually back after this time, or its node knows the new leader. */
#define LOST_REST_MS 100U
/* A frame older than this no longer counts towards the limit of frames in flight. */
#define WORKING_MS_MAX 3U
/* All calls are checked for their deadlines this often, not only the first of each queue. */
#define EXPIRE_ALL_INTERVAL_MS 250U
/* A new netd holds appends for at most this long, for a slow bucket or for absent nodes. */
#define CLOCK_WAIT_MS_MAX 2000U
/* A frame waits this long after the last replies. Clients in the same network are back by then. */
#define GATHER_NS_MAX 100000U
/* A frame of appends to another node should take this long. */
#define FRAME_MS 300U

/* --- stalled replicas (silence.c) --- */

/* If a bucket has other replicas, one that doesn't answer for this long is treated as dead, even if
 * its node lives. */
#define SILENCE_MS_MAX 1500U
/* The same for a read that waits for a lock, which a replica answers when that is 5 s overdue. */
#define SILENCE_AT_GATE_MS_MAX 8000U
/* A silent replica is tried again after this time, or as soon as a late reply shows it is back. */
#define AVOIDED_MS 10000U
/* A follower's word on whom it hears counts for this long. It comes with its node's heartbeats. */
#define CONFIRMED_MS 2500U
/* A frame without progress for this long raises the doubt of router_is_unsure. */
#define UNSURE_MS 500U

/* --- overload (credit.c, deadlines.c, impatience.c) --- */

/* A quick reply raises the credit, and a slow one lowers it. Unused credit decays. */
#define CREDIT_QUICK_MS 200U
#define CREDIT_SLOW_MS  400U
#define CREDIT_DECAY_MS 1000U
/* A call counts as passed over by a reply that came this long after its submission. The router's
 * time may be a tick old when a call is submitted. */
#define PASSED_OVER_MS 100U
/* The queue of appends is searched for clients that have given up once it is this long. */
#define UNWANTED_AFTER_MS 1000U
/* The limits of impatience.c are adjusted this often. */
#define JUDGE_INTERVAL_MS 250U
/* No client's timeout is shorter, so a request that ends sooner was cancelled for another
 * reason. */
#define GIVE_UP_MS_MIN 200U
/* The bounds of the wait that clients are expected to accept. */
#define WAIT_MS_MIN 100U
#define WAIT_MS_MAX 30000U
/* Fewer reads are sent while they take longer than this. */
#define FLIGHT_MS_MAX 1000U

_Static_assert(NO_QUORUM_REST_MS < NO_QUORUM_HOLDS_MS,
               "a replica without a quorum is asked again before its refusal is forgotten");
_Static_assert(CREDIT_QUICK_MS < CREDIT_SLOW_MS && CREDIT_SLOW_MS < QUEUED_MS,
               "the credit falls before reads count as queued");
_Static_assert(QUEUED_MS < SILENCE_MS_MAX && FLIGHT_MS_MAX < SILENCE_MS_MAX,
               "a busy replica gets less work before it counts as silent");
_Static_assert(FRAME_MS < UNSURE_MS && UNSURE_MS < SILENCE_MS_MAX,
               "a frame of the intended size raises no doubt, and a doubt precedes a resend");
_Static_assert(SILENCE_MS_MAX < SILENCE_AT_GATE_MS_MAX && SILENCE_MS_MAX < AVOIDED_MS,
               "these extend the time of silence");
_Static_assert(PASSED_OVER_MS <= WAIT_MS_MIN && WAIT_MS_MIN < GIVE_UP_MS_MIN,
               "a queue is noticed, and can be shed, before the first client gives up");
