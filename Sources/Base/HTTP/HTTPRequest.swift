package import Primitives

package struct HTTPRequest: Sendable {
    package var method: String
    /// Percent-decoded, without the query.
    package var path: String
    package var query: [(name: String, value: String)] = []
    package var body: [UInt8] = []
    /// Replaces `body` on servers that have a `spoolDirectory`.
    package var spooledBody: RequestBody?
    /// The SHA-256 of the body as it was sent, if `spooledBody` was decompressed.
    package var compressedBodyHash: [UInt8]?
    package var isTLS = false
    /// The request was HEAD, which `method` shows as GET.
    package var isHead = false
    /// The token of `Authorization: Bearer`.
    package var bearerToken: [UInt8]?

    // The header fields. Empty unless the server's `wantsHeaders` option is set.
    package var headers: [(name: String, value: String)] = []
    package var clientAddress = ""
    /// The client's socket, which stays open until the response is sent.
    package var socket: Int32?

    /// The name of the authenticated user; nil on listeners without authentication.
    package var user: String?

    package init(method: String, path: String, query: [(name: String, value: String)] = [], body: [UInt8] = []) {
        self.method = method
        self.path = path
        self.query = query
        self.body = body
    }

    /// The client's address: the last one in `X-Forwarded-For` that is not a trusted proxy. Each proxy appends its peer's address,
    /// so the client can forge only the addresses before its own.
    package func clientAddress(behind proxies: [AddressRange]) -> String {
        var hops = headers.filter { $0.name.lowercased() == "x-forwarded-for" }.flatMap { $0.value.split(bytes: ",") }
        var address = IPAddress(client: clientAddress)?.unmapped
        while proxies.contains(address), let hop = hops.popLast() {
            address = IPAddress(client: hop.trimmingScalars { $0 == " " || $0 == "\t" })?.unmapped
        }
        return address?.description ?? "unknown"
    }

    package func header(_ name: String) -> String? {
        headers.first { $0.name.utf8.count == name.utf8.count && $0.name.lowercased() == name.lowercased() }?.value
    }
}

extension IPAddress {
    fileprivate var unmapped: IPAddress { if case .v6 = self { ipv4MappedCounterpart ?? self } else { self } }
}
