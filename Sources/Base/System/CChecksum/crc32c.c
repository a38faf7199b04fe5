#include "CChecksum.h"
#include <string.h>

// Reflected polynomial of CRC-32C.
#define POLYNOMIAL 0x82f63b78u

static uint32_t table[256];

static uint32_t portable(uint32_t crc, const uint8_t *bytes, size_t count) {
    while (count--) crc = (crc >> 8) ^ table[(crc ^ *bytes++) & 0xff];
    return crc;
}

// The processor overlaps three CRC instructions if they are independent, so long input is summed in three lanes of this size.
#define LANE 512
// For each byte of a state: its contribution to the state after LANE zero bytes. A CRC is linear, so these combine the lanes.
static uint32_t lane_table[4][256];

__attribute__((constructor)) static void fill_tables(void) {
    for (uint32_t n = 0; n < 256; n++) {
        uint32_t crc = n;
        for (int bit = 0; bit < 8; bit++) crc = (crc >> 1) ^ (crc & 1 ? POLYNOMIAL : 0);
        table[n] = crc;
    }
    static const uint8_t zeros[LANE];
    for (int byte = 0; byte < 4; byte++) {
        for (int bit = 1; bit < 256; bit <<= 1) {
            uint32_t shifted = portable((uint32_t)bit << 8 * byte, zeros, LANE);
            for (int n = 0; n < bit; n++) lane_table[byte][bit | n] = shifted ^ lane_table[byte][n];
        }
    }
}

#if defined(__x86_64__)
static uint32_t after_lane(uint32_t crc) {
    return lane_table[0][crc & 0xff] ^ lane_table[1][crc >> 8 & 0xff] ^ lane_table[2][crc >> 16 & 0xff] ^ lane_table[3][crc >> 24];
}

static uint64_t load(const uint8_t *bytes) {
    uint64_t word;
    memcpy(&word, bytes, 8);
    return word;
}

__attribute__((target("sse4.2"))) static uint32_t hardware(uint32_t crc, const uint8_t *bytes, size_t count) {
    uint64_t state = crc;
    for (; count >= 3 * LANE; count -= 3 * LANE, bytes += 3 * LANE) {
        uint64_t second = 0, third = 0;
#pragma clang loop unroll(full)
        for (int offset = 0; offset < LANE; offset += 8) {
            state = __builtin_ia32_crc32di(state, load(bytes + offset));
            second = __builtin_ia32_crc32di(second, load(bytes + LANE + offset));
            third = __builtin_ia32_crc32di(third, load(bytes + 2 * LANE + offset));
        }
        state = after_lane(after_lane((uint32_t)state) ^ (uint32_t)second) ^ (uint32_t)third;
    }
#pragma clang loop unroll_count(8)
    for (; count >= 8; count -= 8, bytes += 8) state = __builtin_ia32_crc32di(state, load(bytes));
    crc = (uint32_t)state;
    while (count--) crc = __builtin_ia32_crc32qi(crc, *bytes++);
    return crc;
}
#endif

uint32_t baton_crc32c(uint32_t crc, const void *bytes, size_t count) {
#if defined(__x86_64__)
    if (__builtin_cpu_supports("sse4.2")) return ~hardware(~crc, bytes, count);
#endif
    return ~portable(~crc, bytes, count);
}
