// clock.c: shifts a program's clocks. `preloading` in support.py builds and preloads it.
//
// CLOCK_START sets the wall clock at the start, in seconds since 1970. CLOCK_SHIFTS names a file with two 64-bit numbers of seconds,
// which a test can change at any time: the first is added to the wall clock, and the second to it and to CLOCK_BOOTTIME.
// libfaketime 0.9.10 hangs at start-up in Baton, which links jemalloc. This library allocates nothing.

#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static time_t shift;
static const int64_t no_shifts[2];
static const volatile int64_t *shifts = no_shifts;

__attribute__((constructor)) static void read_settings(void) {
    const char *start = getenv("CLOCK_START"), *path = getenv("CLOCK_SHIFTS");
    if (start) shift = atoll(start) - time(NULL);
    if (path) shifts = mmap(NULL, sizeof no_shifts, PROT_READ, MAP_SHARED, open(path, O_RDONLY | O_CLOEXEC), 0);
    if (shifts == MAP_FAILED) abort();
}

int clock_gettime(clockid_t clock, struct timespec *now) {
    int result = syscall(SYS_clock_gettime, clock, now);
    if (result != 0) return result;
    if (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE) now->tv_sec += shift + shifts[0] + shifts[1];
    if (clock == CLOCK_BOOTTIME) now->tv_sec += shifts[1];
    return 0;
}
