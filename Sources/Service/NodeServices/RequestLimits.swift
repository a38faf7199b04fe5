internal import Primitives

/// Limits that apply to every route of the admin API (`ops/docs/reference/http.md`, 'Limits'). They keep journal and
/// audit log entries small, and ensure that a forwarded request fits into one peer message.
package enum RequestLimits {
    package static let maximumReasonBytes = 1000
    package static let maximumNameBytes = 255
    package static let maximumFilterBytes = 1000
    /// SQLite limits the conditions in a query, and only 255 bytes of a subject are stored.
    package static let maximumSubjectFilterBytes = 500
    /// Sized for the longest query parameter, the filter of a contact segment.
    static let maximumParameterBytes = 4096
    /// How often a query parameter may be repeated. Each repeated filter is applied to every entry of a listing.
    static let maximumParameterRepetitions = 100
    /// The most JSON values in a body. Restoring a message with the maximum number of recipients needs about 260,000.
    static let maximumJSONValues = 300_000
    /// The largest page of a listing.
    package static let maximumPageSize = 10_000
    /// A page of the queue also ends once its messages have this many recipients.
    package static let maximumRecipientsPerPage = 50_000
    /// The most ids in one request for an action.
    package static let messagesPerAction = 100_000

    package static func check(_ text: String?, _ field: String, atMost limit: Int) throws(ServiceError) {
        guard let count = text?.utf8.count, count > limit else { return }
        throw ServiceError("\(field): expected at most \(limit) bytes, got \(count); shorten it")
    }

    static func checkQuery(of request: some RoutableRequest) throws(ServiceError) {
        var counts: [String: Int] = [:]
        for (name, value) in request.query {
            try check(value, name, atMost: maximumParameterBytes)
            counts[name, default: 0] += 1
            guard name == "id" || counts[name, default: 0] <= maximumParameterRepetitions else {
                throw ServiceError("\(name): expected this parameter at most \(maximumParameterRepetitions) times")
            }
        }
    }

    static func checkBody(_ body: [UInt8]) throws(ServiceError) {
        guard !body.isEmpty else { return }
        guard JSONComplexity(of: body).valueCount <= maximumJSONValues else {
            throw ServiceError("the body has more than \(maximumJSONValues) JSON values; split the request", .tooLarge)
        }
    }
}
