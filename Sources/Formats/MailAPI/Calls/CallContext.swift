internal import Primitives

/// An authenticated API request, with the helpers that the handlers of all providers' APIs share.
struct CallContext: Sendable {
    private static let maximumBodyBytes = 1 << 20

    let request: MailAPIRequest
    /// A random id for this request.
    let requestID: ULID
    /// The path segments that matched the route's `*`.
    let pathParameters: [String]
    let baseURL: String
    let account: any Account

    /// The last path parameter: an id, an address or a domain.
    var lastPathParameter: String { pathParameters.last ?? "" }

    // MARK: Reading the request

    /// Nil if the query parameter is missing or empty. Names are compared without regard to case.
    func queryValue(_ name: String) -> String? {
        request.query.first { $0.name.lowercased() == name.lowercased() && !$0.value.isEmpty }?.value
    }

    func integerParameter(_ name: String, in range: ClosedRange<Int>) throws(RequestError) -> Int? {
        try CallContext.integerParameter(queryValue(name), name, in: range)
    }

    static func integerParameter(_ text: String?, _ name: String, in range: ClosedRange<Int>) throws(RequestError)
        -> Int?
    {
        guard let text else { return nil }
        guard let number = Int(text), range.contains(number) else {
            throw RequestError(.malformed, name, "expected a number from \(range.lowerBound) to \(range.upperBound)")
        }
        return number
    }

    /// Reads Unix time, RFC 3339, or a date with an optional time in UTC.
    ///
    /// - Parameter timeOfDay: The time to assume if only a date is given.
    func timeParameter(_ name: String, timeOfDay: String = "00:00:00") throws(RequestError) -> WallTime? {
        guard let text = queryValue(name) else { return nil }
        if let seconds = Double(text), abs(seconds) < 1e12 { return WallTime(milliseconds: Int64(seconds * 1000)) }
        if let time = WallTime(partialRFC3339: text, timeOfDay: timeOfDay) { return time }
        throw RequestError(.malformed, name, "expected a time such as 2026-12-01T08:00:00Z")
    }

    /// The JSON body. An empty one counts as an empty object.
    func body() throws(RequestError) -> ObjectReader {
        guard request.body.count <= CallContext.maximumBodyBytes else {
            throw RequestError(.tooLarge, "the request is larger than \(CallContext.maximumBodyBytes) bytes")
        }
        return try ObjectReader(JSONReader.read(request.body.count == 0 ? RequestBody(Array("{}".utf8)) : request.body))
    }

    // MARK: Messages

    func requestedMessage() async throws -> SentMessage {
        // SendGrid's message ids have a suffix after a dot, which is ignored.
        let text = lastPathParameter.split(atFirst: ".")?.before ?? lastPathParameter
        guard let id = ULID(text: text), let message = try await account.message(id) else {
            throw RequestError(.notFound, "this key has no message with the id \(lastPathParameter)")
        }
        return message
    }

    /// Cancels the message in the path and its per-recipient copies; throws if it was already sent. Repeating the call succeeds.
    func cancelMessage() async throws -> SentMessage {
        var message = try await requestedMessage()
        let states = message.recipients.map(\.state)
        let hasPending = states.contains { !$0.isFinal }
        guard !states.contains(.delivered), hasPending || states.contains(.cancelled) else {
            try await account.cancel(.keptCopies(message.id, batches: message.copyBatchIDs))
            throw RequestError.tooLateToCancel
        }
        let batches = message.copyBatchIDs
        // The id refers to the first copy, which may be finished (suppressed, for instance) while other copies are still queued.
        if batches.isEmpty ? hasPending : !states[0].isFinal { try await account.cancel(.message(message.id)) }
        for batch in batches { try await account.cancel(.batch(batch)) }
        for index in states.indices where !states[index].isFinal { message.recipients[index].state = .cancelled }
        message.scheduledFor = nil
        return message
    }

    // MARK: Suppressions

    /// The suppression of the address that the path names.
    ///
    /// - Parameter isComplaint: True to match only complaints, false only bounces, and nil either.
    func requestedSuppression(isComplaint: Bool? = nil) async throws -> SuppressedAddress {
        let found = try await account.suppressions(of: [lastPathParameter])
        guard let entry = found.first(where: { $0.isComplaint == isComplaint ?? $0.isComplaint }) else {
            throw RequestError.notSuppressed(lastPathParameter)
        }
        return entry
    }

    func removeSuppression(isComplaint: Bool? = nil) async throws -> SuppressedAddress {
        let entry = try await requestedSuppression(isComplaint: isComplaint)
        try await account.remove([entry])
        return entry
    }
}

extension RequestError {
    package static let tooLateToCancel = RequestError(
        .refusedContent, "the message cannot be cancelled: it has already been sent, or its delivery has failed")

    static func notSuppressed(_ address: String) -> RequestError {
        RequestError(.notFound, "this key's mail has caused no such suppression: \(address)")
    }
}

/// One page of a sorted list. The cursor is an element's key, not an index, so deleting elements while paging skips none.
struct Page<Element> {
    let items: [Element]
    /// The cursor to pass as `after` for the next page; nil on the last page.
    let nextCursor: String?
}

extension Page {
    init(_ all: [Element], after: String?, limit: Int, key: (Element) -> String) {
        let rest = all.drop { element in after.map { key(element) <= $0 } ?? false }
        items = Array(rest.prefix(limit))
        nextCursor = rest.count > limit ? items.last.map(key) : nil
    }
}

extension SuppressedAddress {
    /// Whether it was created in this time range, including both ends.
    func wasCreated(from start: WallTime?, to end: WallTime?) -> Bool {
        created >= start ?? created && created <= end ?? created
    }
}

extension WallTime {
    var unixSeconds: Int64 { milliseconds / 1000 }
}
