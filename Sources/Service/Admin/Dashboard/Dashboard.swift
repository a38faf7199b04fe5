internal import CEmbeddedFiles
internal import HTTP

/// Serves the files in `Web`, which `CEmbeddedFiles/dashboard.c` compiles into the program.
enum Dashboard {
    private static let contentTypes = [".html": "text/html", ".css": "text/css", ".js": "text/javascript"]

    /// Returns nil if the path is not one of the dashboard's files.
    static func answer(_ path: String) -> HTTPResponse? {
        let path = path == "/" ? "/index.html" : path
        guard let text = baton_dashboard_file(path),
            let type = contentTypes.first(where: { path.hasSuffix($0.key) })?.value
        else { return nil }
        return HTTPResponse(contentType: "\(type); charset=utf-8", body: Array(String(cString: text).utf8))
    }
}
