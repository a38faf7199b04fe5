package import Primitives

/// The PROXY header, with which a load balancer names the real client (HAProxy's `proxy-protocol.txt`, versions 1 and
/// 2).
///
///     1:  PROXY TCP4 192.0.2.7 10.0.0.9 56324 2525 CR LF           at most 107 bytes, then the session
///     2:  12 bytes of signature · version and command · family · length (2 bytes) · addresses · extensions (TLVs)
///
/// The balancer sends it first, even before TLS. The caller keeps reading while `parse` returns `incomplete`. The
/// caller must also check that the peer may send a header, because a header can name any client.
package enum ProxyHeader: Hashable, Sendable {

    /// The IP address and port from which the client connected to the load balancer.
    case client(IPAddress, port: UInt16)
    /// The header names no usable client: UNKNOWN in version 1, or a family other than TCP in version 2.
    case unknown
    /// The connection is the balancer's own, such as a health check (version 2 only).
    case local

    package enum ParseResult: Hashable, Sendable {
        /// The bytes so far are a valid start of a header.
        case incomplete
        /// The client's own data begins after `length` bytes.
        case header(ProxyHeader, length: Int)
        case malformed(Fault)
    }

    package enum Fault: String, Hashable, Sendable {
        case absent = "the connection does not begin with a PROXY header"
        case endless = "the PROXY line does not end within 107 bytes"
        case bareLineEnd = "the PROXY line does not end in CR LF"
        case protocolName = "the PROXY line names neither TCP4, TCP6 nor UNKNOWN"
        case fields = "the PROXY line does not hold two addresses and two ports"
        case version = "the PROXY header's version is neither 1 nor 2"
        case command = "the PROXY header's command is neither LOCAL nor PROXY"
        case family = "the PROXY header's address family is not known"
        case short = "the PROXY header is shorter than its addresses"
        case long = "the PROXY header is longer than 4096 bytes"
    }

    /// The limit for a version 1 header, including its CRLF (§2.1).
    static let maximumVersion1Length = 107
    /// The header size limit. Version 2 allows 65,535 bytes after the fixed part. Senders should stay within 536 bytes (§2.2),
    /// but extensions with certificate names need more.
    static let maximumLength = 4096

    /// Parses the header at the start of the bytes received so far.
    package static func parse(_ bytes: UnsafeRawBufferPointer) -> ParseResult {
        if bytes.starts(withPrefixOf: version1Prefix) { return parseLine(bytes) }
        if bytes.starts(withPrefixOf: version2Signature) { return parseBinary(bytes) }
        return .malformed(.absent)
    }

    private static let version1Prefix = Array("PROXY ".utf8)
    private static let version2Signature: [UInt8] = [
        0x0d, 0x0a, 0x0d, 0x0a, 0x00, 0x0d, 0x0a, 0x51, 0x55, 0x49, 0x54, 0x0a,
    ]
}

// MARK: Version 1

extension ProxyHeader {
    private static func parseLine(_ bytes: UnsafeRawBufferPointer) -> ParseResult {
        let window = bytes.prefix(maximumVersion1Length)
        guard let end = window.firstIndex(where: { $0 == 0x0d || $0 == 0x0a }) else {
            return window.count < maximumVersion1Length ? .incomplete : .malformed(.endless)
        }
        guard bytes[end] == 0x0d else { return .malformed(.bareLineEnd) }
        guard end + 1 < window.endIndex else {
            return window.count < maximumVersion1Length ? .incomplete : .malformed(.endless)
        }
        guard bytes[end + 1] == 0x0a else { return .malformed(.bareLineEnd) }
        let words = window[version1Prefix.count..<end].split(separator: 0x20, omittingEmptySubsequences: false)
        return headerDescribed(by: words).map { .header($0, length: end + 2) }
    }

    private static func headerDescribed(by words: [Slice<UnsafeRawBufferPointer>]) -> HeaderOrFault {
        guard let name = words.first else { return .fault(.protocolName) }
        // Whatever follows UNKNOWN is to be ignored (§2.1).
        if name.elementsEqual("UNKNOWN".utf8) { return .success(.unknown) }
        let read: (Slice<UnsafeRawBufferPointer>) -> IPAddress?
        if name.elementsEqual("TCP4".utf8) {
            read = parseIPv4
        } else if name.elementsEqual("TCP6".utf8) {
            read = parseIPv6
        } else {
            return .fault(.protocolName)
        }
        guard words.count == 5, let source = read(words[1]), read(words[2]) != nil, let port = parsePort(words[3]),
            parsePort(words[4]) != nil
        else { return .fault(.fields) }
        return .success(.client(source, port: port))
    }

    private enum HeaderOrFault {
        case success(ProxyHeader)
        case fault(Fault)

        func map(_ outcome: (ProxyHeader) -> ParseResult) -> ParseResult {
            switch self {
            case .success(let header): outcome(header)
            case .fault(let fault): .malformed(fault)
            }
        }
    }
}

// MARK: Version 2

extension ProxyHeader {
    private static let version2FixedLength = 16

    private static func parseBinary(_ bytes: UnsafeRawBufferPointer) -> ParseResult {
        guard bytes.count >= version2FixedLength else { return .incomplete }
        guard bytes[12] >> 4 == 2 else { return .malformed(.version) }
        let length =
            version2FixedLength + Int(UInt16(bigEndian: bytes.loadUnaligned(fromByteOffset: 14, as: UInt16.self)))
        guard length <= maximumLength else { return .malformed(.long) }
        guard bytes.count >= length else { return .incomplete }
        let block = UnsafeRawBufferPointer(rebasing: bytes[version2FixedLength..<length])
        switch bytes[12] & 0x0f {
        // For the LOCAL command, the address family and the addresses must be ignored (§2.2).
        case 0: return .header(.local, length: length)
        case 1: return source(family: bytes[13], in: block).map { .header($0, length: length) }
        default: return .malformed(.command)
        }
    }

    /// Reads the client's address. The extensions (TLVs) after the addresses are ignored.
    private static func source(family: UInt8, in block: UnsafeRawBufferPointer) -> HeaderOrFault {
        guard family & 0x0f <= 2 else { return .fault(.family) }
        let needed: Int
        switch family >> 4 {
        case 0: return .success(.unknown)
        case 1: needed = 12
        case 2: needed = 36
        case 3: needed = 216
        default: return .fault(.family)
        }
        guard block.count >= needed else { return .fault(.short) }
        // Only TCP over IP identifies an SMTP client; datagram and Unix sockets do not.
        guard family & 0x0f == 1 else { return .success(.unknown) }
        switch family >> 4 {
        case 1: return .success(.client(.v4(loadBigEndian(block, at: 0)), port: loadBigEndian(block, at: 8)))
        case 2:
            return .success(
                .client(
                    IPAddress(high: loadBigEndian(block, at: 0), low: loadBigEndian(block, at: 8)),
                    port: loadBigEndian(block, at: 32)))
        default: return .success(.unknown)
        }
    }

    private static func loadBigEndian<T: FixedWidthInteger & BitwiseCopyable>(
        _ block: UnsafeRawBufferPointer, at offset: Int
    )
        -> T
    {
        T(bigEndian: block.loadUnaligned(fromByteOffset: offset, as: T.self))
    }
}

extension IPAddress {
    /// Converts `::ffff:192.0.2.1` to its IPv4 address. A balancer with a dual-stack socket reports IPv4 clients in
    /// that form.
    fileprivate init(high: UInt64, low: UInt64) {
        let address = IPAddress.v6(high: high, low: low)
        self = address.ipv4MappedCounterpart ?? address
    }
}

extension UnsafeRawBufferPointer {
    /// Whether these bytes and `other` are equal up to the length of the shorter one.
    fileprivate func starts(withPrefixOf other: [UInt8]) -> Bool {
        prefix(other.count).elementsEqual(other.prefix(count))
    }
}
