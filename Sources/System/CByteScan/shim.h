#pragma once
// In C because Swift 6.3 compiles its SIMD types to vector instructions only at times, and else to a loop of 20 times the cost.
#include <stddef.h>
#include <stdint.h>

/// The position of the first byte from `position` on that is not within `lowest...highest`; `count` when there is none.
static inline size_t baton_first_outside(const void *bytes, size_t position, size_t count, uint8_t lowest, uint8_t highest) {
    typedef uint8_t Block __attribute__((ext_vector_type(32)));
    typedef _Bool Mask __attribute__((ext_vector_type(32)));
    const uint8_t *text = bytes;
    const uint8_t span = highest - lowest;
#if __BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__
    for (; position + sizeof(Block) <= count; position += sizeof(Block)) {
        Block block;
        __builtin_memcpy(&block, text + position, sizeof block);
        // One bit for each byte (Clang Language Extensions, 'Boolean Vectors').
        uint32_t outside = __builtin_bit_cast(uint32_t, __builtin_convertvector(block - lowest > span, Mask));
        if (outside) return position + (size_t)__builtin_ctz(outside);
    }
#endif
    while (position < count && (uint8_t)(text[position] - lowest) <= span) position++;
    return position;
}
