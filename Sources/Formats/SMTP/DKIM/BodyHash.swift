internal import Primitives

/// The hash of a body in relaxed form (RFC 6376 §3.7).
struct BodyHash: Sendable {
    private var body = RelaxedBodyCanonicalizer()
    private var hash = SHA256()

    mutating func append(_ wire: UnsafeRawBufferPointer) { body.append(wire) { hash.update($0) } }

    consuming func finish() -> [UInt8] {
        body.finish { hash.update($0) }
        return hash.finish()
    }
}
