/* join_ask tries each address with the present secret and then the old one. Its result is also
 * final if every address denies the handshake. */
#include "netd/peers/join.h"

#include <errno.h>
#include <netdb.h>
#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>

#include "common/config_keys.h"
#include "common/roster.h"

#define WAIT_S     3 /* the timeout of a connection, and of each reply on it */
#define READ_BYTES 16384U

enum outcome {
    DECIDED,
    WAITS,  /* `why` says what the node waits for */
    DENIED, /* the listener doesn't accept the secret */
};

struct asking {
    const struct config *config;
    struct peer_tls_keys *keys;
    struct msg_join_req request;
    struct buf in; /* the reply, after its length */
    struct buf why;
    bool is_answered;    /* a node of the cluster has replied */
    uint64_t empty_node; /* the field of that name in the last reply */
    bool is_member;      /* The last reply had a bucket_count, which no waiting node sends. */
};

static enum outcome ask_all(struct asking *asking, const struct config_peers *peers,
                            enum outcome all);
static enum outcome ask(struct asking *asking, const struct config_peer *peer, unsigned secret);
static int connect_to(const struct config_peer *peer, struct buf *why);
static enum outcome talk(struct asking *asking, int fd, struct peer_tls *tls);
static void seal_request(const struct asking *asking, struct peer_tls *tls, struct buf *out);
static enum outcome judge(struct asking *asking);

bool join_ask(const struct config *config, struct peer_tls_keys *keys, struct msg_join_req request,
              const char *caller, struct buf *reply)
{
    struct asking asking = {.config = config, .keys = keys, .request = request};
    struct config_peers callers = {0};
    struct buf ignored = {0};
    enum outcome outcome = ask_all(&asking, &config->network.peers, DENIED);
    if (config_parse_peers(caller, &callers, &ignored))
        outcome = ask_all(&asking, &callers, outcome);
    if (outcome == DECIDED)
        buf_append(reply, asking.in.ptr + JOIN_LENGTH_BYTES, asking.in.len - JOIN_LENGTH_BYTES);
    else
        msg_pack_join_reply(reply, &(struct msg_join_reply){.refusal = buf_span(&asking.why),
                                                            .again = outcome == WAITS});
    config_release_peers(&callers);
    buf_release(&ignored);
    buf_release(&asking.in);
    buf_release(&asking.why);
    return asking.is_answered;
}

enum presence join_probe(const struct config *config, const struct config_peer *peer,
                         uint64_t *ret_node)
{
    struct asking asking = {
        .config = config, .keys = join_keys(config), .request.node = config->node.index};
    enum outcome outcome = DENIED;
    for (unsigned k = 0; outcome == DENIED && k < peer_tls_secrets(asking.keys); k++)
        outcome = ask(&asking, peer, k);
    peer_tls_keys_free(asking.keys);
    buf_release(&asking.in);
    buf_release(&asking.why);
    if (!asking.is_answered)
        return outcome == DENIED ? PRESENCE_STRANGER : PRESENCE_SILENT;
    if (asking.empty_node == 0)
        return PRESENCE_RUNS;
    *ret_node = asking.empty_node - 1;
    return asking.is_member ? PRESENCE_EMPTY_MEMBER : PRESENCE_WAITS;
}

/* A single node may have no secret. Its probes use one that is too short for any cluster, and so
 * still show whether somebody is there. */
struct peer_tls_keys *join_keys(const struct config *config)
{
    const char *secret = config->cluster.secret[0] != '\0' ? config->cluster.secret : "none";
    return peer_tls_keys_new(span_str(secret), span_str(config->cluster.old_secret),
                             span_str(config->cluster.name), config->node.index,
                             PEER_KEY_BYTES_MAX);
}

/* `all` is the outcome so far. */
static enum outcome ask_all(struct asking *asking, const struct config_peers *peers,
                            enum outcome all)
{
    for (unsigned i = 0; i < peers->count && all != DECIDED; i++) {
        struct buf name = {0};
        config_print_peer(&peers->list[i], &name);
        asking->request.reached = span_of(name.ptr, name.len < ROSTER_ADDRESS_LEN ? name.len : 0);
        buf_printf(&asking->why, "%s%.*s: ", asking->why.len > 0 ? "; " : "", (int)name.len,
                   (char *)name.ptr);
        enum outcome outcome = DENIED;
        for (unsigned k = 0; outcome == DENIED && k < peer_tls_secrets(asking->keys); k++)
            outcome = ask(asking, &peers->list[i], k);
        if (outcome == DENIED)
            buf_printf(&asking->why, "the peer there has another cluster.secret or "
                                     "cluster.name, or is no node");
        else
            all = outcome;
        buf_release(&name);
    }
    return all;
}

static enum outcome ask(struct asking *asking, const struct config_peer *peer, unsigned secret)
{
    int fd = connect_to(peer, &asking->why);
    if (fd < 0)
        return WAITS;
    struct peer_tls *tls = peer_tls_dial(asking->keys, PEER_ANY, secret);
    enum outcome outcome = talk(asking, fd, tls);
    peer_tls_free(tls);
    close(fd);
    return outcome;
}

/* Returns a connected socket, or -1 with the reason in `why`. */
static int connect_to(const struct config_peer *peer, struct buf *why)
{
    char port[8];
    snprintf(port, sizeof port, "%u", peer->port);
    struct addrinfo *list;
    int error =
        getaddrinfo(peer->host, port, &(struct addrinfo){.ai_socktype = SOCK_STREAM}, &list);
    if (error != 0) {
        buf_printf(why, "%s", gai_strerror(error));
        return -1;
    }
    const struct timeval wait = {.tv_sec = WAIT_S};
    int fd = -1;
    for (const struct addrinfo *at = list; at != NULL; at = at->ai_next) {
        fd = socket(at->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
        bool connected = fd >= 0 &&
                         setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &wait, sizeof wait) == 0 &&
                         setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &wait, sizeof wait) == 0 &&
                         connect(fd, at->ai_addr, at->ai_addrlen) == 0;
        if (connected)
            break;
        error = errno == EINPROGRESS ? ETIMEDOUT : errno;
        if (fd >= 0)
            close(fd);
        fd = -1;
    }
    freeaddrinfo(list);
    if (fd < 0)
        buf_printf(why, "%s%s", strerror(error),
                   error == ECONNREFUSED ? " (a single node needs `sierradb cluster add` first)"
                                         : "");
    return fd;
}

bool join_is_whole(const struct buf *in)
{
    return in->len >= JOIN_LENGTH_BYTES &&
           in->len - JOIN_LENGTH_BYTES >= min_u64(load_u32(in->ptr), PEER_BODY_BYTES_MAX);
}

static enum outcome talk(struct asking *asking, int fd, struct peer_tls *tls)
{
    uint8_t bytes[READ_BYTES];
    struct buf out = {0};
    ssize_t len = 0;
    bool asked = false;
    bool denied;
    asking->in.len = 0;
    do {
        out.len = 0;
        denied = peer_tls_take(tls, span_of(bytes, (size_t)len), &asking->in, &out) != PEER_OK;
        if (denied || join_is_whole(&asking->in))
            break;
        if (!asked && peer_tls_open(tls))
            seal_request(asking, tls, &out);
        asked = peer_tls_open(tls);
    } while (send(fd, out.ptr, out.len, MSG_NOSIGNAL) == (ssize_t)out.len &&
             (len = recv(fd, bytes, sizeof bytes, 0)) > 0);
    buf_release(&out);
    if (join_is_whole(&asking->in))
        return judge(asking);
    if (denied && !asked)
        return DENIED;
    buf_printf(&asking->why, "no reply");
    return WAITS;
}

static void seal_request(const struct asking *asking, struct peer_tls *tls, struct buf *out)
{
    struct peer_head head = {.flags = PEER_HELLO,
                             .cluster_id = uuid_of_cluster(span_str(asking->config->cluster.name)),
                             .from_node = asking->config->node.index,
                             .to_node = PEER_ANY};
    struct buf body = {0};
    struct buf frame = {0};
    msg_pack_join_req(&body, &asking->request);
    uint8_t *room = buf_reserve(&frame, JOIN_LENGTH_BYTES + peer_frame_bytes_max(body.len));
    size_t len = peer_frame_seal(&head, buf_span(&body), room + JOIN_LENGTH_BYTES);
    store_u32(room, (uint32_t)len);
    peer_tls_give(tls, span_of(room, JOIN_LENGTH_BYTES + len), out);
    buf_release(&body);
    buf_release(&frame);
}

static enum outcome judge(struct asking *asking)
{
    struct span bytes =
        span_of(asking->in.ptr + JOIN_LENGTH_BYTES, asking->in.len - JOIN_LENGTH_BYTES);
    struct msg msg;
    if (msg_unpack(&bytes, &msg) != ERR_OK || msg.tag != TAG_join_reply) {
        buf_printf(&asking->why, "its reply can't be read");
        return WAITS;
    }
    asking->is_answered = true;
    asking->empty_node = msg.u.join_reply.empty_node;
    asking->is_member = msg.u.join_reply.bucket_count != 0;
    if (!msg.u.join_reply.again)
        return DECIDED;
    buf_append_span(&asking->why, msg.u.join_reply.refusal);
    return WAITS;
}
