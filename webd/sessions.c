/* Sessions of browsers. */
#include "webd/sessions.h"

#include <string.h>
#include <stdio.h>
#include <sys/random.h>
#include <time.h>

#include "common/assert.h"
#include "common/hex.h"

static long now_s(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec;
}

void sessions_add(struct sessions *sessions, const struct login *login,
                  char ret_token[static SESSION_TOKEN_LEN])
{
    unsigned char random[16];
    ASSERT(getrandom(random, sizeof random, 0) == sizeof random);
    hex_format(span_of(random, sizeof random), ret_token);
    pthread_mutex_lock(&sessions->lock);
    struct session *place = &sessions->list[0];
    for (unsigned i = 0; i < SESSIONS_MAX; i++) {
        if (sessions->list[i].used_s < place->used_s)
            place = &sessions->list[i];
    }
    *place = (struct session){.login = *login, .used_s = now_s()};
    memcpy(place->token, ret_token, SESSION_TOKEN_LEN);
    pthread_mutex_unlock(&sessions->lock);
}

/* With the lock held. Takes the same time wherever the first difference stands. */
static struct session *find(struct sessions *sessions, const char *token)
{
    struct session *found = NULL;
    if (token == NULL || strlen(token) != SESSION_TOKEN_LEN - 1)
        return NULL;
    for (unsigned i = 0; i < SESSIONS_MAX; i++) {
        struct session *session = &sessions->list[i];
        unsigned difference = session->token[0] == '\0';
        for (unsigned k = 0; k < SESSION_TOKEN_LEN; k++)
            difference |= (unsigned)(session->token[k] ^ token[k]);
        if (difference == 0 && now_s() - session->used_s < SESSION_IDLE_S)
            found = session;
    }
    return found;
}

bool sessions_find(struct sessions *sessions, const char *token, struct login *ret_login)
{
    pthread_mutex_lock(&sessions->lock);
    struct session *session = find(sessions, token);
    if (session != NULL) {
        session->used_s = now_s();
        *ret_login = session->login;
    }
    pthread_mutex_unlock(&sessions->lock);
    return session != NULL;
}

void sessions_set_sight(struct sessions *sessions, const char *token, enum sight sight)
{
    pthread_mutex_lock(&sessions->lock);
    struct session *session = find(sessions, token);
    if (session != NULL) {
        session->login.sight = sight;
        session->login.blind_till_s = sight == SEES_STATUS ? 0 : now_s() + SESSION_BLIND_S;
    }
    pthread_mutex_unlock(&sessions->lock);
}

bool login_is_blind(const struct login *login)
{
    return now_s() < login->blind_till_s;
}

void sessions_end(struct sessions *sessions, const char *token)
{
    pthread_mutex_lock(&sessions->lock);
    struct session *session = find(sessions, token);
    if (session != NULL) {
        explicit_bzero(session, sizeof *session);
    }
    pthread_mutex_unlock(&sessions->lock);
}
