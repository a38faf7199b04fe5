#pragma once
#include <sqlite3.h>

// These wrappers pass SQLITE_TRANSIENT (copy the bytes), a cast that Swift does not import. A null pointer would bind
// NULL.
static inline int baton_bind_text(sqlite3_stmt *statement, int index, const void *text, int count) {
    return sqlite3_bind_text(statement, index, text ? text : "", count, SQLITE_TRANSIENT);
}

static inline int baton_bind_blob(sqlite3_stmt *statement, int index, const void *bytes, int count) {
    return sqlite3_bind_blob(statement, index, bytes, count, SQLITE_TRANSIENT);
}

// The following two functions wrap variadic ones, which Swift cannot call.

/// Disables memory statistics, which take a lock for each allocation. Call this before the first database is opened.
static inline int baton_sqlite_counts_no_memory(void) { return sqlite3_config(SQLITE_CONFIG_MEMSTATUS, 0); }

/// Gives the connection a lookaside pool of `count` slots of `size` bytes. Call this before its first statement.
static inline int baton_sqlite_keep_memory(sqlite3 *database, int size, int count) {
    return sqlite3_db_config(database, SQLITE_DBCONFIG_LOOKASIDE, (void *)0, size, count);
}
