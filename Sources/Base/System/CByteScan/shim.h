#pragma once
// These loops are in C because Swift 6.3 does not reliably vectorize its SIMD types, and the fallback is 20 times
// slower.
#include <stddef.h>
#include <stdint.h>

typedef uint8_t baton_block __attribute__((ext_vector_type(32)));
/// One bit for each byte of a block (Clang Language Extensions, 'Boolean Vectors').
typedef _Bool baton_block_mask __attribute__((ext_vector_type(32)));

/// The position of the first byte from `position` on that is not within `lowest...highest`; `count` when there is none.
static inline size_t baton_first_outside(const void *bytes, size_t position, size_t count, uint8_t lowest, uint8_t highest) {
    const uint8_t *text = bytes;
    const uint8_t span = highest - lowest;
#if __BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__
    for (; position + sizeof(baton_block) <= count; position += sizeof(baton_block)) {
        baton_block block;
        __builtin_memcpy(&block, text + position, sizeof block);
        uint32_t outside = __builtin_bit_cast(uint32_t, __builtin_convertvector(block - lowest > span, baton_block_mask));
        if (outside) return position + (size_t)__builtin_ctz(outside);
    }
#endif
    while (position < count && (uint8_t)(text[position] - lowest) <= span) position++;
    return position;
}

/// The position of the first byte that DKIM's relaxed canonicalization or dot-stuffing may affect: a tab, a space
/// before white space or a control character, or a line feed before a dot. The last byte is not examined, because its
/// successor is unknown.
static inline size_t baton_first_not_relaxed(const void *bytes, size_t position, size_t count) {
// A macro, because it applies to both blocks and single bytes.
#define BATON_CHANGES(byte, next) (((byte) == 0x09) | (((byte) == 0x20) & ((next) <= 0x20)) | (((byte) == 0x0a) & ((next) == 0x2e)))
    const uint8_t *text = bytes;
#if __BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__
    for (; position + sizeof(baton_block) < count; position += sizeof(baton_block)) {
        baton_block block, next;
        __builtin_memcpy(&block, text + position, sizeof block);
        __builtin_memcpy(&next, text + position + 1, sizeof next);
        uint32_t found = __builtin_bit_cast(uint32_t, __builtin_convertvector(BATON_CHANGES(block, next), baton_block_mask));
        if (found) return position + (size_t)__builtin_ctz(found);
    }
#endif
    while (position + 1 < count && !BATON_CHANGES(text[position], text[position + 1])) position++;
    return position;
#undef BATON_CHANGES
}
