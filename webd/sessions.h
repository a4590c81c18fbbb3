/* Who has logged in, in memory alone: after a restart of webd everybody logs in again. */
#pragma once

#include <pthread.h>
#include <stdbool.h>

#define SESSIONS_MAX      64u
#define SESSION_IDLE_S    (8 * 3600)
#define SESSION_TOKEN_LEN 33u /* 128 random bits in hex, and a NUL */

/* So long a user who may not see the node's state isn't asked about again. */
#define SESSION_BLIND_S 60

/* What a user may see of the node. The cluster's state and the figures name no stream. */
enum sight { SEES_NOTHING, SEES_CLUSTER, SEES_STATUS };

/* A login for netd; both empty: none is needed. */
struct login {
    char user[64], password[256];
    enum sight sight;  /* as netd said last */
    long blind_till_s; /* may not see the status, until then at least */
};

struct session {
    char token[SESSION_TOKEN_LEN]; /* empty: free */
    struct login login;
    long used_s;
};

struct sessions {
    pthread_mutex_t lock;
    struct session list[SESSIONS_MAX];
};

/* The longest unused one makes room where there is none. */
void sessions_add(struct sessions *sessions, const struct login *login,
                  char ret_token[static SESSION_TOKEN_LEN]);
/* token: as a browser gave it, or NULL. */
bool sessions_find(struct sessions *sessions, const char *token, struct login *ret_login);
/* Keeps what netd has said about the user's right to ECLUSTER. */
void sessions_set_sight(struct sessions *sessions, const char *token, enum sight sight);
/* The user may not see the node's status, and needn't be asked about yet. */
bool login_is_blind(const struct login *login);
void sessions_end(struct sessions *sessions, const char *token);
