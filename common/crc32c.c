/* CRC32C by ISA-L. Its crc32_iscsi doesn't complement the register before and after: we do. */
#include "common/crc32c.h"

#include <isa-l/crc.h>

#define PIECE_BYTES (1u << 30)

/* crc32_iscsi takes an int length and a non-const pointer it doesn't write through. */
static uint32_t of_piece(uint32_t crc, const void *bytes, size_t len)
{
    return ~crc32_iscsi((unsigned char *)(uintptr_t)bytes, (int)len, ~crc);
}

/* Apart, so that the usual case saves no registers for it. */
__attribute__((noinline)) static uint32_t of_pieces(uint32_t crc, const uint8_t *at, size_t len)
{
    for (; len > PIECE_BYTES; at += PIECE_BYTES, len -= PIECE_BYTES)
        crc = of_piece(crc, at, PIECE_BYTES);
    return len > 0 ? of_piece(crc, at, len) : crc;
}

uint32_t crc32c(uint32_t crc, const void *bytes, size_t len)
{
    return len > 0 && len <= PIECE_BYTES ? of_piece(crc, bytes, len) : of_pieces(crc, bytes, len);
}
