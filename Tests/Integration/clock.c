// clock.c: starts a program's wall clock at CLOCK_START, in seconds since 1970. Built and preloaded by Tests/Integration/upgrade.
//
// libfaketime 0.9.10 hangs at start-up in Baton, which links jemalloc. This library allocates nothing.

#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static time_t shift;

__attribute__((constructor)) static void read_start(void) {
    const char *start = getenv("CLOCK_START");
    if (start) shift = atoll(start) - time(NULL);
}

int clock_gettime(clockid_t clock, struct timespec *now) {
    int result = syscall(SYS_clock_gettime, clock, now);
    if (result == 0 && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE)) now->tv_sec += shift;
    return result;
}
