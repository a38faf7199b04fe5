internal import Primitives

/// The hash of a body in relaxed form (RFC 6376 §3.7).
struct BodyHash: Sendable {
    private var body = RelaxedBody()
    private var hash = SHA256()
    /// The last piece, which for most messages is the whole body. It is hashed in `finish`, so on the thread that signs.
    var last: ArraySlice<UInt8> = []

    mutating func append(_ wire: UnsafeRawBufferPointer) { body.append(wire) { hash.update($0) } }

    consuming func finish() -> [UInt8] {
        let last = last
        last.withUnsafeBytes { append($0) }
        body.finish { hash.update($0) }
        return hash.finish()
    }
}
