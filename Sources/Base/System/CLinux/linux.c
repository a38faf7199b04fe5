#include "CLinux.h"
#include <sys/resource.h>

_Thread_local const void *baton_loop_of_this_thread = 0;

int baton_yield_to_others(int niceness) { return setpriority(PRIO_PROCESS, 0, niceness); }
