internal import Primitives
package import Store

/// The first byte of a claim message and of its response. Admin API requests are JSON and begin with a brace.
private let claimMessageTag: UInt8 = 3

/// Asks a peer to grant a name, or to release it.
package struct RequestClaimMessage: Hashable, Sendable {
    package static let releaseResponse = [claimMessageTag]

    package let name: String
    /// Identifies one attempt of one request.
    let token: UInt64
    package let isRelease: Bool

    package var encoded: [UInt8] {
        var writer = ByteWriter()
        writer.write(claimMessageTag)
        writer.write(UInt8(isRelease ? 1 : 0))
        writer.write(token)
        writer.writeString(name)
        return writer.bytes
    }
}

extension RequestClaimMessage {
    /// Nil for any other kind of request.
    package init?(_ bytes: [UInt8]) {
        var reader = ByteReader(bytes)
        guard (try? reader.read(UInt8.self)) == claimMessageTag, let isRelease = try? reader.read(UInt8.self),
            let token = try? reader.read(UInt64.self), let name = try? reader.readText()
        else { return nil }
        self.init(name: name, token: token, isRelease: isRelease != 0)
    }
}

/// A peer's response to a request for a name.
package struct RequestClaimVote: Hashable, Sendable {
    let isGranted: Bool
    /// The response that the peer has stored under the name.
    let storedResponse: StoreEntry?

    package init(isGranted: Bool, storedResponse: StoreEntry?) {
        self.isGranted = isGranted
        self.storedResponse = storedResponse
    }

    package init(_ bytes: [UInt8]) {
        if bytes.count >= 2, bytes[0] == claimMessageTag {
            self.init(isGranted: bytes[1] == 1, storedResponse: try? StoreExport.decode(Array(bytes[2...])).first)
        } else {
            self.init(isGranted: false, storedResponse: nil)
        }
    }

    package var encoded: [UInt8] {
        [claimMessageTag, isGranted ? 1 : 0] + StoreExport.encode(storedResponse.map { [$0] } ?? [])
    }
}
