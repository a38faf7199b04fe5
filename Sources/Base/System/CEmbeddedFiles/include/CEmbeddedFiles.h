#pragma once

// Text files that are compiled into the program. Each function returns a NUL-terminated string.

const char *_Nonnull baton_runbook(void);
const char *_Nonnull baton_help(void);
const char *_Nonnull baton_openapi_json(void);

/// The dashboard's file with this URL path, or NULL.
const char *_Nullable baton_dashboard_file(const char *_Nonnull path);
