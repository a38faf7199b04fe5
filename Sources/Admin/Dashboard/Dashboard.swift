internal import CEmbeddedFiles
internal import HTTP

/// Serves the dashboard's static files. The page uses the admin API like any other client.
enum Dashboard {
    /// Returns nil if the path is not one of the dashboard's files.
    static func answer(_ path: String) -> HTTPResponse? {
        switch path {
        case "/": file(baton_dashboard_html(), type: "text/html")
        case "/dashboard.js": file(baton_dashboard_js(), type: "text/javascript")
        case "/dashboard.css": file(baton_dashboard_css(), type: "text/css")
        default: nil
        }
    }

    private static func file(_ text: UnsafePointer<CChar>, type: String) -> HTTPResponse {
        HTTPResponse(contentType: "\(type); charset=utf-8", body: Array(String(cString: text).utf8))
    }
}
