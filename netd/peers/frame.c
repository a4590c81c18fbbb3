/* Frames between nodes: heads, lz4's blocks, and bounds. */
#include "netd/peers/frame.h"

#include <lz4.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>

#include "common/assert.h"

#define MAGIC 0x50424453u /* "SDBP" */

static void write_head(const struct peer_head *head, uint8_t *to);

static const char *const refusal_names[PEER_REFUSAL_COUNT] = {
    [PEER_OK] = "ok",
    [PEER_REFUSED_LENGTH] = "length",
    [PEER_REFUSED_MAGIC] = "magic",
    [PEER_REFUSED_VERSION] = "version",
    [PEER_REFUSED_CLUSTER] = "cluster",
    [PEER_REFUSED_FROM_NODE] = "from_node",
    [PEER_REFUSED_TO_NODE] = "to_node",
    [PEER_REFUSED_TO_BOOT] = "to_boot",
    [PEER_REFUSED_OLD_BOOT] = "old_boot",
    [PEER_REFUSED_REPLAY] = "replay",
    [PEER_REFUSED_SESSION] = "session",
    [PEER_REFUSED_GAP] = "gap",
    [PEER_REFUSED_MAC] = "mac",
    [PEER_REFUSED_SIZE] = "size",
    [PEER_REFUSED_LZ4] = "lz4",
    [PEER_REFUSED_BODY] = "body",
    [PEER_REFUSED_SETTINGS] = "settings",
    [PEER_REFUSED_TLS] = "tls",
};

const char *peer_refusal_name(enum peer_refusal refusal)
{
    ASSERT(refusal < PEER_REFUSAL_COUNT);
    return refusal_names[refusal];
}

/* The first bytes of HMAC-SHA256(label NUL context), with an empty key. */
uint64_t peer_key_number(const char *label, struct span context)
{
    uint8_t text[256], digest[EVP_MAX_MD_SIZE];
    size_t label_len = strlen(label) + 1;
    ASSERT(label_len + context.len <= sizeof text);
    memcpy(text, label, label_len);
    memcpy(text + label_len, context.ptr, context.len);
    ASSERT(HMAC(EVP_sha256(), "", 0, text, label_len + context.len, digest, NULL) != NULL);
    uint64_t number = load_u64(digest);
    return number != 0 ? number : 1;
}

/* --- Out --- */

size_t peer_frame_seal(const struct peer_head *head, struct span body, uint8_t *to)
{
    ASSERT(body.len > 0 && body.len <= PEER_BODY_BYTES_MAX);
    struct peer_head own = *head;
    own.version = PEER_FRAME_VERSION;
    own.raw_bytes = (uint32_t)body.len;
    own.flags = (uint16_t)((head->flags & ~PEER_LZ4) | PEER_TLS);
    uint8_t *at = to + PEER_HEAD_BYTES;
    int packed = 0;
    if ((head->flags & PEER_LZ4) != 0)
        packed = LZ4_compress_default((const char *)body.ptr, (char *)at, (int)body.len,
                                      (int)(body.len - body.len / 8));
    if (packed > 0) {
        own.flags |= PEER_LZ4;
        at += packed;
    } else {
        memcpy(at, body.ptr, body.len);
        at += body.len;
    }
    write_head(&own, to);
    return (size_t)(at - to);
}

static void write_head(const struct peer_head *head, uint8_t *to)
{
    store_u32(to, MAGIC);
    store_u16(to + 4, head->version);
    store_u16(to + 6, head->flags);
    memcpy(to + 8, head->cluster_id.bytes, sizeof head->cluster_id.bytes);
    store_u32(to + 24, head->from_node);
    store_u32(to + 28, head->to_node);
    store_u64(to + 32, head->from_boot);
    store_u64(to + 40, head->to_boot);
    store_u64(to + 48, head->session);
    store_u64(to + 56, head->number);
    store_u32(to + 64, head->raw_bytes);
    store_u32(to + 68, 0);
}

/* --- In --- */

struct peer_head peer_frame_peek(const uint8_t at[static PEER_HEAD_BYTES])
{
    struct peer_head head = {
        .version = load_u16(at + 4),
        .flags = load_u16(at + 6),
        .from_node = load_u32(at + 24),
        .to_node = load_u32(at + 28),
        .from_boot = load_u64(at + 32),
        .to_boot = load_u64(at + 40),
        .session = load_u64(at + 48),
        .number = load_u64(at + 56),
        .raw_bytes = load_u32(at + 64),
    };
    memcpy(head.cluster_id.bytes, at + 8, sizeof head.cluster_id.bytes);
    return head;
}

enum peer_refusal peer_frame_head(struct span frame, struct peer_head *ret_head)
{
    if (frame.len <= PEER_HEAD_BYTES || frame.len > PEER_FRAME_BYTES_MAX)
        return PEER_REFUSED_LENGTH;
    const uint8_t *at = frame.ptr;
    if (load_u32(at) != MAGIC)
        return PEER_REFUSED_MAGIC;
    const struct peer_head head = peer_frame_peek(at);
    if (head.version != PEER_FRAME_VERSION)
        return PEER_REFUSED_VERSION;
    size_t body_len = frame.len - PEER_HEAD_BYTES;
    bool hello = (head.flags & PEER_HELLO) != 0, lz4 = (head.flags & PEER_LZ4) != 0;
    bool fits = (head.flags & ~(PEER_HELLO | PEER_LZ4 | PEER_PROBE)) == PEER_TLS &&
                ((head.flags & PEER_PROBE) == 0 || head.flags == (PEER_PROBE | PEER_TLS)) &&
                load_u32(at + 68) == 0 && head.raw_bytes <= PEER_BODY_BYTES_MAX &&
                (lz4 ? head.raw_bytes > body_len : head.raw_bytes == body_len) &&
                hello == (head.session == 0) &&
                (!hello || (head.to_boot == 0 && frame.len <= PEER_HELLO_BYTES_MAX));
    if (!fits)
        return PEER_REFUSED_SIZE;
    *ret_head = head;
    return PEER_OK;
}

enum peer_refusal peer_frame_open(struct span frame, const struct peer_head *head,
                                  struct buf *scratch, struct span *ret_body)
{
    struct span body = span_of(frame.ptr + PEER_HEAD_BYTES, frame.len - PEER_HEAD_BYTES);
    if ((head->flags & PEER_LZ4) != 0) {
        ASSERT(head->raw_bytes <= PEER_BODY_BYTES_MAX);
        scratch->len = 0;
        uint8_t *raw = buf_reserve(scratch, head->raw_bytes);
        int len = LZ4_decompress_safe((const char *)body.ptr, (char *)raw, (int)body.len,
                                      (int)head->raw_bytes);
        if (len < 0 || (uint32_t)len != head->raw_bytes)
            return PEER_REFUSED_LZ4;
        body = span_of(raw, head->raw_bytes);
    }
    *ret_body = body;
    return PEER_OK;
}
