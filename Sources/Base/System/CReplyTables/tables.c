#include "CReplyTables.h"

// Separate from CEmbeddedFiles, so that editing a text there does not rebuild Routing and all that imports it.
#pragma clang diagnostic ignored "-Wc23-extensions"

static const unsigned char reply_rules[] = {
#embed "../../../Queue/Routing/Replies/reply-rules.tsv" suffix(, 0)
};
const char *baton_reply_rules(void) { return (const char *)reply_rules; }

static const unsigned char reply_words[] = {
#embed "../../../Queue/Routing/Replies/reply-words.tsv" suffix(, 0)
};
const char *baton_reply_words(void) { return (const char *)reply_words; }

static const unsigned char providers[] = {
#embed "../../../Queue/Routing/Replies/providers.tsv" suffix(, 0)
};
const char *baton_providers(void) { return (const char *)providers; }
