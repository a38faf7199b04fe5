internal import Primitives

/// A mailbox in an envelope, `local@domain`, without angle brackets and without a source route.
///
/// `PathScanner` is the only address parser (RFC 5321 §4.1.2, RFC 6531 §3.3); `init(path:)` applies it to a whole text.
package struct Address: Hashable, Sendable, CustomStringConvertible {
    /// UTF-8. The case of the domain is preserved.
    package let bytes: [UInt8]
    // The storage for `atSignPosition`. It has only 32 bits to save memory, because a long queue holds a million addresses.
    private let atSignIndex: UInt32
    /// The index of the `@` before the domain; `bytes.count` for a bare `postmaster`.
    package var atSignPosition: Int { Int(atSignIndex) }

    /// Creates an address without validation, for bytes that were parsed before, as in a journal. The domain follows the last `@`.
    package init(parsed bytes: [UInt8]) {
        self.bytes = bytes
        atSignIndex = UInt32(bytes.lastIndex(of: 0x40) ?? bytes.count)
    }

    init(_ found: PathScanner.Mailbox, in line: UnsafeRawBufferPointer) {
        bytes = Array(copying: line[found.range])
        atSignIndex = UInt32(found.atSignIndex - found.range.lowerBound)
    }

    /// 'The reserved mailbox name "postmaster" may be used without domain qualification' (RFC 5321 §4.1.1.3).
    var isBarePostmaster: Bool { bytes.count == 10 && bytes.withUnsafeBytes { hasWord("POSTMASTER", in: $0, at: 0) } }
    package var localPart: ArraySlice<UInt8> { bytes[..<atSignPosition] }
    package var domain: ArraySlice<UInt8> { atSignPosition < bytes.count ? bytes[(atSignPosition + 1)...] : [] }
    package var hasDomain: Bool { atSignPosition + 1 < bytes.count }
    /// The domain in lower case ASCII, for comparison.
    package var domainKey: String { String(lowercasing: domain) }
    package var description: String { String(decoding: bytes, as: UTF8.self) }
    /// Whether the address has non-ASCII characters, and so needs SMTPUTF8 (RFC 6531).
    package var isInternationalized: Bool { !bytes.withUnsafeBytes { $0.isASCII } }

    /// The same mailbox with its domain as A-labels (RFC 5890 §2.3.2.1); unchanged if the domain has no such form.
    package var withASCIIDomain: Address {
        guard isInternationalized, domain.contains(where: { $0 >= 0x80 }),
            let ascii = asciiDomain(String(decoding: domain, as: UTF8.self))
        else { return self }
        return Address(parsed: Array(bytes[...atSignPosition]) + ascii.utf8)
    }
}

extension Address {
    /// Limits in octets (RFC 5321 §4.5.3.1.1 to §4.5.3.1.3).
    package enum Limit {
        package static let localPart = 64
        package static let domain = 255
        /// Includes both angle brackets.
        package static let path = 256
    }

    /// Parses a forward-path, `<user@example.com>`, or the same without angle brackets.
    ///
    /// Source routes are dropped, `postmaster` needs no domain, and the null path is rejected. `isLenient` also accepts
    /// addresses that occur in practice but violate the grammar, such as `a..b@example.com`.
    package init(path: some Collection<UInt8>, isLenient: Bool = false) throws(PathError) {
        var text = Array(path)
        if text.first != 0x3c { text = [0x3c] + text + [0x3e] }
        // `withUnsafeBytes` does not preserve a typed error, so the closure returns a `Result` instead of throwing.
        let outcome = text.withUnsafeBytes { line -> Result<Address, PathError> in
            var scanner = PathScanner(line: line, isLenient: isLenient)
            do throws(PathError) {
                let found = try scanner.scanPath()
                guard scanner.position == line.count else { throw .trailingText }
                switch found {
                case .null: throw .nullPath
                case .mailbox(let mailbox):
                    let address = Address(mailbox, in: line)
                    guard !address.domain.isEmpty || address.isBarePostmaster else { throw .missingDomain }
                    return .success(address)
                }
            } catch {
                return .failure(error)
            }
        }
        self = try outcome.get()
    }

    /// Compares local parts case-sensitively and domains case-insensitively (RFC 5321 §2.4).
    func isSameMailbox(as other: Address) -> Bool {
        guard bytes.count == other.bytes.count, atSignPosition == other.atSignPosition else { return false }
        for index in 0..<atSignPosition where bytes[index] != other.bytes[index] { return false }
        for index in atSignPosition..<bytes.count where lowercased(bytes[index]) != lowercased(other.bytes[index]) {
            return false
        }
        return true
    }

    /// A key for sets of mailboxes: equal for two addresses exactly when `isSameMailbox` is true.
    var mailboxKey: [UInt8] {
        var key = bytes
        for index in atSignPosition..<key.count { key[index] = lowercased(key[index]) }
        return key
    }
}
