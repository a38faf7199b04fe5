internal import Primitives

/// A tag list such as `v=DKIM1; k=rsa; p=…` (RFC 6376 §3.2), also used by DMARC, MTA-STS and TLS-RPT. White space is ignored.
package struct TagList {
    private var values: [String: String] = [:]

    package init(_ text: String) {
        for tag in text.split(bytes: ";") {
            let halves = tag.filter { !$0.isWhitespace }.split(
                separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            if halves.count == 2 { values[String(halves[0])] = String(halves[1]) }
        }
    }

    package subscript(_ name: String) -> String? { values[name] }
}
