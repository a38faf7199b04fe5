internal import CEmbeddedFiles
internal import HTTP

/// Serves the files in `Web`, which `CEmbeddedFiles/dashboard.c` compiles into the program.
enum Dashboard {
    private static let contentTypes = [
        ".html": "text/html", ".css": "text/css", ".js": "text/javascript", ".svg": "image/svg+xml",
    ]

    /// Mail is shown in the frame `preview.html`, which may use inline styles and images, but can neither run nor load anything.
    private static let contentSecurityPolicies = [
        "/index.html":
            "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; img-src 'self'; "
            + "frame-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
        "/preview.html":
            "sandbox allow-same-origin; default-src 'none'; style-src 'unsafe-inline'; img-src data:; "
            + "base-uri 'none'; form-action 'none'; frame-ancestors 'self'",
    ]

    /// Returns nil if the path is not one of the dashboard's files.
    static func fileResponse(_ path: String) -> HTTPResponse? {
        let path = path == "/" ? "/index.html" : path
        guard let text = baton_dashboard_file(path),
            let type = contentTypes.first(where: { path.hasSuffix($0.key) })?.value
        else { return nil }
        var response = HTTPResponse(contentType: "\(type); charset=utf-8", body: Array(String(cString: text).utf8))
        if let policy = contentSecurityPolicies[path] {
            response.headers.append((name: "Content-Security-Policy", value: policy))
        }
        return response
    }
}
