#pragma once

// The tables in Routing/Replies. Each function returns a NUL-terminated string.

const char *_Nonnull baton_reply_rules(void);
const char *_Nonnull baton_reply_words(void);
const char *_Nonnull baton_providers(void);
