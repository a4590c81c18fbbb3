/* The fixture of the tests of the archive's planner: one plan and its clock. The planner proposes
 * steps that make a bucket's objects agree with its log, and these functions play the storage and
 * the log. Urgent steps upload entries that the archive lacks, and the others are maintenance. At
 * first the plan has accepted an empty archive as its own, its log has 100 entries, and no listing
 * or scrub is due. */
#pragma once

#include "archived/core/plan.h"
#include "tests/unit/run.h"

enum { INTERVAL_MS = 5000, UNDO_MS = 10000, IN_FLIGHT_MS = 60000, LIST_MS = 3600000 };
enum { OBJECT_BYTES = 1000, MERGE_COUNT = 30, OLD_KEY = 7 };
enum urgency { MAINTENANCE, URGENT };

extern struct plan plan;
extern int64_t now_ms;

/* Begins the next step, which must be as described: "write 3-8" uploads the entries in (3, 8],
 * "delete #2" removes the object of that number, and "mark 40" writes the marker that confirms the
 * erasures up to that entry. "wait 500" ends in 500 ms, and "idle" only with new facts. */
#define BEGIN(urgency, text) begin_step(urgency, text, __LINE__)
/* Asserts the next step like BEGIN, but frees its slot again at once, without a result. */
#define EXPECT(urgency, text) drop_step(BEGIN(urgency, text))

TCase *planner_case(const char *name);
struct step begin_step(enum urgency urgency, const char *expected, int line);
struct step drop_step(struct step step);

/* Returns the log's hash chain after this entry. */
uint64_t chain_at(uint64_t idx);
/* Adds an object of 100 bytes with the log's entries in (after, last], under the next number. */
struct listed *add(uint64_t after, uint64_t last);
struct listed *object(uint64_t number);
void damage(struct listed *listed, enum damage kind);
void allow_old_key(void);
void tell_erased(uint64_t idx);
struct plan_status status(void);

/* Each of these ends a step. */
void end(struct step step, enum err err);
struct object_name store(struct step step);
void locate(struct step step);
void delete_object(struct step step);
/* Answers a listing with the plan's objects and markers, except the object of this number. */
void list_without(struct step step, uint64_t number);
void list(struct step step);

/* Begins a listing before its time. */
struct step early_listing(void);
/* Returns the result of reading the step's entries from the log. */
struct reading reading_of(struct step step);
