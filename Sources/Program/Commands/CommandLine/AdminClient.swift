internal import FoundationEssentials
internal import Glibc
internal import HTTP
internal import NodeServices

/// A blocking client of a node's admin API.
struct AdminClient: Sendable {
    enum Target: Sendable, Hashable {
        case unix(String)
        /// `url` has no path. `caFile` replaces the system's certificate authorities.
        case remote(url: String, token: String, caFile: String?)
    }

    static let options = [
        OptionSpec("config", "FILE", "the node's configuration file, used to find its admin socket"),
        OptionSpec("data", "DIR", "the node's data directory (default /var/lib/baton)"),
        OptionSpec("socket", "PATH", "the path of the node's admin socket"),
        OptionSpec("node", "URL", "a node's admin API, such as http://10.0.0.1:7480; needs --token-file"),
        OptionSpec("token-file", "FILE", "the file with the token for --node"),
        OptionSpec("ca-file", "FILE", "CA certificates for an https:// node (default: the system's)"),
        OptionSpec("json", nil, "print JSON with stable keys"),
    ]

    var timeout = Duration.seconds(30)
    /// The server limits a request's line, headers and parsed parameters to 32 KiB in total.
    private static let maximumPathLength = 30_000

    let target: Target
    var ensureTracker: EnsureMode?

    init(_ target: Target) { self.target = target }

    func call<Request: Encodable, Response: Decodable>(_ endpoint: Endpoint<Request, Response>, _ body: Request? = nil)
        throws -> Response
    {
        try decode(responseBody(from: endpoint, body))
    }

    /// Prints the response: unchanged with `--json`, otherwise through `text`. Returns the exit status 0.
    func show<Request: Encodable, Response: Decodable>(
        _ endpoint: Endpoint<Request, Response>, posting body: Request? = nil, _ arguments: Arguments,
        text: (Response) throws -> Void
    ) throws -> Int32 {
        let bytes = try responseBody(from: endpoint, body)
        if arguments.has("json") { arguments.printResult(json: bytes) } else { try text(try decode(bytes)) }
        return 0
    }

    /// Like `show`, but decodes the response even with `--json`, and returns it for the exit status.
    @discardableResult
    func callAndPrint<Request: Encodable, Response: Decodable>(
        _ endpoint: Endpoint<Request, Response>, posting body: Request? = nil, _ arguments: Arguments,
        text: (Response) -> Void
    ) throws -> Response {
        let bytes = try responseBody(from: endpoint, body)
        let response: Response = try decode(bytes)
        if arguments.has("json") { arguments.printResult(json: bytes) } else { text(response) }
        return response
    }

    /// Posts a command and prints its outcome. Returns the exit status.
    func postAndPrintOutcome<Request: Encodable>(
        _ endpoint: Endpoint<Request, DoneAnswer>, _ body: Request, _ arguments: Arguments
    )
        throws -> Int32
    {
        try callAndPrint(endpoint, posting: body, arguments) { Output.writeLine($0.text) }.done ? 0 : 1
    }

    /// Calls an endpoint with a body that is already encoded.
    func call<Request, Response: Decodable>(_ endpoint: Endpoint<Request, Response>, json: [UInt8]) throws -> Response {
        try decode(send(endpoint.description.method, endpoint.relativeURL, body: json))
    }

    /// The response's body, not decoded.
    func responseBody<Request: Encodable, Response>(from endpoint: Endpoint<Request, Response>, _ body: Request? = nil)
        throws
        -> [UInt8]
    {
        try send(endpoint.description.method, endpoint.relativeURL, body: body.map { try JSONText.bytes($0) } ?? [])
    }

    func decode<Answer: Decodable>(_ bytes: [UInt8]) throws -> Answer {
        do {
            return try JSONDecoder().decode(Answer.self, from: Data(bytes))
        } catch {
            throw CommandFailure(
                "\(targetDescription) sent a response that this version of baton cannot read; use the same release as the node"
            )
        }
    }

    /// Returns the body of a 2xx response. Any other response is thrown with the node's error text.
    private func send(_ method: String, _ relativeURL: String, body: [UInt8]) throws -> [UInt8] {
        let ensure = method == "POST" ? ensureTracker : nil
        let path = (ensure?.pathPrefix ?? Endpoints.prefix) + relativeURL
        // Reject an empty path segment: the server would skip it, and match a different route.
        guard
            !path.prefix(while: { $0 != "?" }).split(separator: "/", omittingEmptySubsequences: false).dropFirst()
                .contains("")
        else { throw UsageError("expected a name or id, got an empty argument") }
        guard path.utf8.count <= AdminClient.maximumPathLength else {
            throw UsageError(
                "the arguments make a URL of more than \(AdminClient.maximumPathLength) bytes; give fewer or shorter ones"
            )
        }
        var client = HTTPClient(timeout: timeout)
        var base = "http://baton"
        switch target {
        case .unix(let socket):
            guard socket.utf8.count <= HTTPListener.maximumSocketPath else {
                throw UsageError("\(socket) is too long for a Unix socket")
            }
            client.unixSocket = socket
        case .remote(let url, let token, let caFile): (base, client.bearerToken, client.caFile) = (url, token, caFile)
        }
        let response: (status: Int, body: [UInt8])
        do throws(HTTPClient.Failure) {
            response = try client.send(to: base + path, body: method == "POST" ? body : nil)
        } catch {
            let isUnknown = method == "POST" && error.kind == .other
            let advice = isUnknown ? "; the command may have taken effect, so check before you repeat it" : ""
            throw CommandFailure(explain(error) + advice, exitStatus: 3)
        }
        guard (200..<300).contains(response.status) else {
            let text = (try? JSONDecoder().decode(ErrorAnswer.self, from: Data(response.body)))?.error
            throw CommandFailure(
                text ?? "\(targetDescription) returned status \(response.status)",
                exitStatus: [400, 401, 403].contains(response.status) ? 2 : 1)
        }
        guard let ensure else { return response.body }
        if let result = ensure.unwrap(response.body) { return result }
        struct Flag: Decodable { var changed: Bool }
        guard try (decode(response.body) as Flag).changed else {
            throw try decode(response.body) as AlreadyAbsentAnswer
        }
        ensure.markChanged()
        throw WouldChangeAnswer()
    }

    /// Whether no process listens on the socket. A node that is slow, or that refuses this user, is not absent.
    var isAbsent: Bool {
        guard case .unix(let socket) = target else { return false }
        var client = HTTPClient(timeout: .seconds(1))
        client.unixSocket = socket
        do throws(HTTPClient.Failure) {
            _ = try client.send(to: "http://baton/healthz", body: nil)
            return false
        } catch {
            return [.connect(errno: ENOENT), .connect(errno: ECONNREFUSED)].contains(error.kind)
        }
    }

    var targetDescription: String {
        switch target {
        case .unix(let path): path
        case .remote(let url, _, _): url
        }
    }

    private func explain(_ failure: HTTPClient.Failure) -> String {
        switch (target, failure.kind) {
        case (.unix, .connect(ENOENT)), (.unix, .connect(ECONNREFUSED)):
            "no node answers at \(targetDescription): start the node, or select another with --config FILE, --data DIR or --node URL"
        case (.unix, .connect(EACCES)): "\(targetDescription): permission denied; run the command as the node's user"
        case (_, .connect(let code)) where code != 0:
            "no node answers at \(targetDescription): \(String(cString: strerror(code)))"
        case (_, .certificate):
            "cannot verify the certificate of \(targetDescription): \(failure.text); check the host name, and give its CA with --ca-file"
        case (.remote, .wrongProtocol):
            "no node answers at \(targetDescription): \(failure.text); use the port of admin.listen, with https:// if "
                + "admin.certificateFile is set and http:// if not"
        default: "no node answers at \(targetDescription): \(failure.text)"
        }
    }
}
