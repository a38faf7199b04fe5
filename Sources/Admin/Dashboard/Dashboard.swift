internal import HTTP

/// The page for people, at `/`: one page with a script and a style sheet of its own, which ask the admin API as any client does.
enum Dashboard {
    /// Nil for any other path.
    static func answer(_ path: String) -> HTTPResponse? {
        switch path {
        case "/": HTTPResponse(contentType: "text/html; charset=utf-8", body: Array(page.utf8))
        case "/dashboard.js": HTTPResponse(contentType: "text/javascript; charset=utf-8", body: Array(script.utf8))
        case "/dashboard.css": HTTPResponse(contentType: "text/css; charset=utf-8", body: Array(style.utf8))
        default: nil
        }
    }

    private static let page = #"""
        <!doctype html>
        <html lang="en">
        <head>
        <meta charset="utf-8">
        <meta name="viewport" content="width=device-width, initial-scale=1">
        <meta name="color-scheme" content="light dark">
        <title>Baton</title>
        <link rel="icon" href="data:,">
        <link rel="stylesheet" href="dashboard.css">
        <script src="dashboard.js" defer></script>
        </head>
        <body>
        <a class="skip" href="#main">To the content</a>
        <header>
        <strong>Baton</strong>
        <nav aria-label="Views" id="views" hidden>
        <a href="#overview">Overview</a><a href="#mail">Mail</a><a href="#queue">Queue</a><a href="#report">Report</a>
        <a href="#changes">Changes</a>
        </nav>
        <span id="verdict" role="status">asking …</span>
        <span id="asked"></span>
        </header>
        <main id="main" tabindex="-1"></main>
        <dialog id="question" aria-labelledby="question-text">
        <form method="dialog">
        <p id="question-text"></p>
        <label id="question-reason">Reason <input name="reason" autocomplete="off"></label>
        <p class="buttons"><button type="button" id="leave">Leave it</button> <button value="yes" class="strong">Do it</button></p>
        </form>
        </dialog>
        <noscript>This page needs JavaScript. On a node, baton status says the same.</noscript>
        </body>
        </html>

        """#
}
