package import Primitives

/// What signatures cover of one message, gathered while it arrives (RFC 6376). Of a long message nothing but its header is kept.
///
///     var digest = MessageDigest(keys)
///     digest.append(piece)                        // the dot-stuffed wire form, in any pieces
///     switch digest.end(behind: prefix) {
///     case .signable(let message): prefix = message.signatures(at: now) + prefix
///     …
///
/// Once the header tells that no key is for this author, it does nothing more.
package struct MessageDigest: Sendable {
    package enum Outcome: Sendable {
        /// No key is for its author's domain.
        case notOurs
        /// There is a key, but a signature would be worth nothing, or would vouch for something wrong.
        case unsignable(reason: String)
        case signable(SignableMessage)
    }

    private let available: DomainKeys
    /// If set, only a message whose author is in this domain is signed.
    private var authorizedDomain: String?
    private var header = SignedHeader()
    /// Nil while the header goes on.
    private var keys: [DomainKey]?
    /// Nil unless the message is going to be signed.
    private var body: BodyHash?
    private var ambiguity: String?
    private var last: [UInt8] = []

    package init(_ keys: DomainKeys) { available = keys }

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

    /// Leaves this piece, which is usually the whole message, to `end`, which can run on another thread.
    package mutating func appendLast(_ wire: [UInt8]) { last = wire }

    /// Whether there is a key for the message that starts with this dot-stuffed header.
    package func isWanted(for header: [UInt8]) -> Bool { !keys(for: Originators(ofStuffed: header)).isEmpty }

    /// Ties the signature to the author who was authorized, whatever happens to the header before it is appended.
    package mutating func restrict(to originators: Originators) { authorizedDomain = originators.authorDomain ?? "" }

    private func keys(for originators: Originators) -> [DomainKey] {
        guard let domain = originators.authorDomain, domain == authorizedDomain ?? domain else { return [] }
        return available.keys(for: domain)
    }

    private mutating func endHeader() {
        let originators = Originators(header)
        keys = keys(for: originators)
        ambiguity = originators.ambiguity
        if keys?.isEmpty == false, ambiguity == nil { body = BodyHash() }
    }

    /// The message has ended.
    ///
    /// - Parameter prefix: The fields that go out in front of the content; those of them that are signed are covered too.
    package consuming func end(behind prefix: [UInt8]) -> Outcome {
        if !last.isEmpty { append(last) }
        if keys == nil { endHeader() }
        guard let keys, !keys.isEmpty else { return .notOurs }
        if let ambiguity { return .unsignable(reason: ambiguity) }
        guard let body else { return .notOurs }
        var front = SignedHeader()
        _ = prefix.withUnsafeBytes { front.consume($0) }
        return .signable(SignableMessage(keys: keys, fields: front.fields + header.fields, body: body))
    }
}

extension DomainKeys {
    /// Signs a message that is whole in memory, in wire form: the fields to put in front of it, or nothing.
    package func signatures(of message: [UInt8], at time: WallTime) -> [UInt8] {
        guard !isEmpty else { return [] }
        var digest = MessageDigest(self)
        digest.append(message)
        guard case .signable(let message) = digest.end(behind: []) else { return [] }
        return message.signatures(at: time)
    }
}
