package import Primitives
internal import SMTP

/// Parses values that occur in the requests of several features. `name` is the field name to use in error messages.
package enum Parse {
    /// `*@example.org` is a valid address, but whoever writes it means more than one.
    package static func rejectWildcardAddress(_ address: String, remedy: @autoclosure () -> String) throws(ServiceError)
    {
        guard address.utf8.contains(where: { $0 == UInt8(ascii: "*") || $0 == UInt8(ascii: "%") }),
            let local = address.split(atLast: "@")?.before,
            local.hasPrefix("*") || local.hasSuffix("*") || local == "%"
        else { return }
        throw ServiceError("address: \(address.prefix(300)) is a pattern, which would stop no mail; \(remedy())")
    }

    package static func mailbox(_ text: String, _ name: String) throws(ServiceError) -> String {
        // Text that was copied from a web page may have invisible characters around it.
        let visible = text.trimmingScalars { !$0.isASCII && $0.properties.isDefaultIgnorableCodePoint }
        guard let address = try? Address(path: visible.utf8) else {
            throw ServiceError("\(name): \(text) is not a valid address")
        }
        guard !address.domain.isEmpty else { throw ServiceError("\(name): \(text) has no domain") }
        return address.description
    }

    package static func domain(_ text: String, _ name: String) throws(ServiceError) -> String {
        guard (try? Address(path: "x@\(text)".utf8)) != nil else {
            throw ServiceError("\(name): expected a domain such as example.net, got \(text.isEmpty ? "nothing" : text)")
        }
        return text
    }

    package static func futureTime(_ text: String?, from now: WallTime) throws(ServiceError) -> WallTime? {
        guard let text else { return nil }
        guard let end = TimeText.futureTime(text, from: now) else {
            throw ServiceError("until: expected \(TimeText.expectedFormats), in the future; got \(text)")
        }
        return end
    }

    /// Parses a time in the past: a date, or a duration such as `2d`, which means two days ago.
    package static func pastTime(_ text: String, _ name: String, _ now: WallTime) throws(ServiceError) -> WallTime {
        guard let time = TimeText.pastTime(text, before: now) else {
            guard TimeText.futureTime(text, from: now) == nil else {
                throw ServiceError("\(name): \(text) is in the future; times are in UTC, and it is now \(now.rfc3339)")
            }
            throw ServiceError("\(name): expected \(TimeText.expectedFormats), got \(text)")
        }
        return time
    }

    /// Like `pastTime`, but a future time means now: a period that includes today ends with tomorrow's date.
    package static func periodEnd(_ text: String, _ now: WallTime) throws(ServiceError) -> WallTime {
        TimeText.isTime(text) ? TimeText.pastTime(text, before: now) ?? now : try pastTime(text, "until", now)
    }

    package static func id(_ text: String, _ name: String) throws(ServiceError) -> ULID {
        guard let id = ULID(text: text) else {
            throw ServiceError("\(name): expected a message id, got \(text.truncated(toBytes: 100))")
        }
        return id
    }

    package static func idRange(_ prefix: String) throws(ServiceError) -> ClosedRange<ULID> {
        guard let range = ULID.range(prefix: prefix) else {
            let remedy =
                prefix.contains(bytes: "@")
                ? "; find its ids with baton find \(prefix.shellQuoted), or give a queue command --to or --from" : ""
            throw ServiceError("\(prefix) is not a message id or the start of one\(remedy)")
        }
        return range
    }
}
