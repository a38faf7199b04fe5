internal import Primitives

/// Limits that apply to every route of the admin API (`ops/docs/reference/http.md`, 'Limits'). They keep journal and audit log entries small,
/// and ensure that a forwarded request fits into one peer message.
package enum RequestLimits {
    /// `reason`, `name`, `filter` and `parameter` are lengths in bytes.
    package static let reason = 1000
    package static let name = 255
    package static let filter = 1000
    /// Sized for the longest query parameter, the filter of a contact segment.
    static let parameter = 4096
    /// How often a query parameter may be repeated. Each repeated filter is applied to every entry of a listing.
    static let repetitions = 100
    /// The most JSON values in a body. Restoring a message with the maximum number of recipients needs about 260,000.
    static let jsonValues = 300_000
    /// The largest page of a listing.
    package static let listed = 10_000
    /// A page of the queue also ends once its messages have this many recipients.
    package static let listedRecipients = 50_000
    /// The most messages that one bulk action changes; the rest is reported as `remaining`.
    package static let messagesPerAction = 100_000

    package static func check(_ text: String?, _ field: String, atMost limit: Int) throws(ServiceError) {
        guard let count = text?.utf8.count, count > limit else { return }
        throw ServiceError("\(field): expected at most \(limit) bytes, got \(count); shorten it")
    }

    static func checkQuery(of request: some RoutableRequest) throws(ServiceError) {
        var counts: [String: Int] = [:]
        for (name, value) in request.query {
            try check(value, name, atMost: parameter)
            counts[name, default: 0] += 1
            guard name == "id" || counts[name, default: 0] <= repetitions else {
                throw ServiceError("\(name): expected this parameter at most \(repetitions) times")
            }
        }
    }

    static func checkBody(_ body: [UInt8]) throws(ServiceError) {
        guard !body.isEmpty else { return }
        guard JSONSize(of: body).values <= jsonValues else {
            throw ServiceError("the body has more than \(jsonValues) JSON values; split the request", .tooLarge)
        }
    }
}
