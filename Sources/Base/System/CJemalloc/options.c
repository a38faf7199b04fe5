#include "CJemalloc.h"

// Blocks of 2 MiB or more share one arena, which returns freed pages at once (jemalloc(3), 'opt.oversize_threshold'). With the
// default of 8 MiB, each thread that reads a 4 MB envelope keeps its copies for ten seconds, which triples the peak.
const char *malloc_conf = "oversize_threshold:2097152";
