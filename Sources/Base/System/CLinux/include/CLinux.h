#pragma once
// Linux interfaces that Swift's Glibc module omits. Defining _GNU_SOURCE would make this module's `fd_set` differ from
// Glibc's, so the functions that need it are declared by hand.
#include <fcntl.h>
#include <net/if.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <signal.h>
#include <stdint.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/file.h>
#include <sys/random.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/timerfd.h>
#include <sys/types.h>
#include <sys/uio.h>
#include <sys/un.h>
#include <sysexits.h>
#include <unistd.h>

int accept4(int socket, struct sockaddr *address, socklen_t *length, int flags);
int pthread_setname_np(pthread_t thread, const char *name);
int pthread_timedjoin_np(pthread_t thread, void **result, const struct timespec *end);
int fallocate(int descriptor, int mode, off_t offset, off_t length);
ssize_t pwritev2(int descriptor, const struct iovec *pieces, int count, off_t offset, int flags);
int sync_file_range(int descriptor, off_t offset, off_t length, unsigned int flags);
#ifndef SYNC_FILE_RANGE_WRITE
#define SYNC_FILE_RANGE_WRITE 2
#endif
#ifndef RWF_DSYNC
#define RWF_DSYNC 0x00000002
#endif

/// Lowers the calling thread's scheduling priority, at most to 19; returns 0 on success. On Linux, `setpriority`
/// applies to a single thread (setpriority(2), 'C library/kernel differences').
int baton_yield_to_others(int niceness);

/// How many data segments a TCP socket has sent, and how many of them were retransmissions; 0 on success.
int baton_tcp_segments(int socket, uint32_t *sent, uint32_t *retransmitted);

/// Wraps `fcntl`, which is variadic and so cannot be called from Swift.
static inline int baton_fcntl(int descriptor, int command, int argument) {
    return fcntl(descriptor, command, argument);
}
/// Wraps `open`, which is variadic and so cannot be called from Swift.
static inline int baton_open(const char *path, int flags, mode_t mode) {
    return open(path, flags, mode);
}

/// The event loop of the calling thread, or null. It is checked whenever a task is scheduled, and is declared in C
/// because Swift has no thread-local variables.
extern _Thread_local const void *baton_loop_of_this_thread;
static inline const void *baton_current_loop(void) { return baton_loop_of_this_thread; }
static inline void baton_set_current_loop(const void *loop) { baton_loop_of_this_thread = loop; }
