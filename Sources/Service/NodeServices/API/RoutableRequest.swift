package import HTTP
package import MailAPI
internal import Primitives

/// What a route table reads of a request. The admin API and the sending API each pass their own request type.
package protocol RoutableRequest: Sendable {
    var method: String { get }
    var routePath: String { get }
    var query: [(name: String, value: String)] { get }
    var bodyBytes: [UInt8] { get }
    var clientAddress: String { get }
}

extension HTTPRequest: RoutableRequest {
    package var routePath: String { path }
    package var bodyBytes: [UInt8] { body }
}

extension MailAPIRequest: RoutableRequest {
    /// Without repeated slashes, which SDKs produce from a base URL that ends in one.
    package var routePath: String { "/" + path.split(bytes: "/").joined(separator: "/") }
    package var bodyBytes: [UInt8] { body.withBytes(body.fullRange) { Array($0) } }
}
