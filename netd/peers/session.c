/* Sessions between nodes: the handshake, numbers, and what is refused. */
#include "netd/peers/session.h"

#include "common/assert.h"

/* Below it compressing saves no packet worth the time. */
#define COMPRESS_BYTES_MIN 4096u
/* Behind a frame of which lz4 saves less than a quarter, so many large ones aren't tried: their
 * events are compressed already, or encrypted. */
#define AS_THEY_ARE 15u

#define VERSION_LEN_MAX 48u

static enum peer_refusal check_number(const struct peer_session *session,
                                      const struct peer_head *head);
static void open_session(struct peer_session *session, uint64_t boot, struct uuid peer_nonce);
static struct peer_head head_of(const struct peer_session *session, uint64_t number);

void peer_session_init(struct peer_session *session, const struct peer_identity *own, uint32_t peer,
                       struct uuid nonce)
{
    *session = (struct peer_session){.own = own, .peer = peer, .nonce = nonce};
}

void peer_session_end(struct peer_session *session, struct uuid nonce)
{
    session->open = false;
    session->nonce = nonce;
}

/* --- Out --- */

size_t peer_session_seal(struct peer_session *session, struct span body, uint8_t *to)
{
    ASSERT(session->open);
    struct peer_head head = head_of(session, ++session->sent);
    session->has_sent = true;
    head.to_boot = session->boot;
    head.session = session->id_out;
    if (body.len >= COMPRESS_BYTES_MIN && session->as_they_are > 0)
        session->as_they_are--;
    else if (body.len >= COMPRESS_BYTES_MIN)
        head.flags = PEER_LZ4;
    size_t len = peer_frame_seal(&head, body, to);
    if (head.flags == PEER_LZ4 && len > body.len - body.len / 4)
        session->as_they_are = AS_THEY_ARE;
    return len;
}

size_t peer_session_seal_hello(struct peer_session *session,
                               uint8_t to[static PEER_HELLO_BYTES_MAX])
{
    struct peer_head head = head_of(session, ++session->sent);
    const struct peer_settings *settings = &session->own->settings;
    head.flags = PEER_HELLO;
    struct msg_peer_hello hello = {
        .nonce = session->nonce,
        .echo = session->heard_nonce,
        .want = !session->open,
        .age = session->own->age_ms,
        .version = session->own->version,
        .node_count = settings->node_count,
        .bucket_count = settings->bucket_count,
        .partition_count = settings->partition_count,
        .replication_factor = settings->replication_factor,
        .has_data = settings->has_data,
        .knows = settings->knows,
        .format = settings->format,
        .listed = session->own->listed,
        .directory = session->own->directory,
        .port = session->own->port,
        .address = session->own->address,
        .name = session->own->name,
        .generation = settings->generation,
        .log_id = settings->log_id,
        .parent_generation = settings->parent_generation,
        .continues = session->open && session->has_sent &&
                     uuid_equal(&session->heard_nonce, &session->peer_nonce),
    };
    hello.version.len = min_u64(hello.version.len, VERSION_LEN_MAX);
    struct buf body = {0};
    msg_pack_peer_hello(&body, &hello);
    ASSERT(peer_frame_bytes_max(body.len) <= PEER_HELLO_BYTES_MAX);
    size_t len = peer_frame_seal(&head, buf_span(&body), to);
    buf_release(&body);
    return len;
}

size_t peer_session_seal_probe(const struct peer_session *session, uint64_t number,
                               struct span body, uint8_t *to)
{
    ASSERT(session->open);
    struct peer_head head = head_of(session, number);
    head.flags = PEER_PROBE;
    head.to_boot = session->boot;
    head.session = session->id_out;
    return peer_frame_seal(&head, body, to);
}

static struct peer_head head_of(const struct peer_session *session, uint64_t number)
{
    return (struct peer_head){
        .cluster_id = session->own->cluster_id,
        .from_node = session->own->node,
        .to_node = session->peer,
        .from_boot = session->own->boot,
        .number = number,
    };
}

/* --- In --- */

enum peer_refusal peer_session_sender(const struct peer_identity *own, uint32_t node_count,
                                      struct span frame, struct peer_head *ret_head)
{
    struct peer_head head;
    enum peer_refusal refusal = peer_frame_head(frame, &head);
    if (refusal != PEER_OK)
        return refusal;
    if (!uuid_equal(&head.cluster_id, &own->cluster_id))
        return PEER_REFUSED_CLUSTER;
    if (head.to_node != own->node)
        return PEER_REFUSED_TO_NODE;
    if (head.from_node >= node_count || head.from_node == own->node)
        return PEER_REFUSED_FROM_NODE;
    *ret_head = head;
    return PEER_OK;
}

enum peer_refusal peer_session_open(struct peer_session *session, const struct peer_head *head,
                                    struct span frame, struct buf *scratch, struct span *ret_body)
{
    ASSERT(head->from_node == session->peer);
    if (head->from_boot == session->boot && head->number <= session->number)
        return PEER_REFUSED_REPLAY;
    if ((head->flags & PEER_HELLO) != 0)
        return peer_frame_open(frame, head, scratch, ret_body);

    if (head->to_boot != session->own->boot)
        return PEER_REFUSED_TO_BOOT;
    if (head->from_boot < session->boot)
        return PEER_REFUSED_OLD_BOOT;
    if (!session->open || head->session != session->id_in || head->from_boot != session->boot)
        return PEER_REFUSED_SESSION;
    enum peer_refusal refusal = peer_frame_open(frame, head, scratch, ret_body);
    if (refusal == PEER_OK)
        refusal = check_number(session, head);
    if (refusal == PEER_OK)
        session->number = head->number;
    return refusal;
}

static enum peer_refusal check_number(const struct peer_session *session,
                                      const struct peer_head *head)
{
    return head->number == session->number + 1 ? PEER_OK : PEER_REFUSED_GAP;
}

enum peer_refusal peer_session_on_hello(struct peer_session *session, const struct peer_head *head,
                                        struct span body, struct uuid nonce,
                                        struct peer_hello_result *ret_result,
                                        struct msg_peer_hello *ret_hello)
{
    struct msg msg;
    struct span rest = body;
    if (msg_unpack(&rest, &msg) != ERR_OK || msg.tag != TAG_peer_hello || rest.len > 0)
        return PEER_REFUSED_BODY;
    const struct msg_peer_hello *hello = &msg.u.peer_hello;
    bool ours = uuid_equal(&hello->echo, &session->nonce);
    if (head->from_boot < session->boot && (session->open || !ours))
        return PEER_REFUSED_OLD_BOOT;

    struct peer_hello_result result = {0};
    struct peer_settings theirs = peer_settings_of(hello);
    if (theirs.is_too_old) {
        session->heard_nonce = (struct uuid){{0}};
        *ret_hello = *hello;
        return PEER_REFUSED_SETTINGS;
    }
    bool same_boot = session->open && head->from_boot == session->boot;
    if (same_boot && uuid_equal(&hello->nonce, &session->peer_nonce)) {
        enum peer_refusal refusal = check_number(session, head);
        if (refusal != PEER_OK)
            return refusal;
        session->number = head->number;
        result.answer = hello->want || !ours;
    } else if (ours && !peer_settings_agree(&session->own->settings, &theirs)) {
        session->heard_nonce = hello->nonce; /* so that our next hello tells it the same */
        *ret_hello = *hello;
        return PEER_REFUSED_SETTINGS;
    } else if (ours && hello->continues != 0) {
        result.ended = session->open;
        peer_session_end(session, nonce);
        result.answer = true;
    } else if (ours) {
        result.ended = session->open;
        session->number = head->number;
        open_session(session, head->from_boot, hello->nonce);
        result.opened = result.answer = true;
    } else {
        /* From another boot it may be a recording: it must echo our nonce first. */
        result.ended = same_boot;
        if (same_boot) {
            session->number = head->number;
            peer_session_end(session, nonce);
        }
        result.answer = true;
    }
    session->heard_nonce = hello->nonce;
    *ret_result = result;
    *ret_hello = *hello;
    return PEER_OK;
}

/* --- Ids --- */

/* Everything that tells this session and this direction from all others. */
static void context_of(const struct peer_session *session, bool out, struct buf *to)
{
    const struct peer_identity *own = session->own;
    buf_append(to, own->cluster_id.bytes, sizeof own->cluster_id.bytes);
    uint8_t numbers[2][12];
    store_u32(numbers[0], own->node);
    store_u64(numbers[0] + 4, own->boot);
    store_u32(numbers[1], session->peer);
    store_u64(numbers[1] + 4, session->boot);
    buf_append(to, numbers[out ? 0 : 1], sizeof numbers[0]);
    buf_append(to, numbers[out ? 1 : 0], sizeof numbers[0]);
    const struct uuid *from = out ? &session->nonce : &session->peer_nonce;
    const struct uuid *towards = out ? &session->peer_nonce : &session->nonce;
    buf_append(to, from->bytes, sizeof from->bytes);
    buf_append(to, towards->bytes, sizeof towards->bytes);
}

static void open_session(struct peer_session *session, uint64_t boot, struct uuid peer_nonce)
{
    session->open = true;
    session->has_sent = false;
    session->boot = boot;
    session->peer_nonce = peer_nonce;
    for (int out = 0; out < 2; out++) {
        struct buf context = {0};
        context_of(session, out == 1, &context);
        *(out == 1 ? &session->id_out : &session->id_in) =
            peer_key_number("sierradb peer session id", buf_span(&context));
        buf_release(&context);
    }
}
