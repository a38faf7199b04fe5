/// Escapers. They work on scalars or bytes, never on `Character`s (see `Delimiters.swift`).
extension String {
    /// Replaces each scalar for which `escape` returns a string.
    package func escapingScalars(_ escape: (Unicode.Scalar) -> String?) -> String {
        var result = ""
        result.reserveCapacity(utf8.count)
        for scalar in unicodeScalars {
            if let escaped = escape(scalar) { result += escaped } else { result.unicodeScalars.append(scalar) }
        }
        return result
    }

    /// Puts a backslash before each backslash and each scalar of `specials`.
    package func backslashEscaping(_ specials: String) -> String {
        escapingScalars { $0 == "\\" || specials.unicodeScalars.contains($0) ? "\\\($0)" : nil }
    }

    /// A quoted-string (RFC 5322 §3.2.4). It cannot hold line breaks: the caller must reject or replace them.
    package var doubleQuoted: String { "\"" + backslashEscaping("\"") + "\"" }

    /// A label value of the Prometheus text format, with its quotes.
    package var prometheusQuoted: String { doubleQuoted.escapingScalars { $0 == "\n" ? "\\n" : nil } }

    /// One word of a POSIX shell, quoted only if necessary.
    package var shellQuoted: String {
        let isPlain = !isEmpty && utf8.allSatisfy { isAlphanumeric($0) || "@%+:,./_-".utf8.contains($0) }
        return isPlain ? self : "'" + replacing(bytes: "'", with: #"'\''"#) + "'"
    }

    /// The text escaped as one line of XML content. Control characters become U+FFFD, because XML 1.0 §2.2 forbids most of them.
    package var xmlEscaped: String {
        escapingScalars { scalar in
            switch scalar {
            case "&": "&amp;"
            case "<": "&lt;"
            case ">": "&gt;"
            case ..<" ", "\u{fffe}", "\u{ffff}": "\u{fffd}"
            default: nil
            }
        }
    }

    /// Encodes all but the unreserved characters (RFC 3986 §2.3).
    package var percentEncoded: String {
        utf8.map { byte in
            isAlphanumeric(byte) || "-._~".utf8.contains(byte)
                ? String(Unicode.Scalar(byte)) : "%" + hexadecimal([byte]).uppercased()
        }.joined()
    }

    /// Escapes terminal controls other than tab, LF and CRLF, as in `\u001b`. JSON text stays valid, with the same value.
    package var terminalEscaped: String {
        func isUnsafe(_ scalar: Unicode.Scalar) -> Bool { scalar.isTerminalControl && scalar != "\n" && scalar != "\t" }
        guard unicodeScalars.contains(where: isUnsafe) else { return self }
        return split(bytes: "\r\n", omittingEmptySubsequences: false).map { line in
            line.escapingScalars { isUnsafe($0) ? "\\u\(String(0x10000 + $0.value, radix: 16).dropFirst())" : nil }
        }.joined(separator: "\r\n")
    }
}

extension Unicode.Scalar {
    /// Whether it can move a terminal's cursor or reorder a line: C0 and C1 controls, line and paragraph separators, and
    /// bidirectional controls.
    package var isTerminalControl: Bool {
        switch value {
        case 0..<0x20, 0x7f...0x9f, 0x061c, 0x200e, 0x200f, 0x2028...0x202e, 0x2066...0x2069: true
        default: false
        }
    }
}

private func isAlphanumeric(_ byte: UInt8) -> Bool {
    (0x30...0x39).contains(byte) || (0x61...0x7a).contains(byte | 0x20)
}
