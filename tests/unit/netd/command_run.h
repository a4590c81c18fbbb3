/* The fixture of the tests of netd's commands: one RESP3 client, on a node with four buckets and 32
 * partitions. The router is real. The test plays the buckets and the coordinator of two-phase
 * commits, so it chooses each reply and its time. A *question* is a request to a bucket. The
 * streams a, c, d and e are in the partitions 28, 24, 2 and 9. By key they sort c, e, a, d. */
#pragma once

#include <check.h>

#include "netd/clients/client.h"
#include "netd/commands/command.h"

#define BUCKETS 4U
#define NOW_MS  1000U

/* The last request to the coordinator. */
struct coordinator_job {
    enum { JOB_NONE, JOB_TRANSACTION, JOB_LIST, JOB_COMMIT, JOB_ABORT, JOB_FORGOTTEN } kind;
    struct transaction_request transaction; /* a shallow copy, whose pointers are no longer valid */
    struct buf keys;                        /* prepared_key records */
    struct holds_request holds;
    uint64_t count;
    struct uuid transaction_id;
};

extern struct command_run {
    struct netd_env env;
    struct config config, router_config;
    struct log log;
    struct clients clients;
    struct services services;
    struct client client;
    struct coordinator_job job;
    bool is_coordinator_full;
    struct buf outboxes[BUCKETS], frame, text;
    uint32_t bucket; /* the bucket of the last question */
    uint64_t req_id;
} run;

/* The teardown checks that each question and each reply was taken. */
void run_setup(void);
void run_teardown(void);
/* Commands then behave as on one node of three. */
void run_join_cluster(void);

/* Sends commands that are separated by semicolons, and keeps only the last one's reply. Returns
 * false if that one has to wait, and must be sent again. */
bool try_to_send(const char *line);
#define SEND(line) ck_assert(try_to_send(line))
/* Sends `head`, followed by `count` copies of `part`, in which # becomes the copy's number. */
void send_many(const char *head, const char *part, uint32_t count);
/* Takes the client's output, as RESP's lines joined by spaces, without the lengths of strings. */
const char *take_reply(void);
#define CHECK_REPLY(wanted) ck_assert_str_eq(take_reply(), wanted)
#define CHECK_REPLY_HAS(part)                                                                      \
    ck_assert_msg(strstr(take_reply(), part) != NULL, "%s", (const char *)run.text.ptr)
void hang_up(void);

/* Takes the next request to the lowest bucket that has one. Its views live until the next call. */
struct msg take_question(enum msg_tag tag);
/* Replies to the last question. */
void give_answer(struct msg msg);
#define QUESTION(name)    (take_question(TAG_##name).u.name)
#define ANSWER(name, ...) give_answer((struct msg){.tag = TAG_##name, .u.name = {__VA_ARGS__}})

/* Returns a key of the transaction that was submitted to the coordinator. */
struct rec_prepared_key submitted_key(uint32_t index);
void end_transaction(struct transaction_outcome outcome);
#define REFUSE_TRANSACTION(...)                                                                    \
    end_transaction((struct transaction_outcome){.failure = &(struct msg_fail_reply){__VA_ARGS__}})
