// Linked into the ThreadSanitizer build by ops/races, for the code that the sanitizer cannot follow.
#include <stddef.h>
#include <stdint.h>

void __tsan_acquire(void *address);
void __tsan_release(void *address);

#define SWIFT __attribute__((swiftcall))
#define SELF __attribute__((swift_context))

// The kernel hands over a contended Swift Mutex, in code that is not instrumented. Without these, every such lock is a race.
SWIFT void __real_$s15Synchronization12_MutexHandleV9_lockSlowyys6UInt32VF(uint32_t thread, SELF void *mutex);
SWIFT void __wrap_$s15Synchronization12_MutexHandleV9_lockSlowyys6UInt32VF(uint32_t thread, SELF void *mutex) {
    __real_$s15Synchronization12_MutexHandleV9_lockSlowyys6UInt32VF(thread, mutex);
    __tsan_acquire(mutex);
}

SWIFT void __real_$s15Synchronization12_MutexHandleV11_unlockSlowyyF(SELF void *mutex);
SWIFT void __wrap_$s15Synchronization12_MutexHandleV11_unlockSlowyyF(SELF void *mutex) {
    __tsan_release(mutex);
    __real_$s15Synchronization12_MutexHandleV11_unlockSlowyyF(mutex);
}

// jemalloc starts its background threads behind the sanitizer's back, and they crash in its allocator.
int __wrap_mallctl(const char *name, void *old, size_t *old_size, void *new, size_t new_size) { return 0; }

// A continuation that is resumed before its task suspends is synchronised inside the runtime, which is not instrumented either.
const char *__tsan_default_suppressions(void) { return "race_top:sScc6resume\n"; }
