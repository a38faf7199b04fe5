#pragma once
#include <stdint.h>

/// What a thread is working on. The strings belong to the caller; `kind` is null if there is no item.
typedef struct {
    const char *kind, *stage, *client;
    uint64_t high, low;
} baton_activity;

/// Declared in C because Swift has no thread-local variables.
extern _Thread_local baton_activity baton_thread_activity;
static inline baton_activity baton_current_activity(void) { return baton_thread_activity; }
static inline void baton_set_activity(baton_activity activity) { baton_thread_activity = activity; }

/// From now on a fatal signal appends one line to `file` (-1 for none) and to standard error before it ends the process.
/// `task_activity` is asked if the crashing thread has no activity of its own; it must be async-signal-safe.
void baton_record_crashes(int file, const char *version, baton_activity (*task_activity)(void));

/// Gives the calling thread a stack for the signal handler, so that a stack overflow is recorded too. It may be repeated.
void baton_prepare_thread_for_crash(void);

/// Allocates disk space beyond the end of a file without changing its size; 0 on success.
int baton_reserve_space(int file, int64_t length);
