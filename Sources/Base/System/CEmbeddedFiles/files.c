#include "CEmbeddedFiles.h"

// SwiftPM embeds a file as an array literal, which takes the compiler a minute for files of this size.
#pragma clang diagnostic ignored "-Wc23-extensions"

static const unsigned char runbook[] = {
#embed "../../../../ops/runbook.md" suffix(, 0)
};
const char *baton_runbook(void) { return (const char *)runbook; }

static const unsigned char help[] = {
#embed "../../../Program/help.md" suffix(, 0)
};
const char *baton_help(void) { return (const char *)help; }

static const unsigned char openapi_json[] = {
#embed "../../../Formats/MailAPI/openapi.json" suffix(, 0)
};
const char *baton_openapi_json(void) { return (const char *)openapi_json; }
