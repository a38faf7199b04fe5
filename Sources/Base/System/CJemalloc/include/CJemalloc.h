#pragma once
// Linked into the program, jemalloc takes the place of the C library's malloc.
#include <jemalloc/jemalloc.h>

/// Starts the threads that return unused pages to the system; 0 on success. Without them only allocations do that, and an idle
/// process keeps its pages (jemalloc(3), 'background_thread').
static inline int baton_purge_in_background(void) {
    bool enabled = true;
    return mallctl("background_thread", NULL, NULL, &enabled, sizeof enabled);
}
