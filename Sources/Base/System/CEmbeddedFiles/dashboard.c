#include <string.h>

#include "CEmbeddedFiles.h"

#pragma clang diagnostic ignored "-Wc23-extensions"

// Every file of Admin/Dashboard/Web. A macro cannot produce #embed, so a new file needs its own entry here;
// Tests/Integration/dashboard.py fails if one is missing.
static const struct {
    const char *path;
    const unsigned char *text;
} files[] = {
    {"/actions.js", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/actions.js" suffix(, 0)
    }},
    {"/api.js", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/api.js" suffix(, 0)
    }},
    {"/axes.js", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/axes.js" suffix(, 0)
    }},
    {"/chart.js", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/chart.js" suffix(, 0)
    }},
    {"/csv.js", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/csv.js" suffix(, 0)
    }},
    {"/dashboard.css", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/dashboard.css" suffix(, 0)
    }},
    {"/dashboard.js", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/dashboard.js" suffix(, 0)
    }},
    {"/elements.js", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/elements.js" suffix(, 0)
    }},
    {"/filters.js", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/filters.js" suffix(, 0)
    }},
    {"/flow.js", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/flow.js" suffix(, 0)
    }},
    {"/format.js", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/format.js" suffix(, 0)
    }},
    {"/forms.js", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/forms.js" suffix(, 0)
    }},
    {"/groups.js", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/groups.js" suffix(, 0)
    }},
    {"/history.js", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/history.js" suffix(, 0)
    }},
    {"/icon.svg", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/icon.svg" suffix(, 0)
    }},
    {"/index.html", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/index.html" suffix(, 0)
    }},
    {"/live.js", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/live.js" suffix(, 0)
    }},
    {"/patch.js", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/patch.js" suffix(, 0)
    }},
    {"/preview.html", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/preview.html" suffix(, 0)
    }},
    {"/problems.js", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/problems.js" suffix(, 0)
    }},
    {"/queue-actions.js", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/queue-actions.js" suffix(, 0)
    }},
    {"/rules.js", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/rules.js" suffix(, 0)
    }},
    {"/states.js", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/states.js" suffix(, 0)
    }},
    {"/status.js", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/status.js" suffix(, 0)
    }},
    {"/stops.js", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/stops.js" suffix(, 0)
    }},
    {"/table.js", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/table.js" suffix(, 0)
    }},
    {"/content/encodings.js", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/content/encodings.js" suffix(, 0)
    }},
    {"/content/mime.js", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/content/mime.js" suffix(, 0)
    }},
    {"/content/preview.js", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/content/preview.js" suffix(, 0)
    }},
    {"/content/viewer.js", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/content/viewer.js" suffix(, 0)
    }},
    {"/pages/alerts.js", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/pages/alerts.js" suffix(, 0)
    }},
    {"/pages/audit.js", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/pages/audit.js" suffix(, 0)
    }},
    {"/pages/broadcasts.js", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/pages/broadcasts.js" suffix(, 0)
    }},
    {"/pages/cluster.js", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/pages/cluster.js" suffix(, 0)
    }},
    {"/pages/connect.js", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/pages/connect.js" suffix(, 0)
    }},
    {"/pages/domains.js", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/pages/domains.js" suffix(, 0)
    }},
    {"/pages/list.js", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/pages/list.js" suffix(, 0)
    }},
    {"/pages/mail.js", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/pages/mail.js" suffix(, 0)
    }},
    {"/pages/message.js", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/pages/message.js" suffix(, 0)
    }},
    {"/pages/overview.js", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/pages/overview.js" suffix(, 0)
    }},
    {"/pages/queue.js", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/pages/queue.js" suffix(, 0)
    }},
    {"/pages/report.js", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/pages/report.js" suffix(, 0)
    }},
    {"/pages/router.js", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/pages/router.js" suffix(, 0)
    }},
    {"/pages/sender.js", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/pages/sender.js" suffix(, 0)
    }},
    {"/pages/suppressions.js", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/pages/suppressions.js" suffix(, 0)
    }},
    {"/pages/template.js", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/pages/template.js" suffix(, 0)
    }},
    {"/pages/unsubscribes.js", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/pages/unsubscribes.js" suffix(, 0)
    }},
    {"/pages/users.js", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/pages/users.js" suffix(, 0)
    }},
    {"/pages/webhooks.js", (const unsigned char[]){
#embed "../../../Service/Management/Admin/Dashboard/Web/pages/webhooks.js" suffix(, 0)
    }},
};

const char *baton_dashboard_file(const char *path) {
    for (size_t index = 0; index < sizeof files / sizeof files[0]; index++) {
        if (strcmp(files[index].path, path) == 0) return (const char *)files[index].text;
    }
    return NULL;
}
