package import Primitives

/// Collects what a DKIM signature covers while a message arrives (RFC 6376): the signed fields and the body's hash.
///
///     var digest = MessageDigest(keys)
///     digest.append(piece)                        // the dot-stuffed wire form, in any pieces
///     switch digest.end(behind: prefix) {
///     case .signable(let message): prefix = message.signatures(at: now) + prefix
///     …
///
/// If the header shows that the author's domain has no key, the rest of the message is ignored.
package struct DKIMSigningInput: Sendable {
    package enum Outcome: Sendable {
        /// No key is configured for the author's domain.
        case noKey
        /// There is a key, but the header is too long or ambiguous, so a signature could vouch for the wrong author.
        case unsignable(reason: String)
        case signable(SignableMessage)
    }

    private let availableKeys: DomainKeys
    /// If set, only a message whose author is in this domain is signed.
    private var authorizedDomain: String?
    private var header = SignedFieldCollector()
    /// Nil until the header has ended.
    private var keys: [DomainKey]?
    /// Nil unless the message is going to be signed.
    private var body: BodyHash?
    private var unsignableReason: String?
    private var lastPiece: [UInt8] = []

    package init(_ keys: DomainKeys) { availableKeys = keys }

    package mutating func append(_ wire: [UInt8]) {
        var start = 0
        if keys == nil {
            guard case .body(let bodyStart, let line) = wire.withUnsafeBytes({ header.consume($0) }) else { return }
            endHeader()
            line.withUnsafeBytes { body?.append($0) }
            start = bodyStart
        }
        wire[start...].withUnsafeBytes { body?.append($0) }
    }

    /// Stores the last piece, usually the whole message, and leaves hashing it to `end`, which can run on another thread.
    package mutating func appendLast(_ wire: [UInt8]) { lastPiece = wire }

    /// Whether there is a key for the message that starts with this dot-stuffed header.
    package func hasSigningKey(for header: [UInt8]) -> Bool { !keys(for: Originators(ofStuffed: header)).isEmpty }

    /// Signs only for the author domain that was authorized, even if the header is edited before it reaches `append`.
    package mutating func restrict(to originators: Originators) { authorizedDomain = originators.authorDomain ?? "" }

    private func keys(for originators: Originators) -> [DomainKey] {
        guard let domain = originators.authorDomain, domain == authorizedDomain ?? domain else { return [] }
        return availableKeys.keys(for: domain)
    }

    private mutating func endHeader() {
        let originators = Originators(header)
        keys = keys(for: originators)
        unsignableReason = originators.ambiguityReason
        if keys?.isEmpty == false, unsignableReason == nil { body = BodyHash() }
    }

    /// Completes the digest after the last piece, and decides whether the message can be signed.
    ///
    /// - Parameter prefix: The fields that are prepended to the content. The signature covers them too.
    package consuming func end(behind prefix: [UInt8]) -> Outcome {
        if !lastPiece.isEmpty { append(lastPiece) }
        if keys == nil { endHeader() }
        guard let keys, !keys.isEmpty else { return .noKey }
        if let unsignableReason { return .unsignable(reason: unsignableReason) }
        guard let body else { return .noKey }
        var front = SignedFieldCollector()
        _ = prefix.withUnsafeBytes { front.consume($0) }
        return .signable(SignableMessage(keys: keys, fields: front.fields + header.fields, body: body))
    }
}

extension DomainKeys {
    /// The signature fields to prepend to a message that is entirely in memory, in wire form; empty if it is not
    /// signed.
    package func signatures(of message: [UInt8], at time: WallTime) -> [UInt8] {
        guard !isEmpty else { return [] }
        var digest = DKIMSigningInput(self)
        digest.append(message)
        guard case .signable(let message) = digest.end(behind: []) else { return [] }
        return message.signatures(at: time)
    }
}
