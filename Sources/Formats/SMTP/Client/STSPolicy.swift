/// A domain's MTA-STS policy (RFC 8461), which says whether mail to the domain requires verified TLS.
package struct STSPolicy: Hashable, Sendable {
    package enum Mode: String, Hashable, Sendable { case enforce, testing, none }

    package var mode: Mode
    /// The permitted MX hosts, in lower case. In `*.example.net`, the `*` matches any one label.
    package var mxPatterns: [String]
    /// How long the policy may be cached, even if the domain changes it; at most a year.
    package var maximumAge: Duration

    package init(mode: Mode, mxPatterns: [String], maximumAge: Duration) {
        self.mode = mode
        self.mxPatterns = mxPatterns
        self.maximumAge = maximumAge
    }

    /// Parses a policy file (§3.2); nil if it is invalid. Unknown keys are ignored, as are repeats of any key but `mx`.
    package init?(file: [UInt8]) {
        var fields: [String: String] = [:]
        mxPatterns = []
        for line in file.split(whereSeparator: { $0 == 0x0a || $0 == 0x0d }) {
            guard let colon = line.firstIndex(of: 0x3a) else { continue }
            let key = String(decoding: line[..<colon], as: UTF8.self).trimmed
            let value = String(decoding: line[(colon + 1)...], as: UTF8.self).trimmed
            if key == "mx" {
                mxPatterns.append(value.lowercased())
            } else if fields[key] == nil {
                fields[key] = value
            }
        }
        guard fields["version"] == "STSv1", let mode = fields["mode"].flatMap(Mode.init), let age = fields["max_age"],
            let seconds = UInt32(age), mode == .none || !mxPatterns.isEmpty
        else { return nil }
        self.mode = mode
        maximumAge = .seconds(Int64(min(seconds, 31_557_600)))
    }

    /// The `id` of the one record `v=STSv1; id=…;` among a name's TXT records (§3.1); nil when there is none, or several.
    package static func identifier(in records: [[UInt8]]) -> String? {
        let found = records.map { String(decoding: $0, as: UTF8.self) }.filter {
            $0.split(separator: ";", omittingEmptySubsequences: false).first?.trimmed == "v=STSv1"
        }
        guard found.count == 1 else { return nil }
        for field in found[0].split(separator: ";").dropFirst() {
            let halves = field.split(separator: "=", maxSplits: 1).map(\.trimmed)
            let isID = halves.count == 2 && halves[0] == "id" && (1...32).contains(halves[1].utf8.count)
            if isID, halves[1].utf8.allSatisfy({ (0x30...0x39).contains($0) || (0x61...0x7a).contains($0 | 0x20) }) {
                return halves[1]
            }
        }
        return nil
    }

    /// Whether the policy permits this MX host (§4.1). A `*` matches exactly the first label.
    package func permitsHost(_ host: String) -> Bool {
        mxPatterns.contains { pattern in
            guard pattern.hasPrefix("*.") else { return pattern == host }
            guard let dot = host.firstIndex(of: "."), dot > host.startIndex else { return false }
            return host[dot...] == pattern.dropFirst()
        }
    }
}

extension StringProtocol {
    fileprivate var trimmed: String {
        let start = drop { $0 == " " || $0 == "\t" }
        guard let last = start.lastIndex(where: { $0 != " " && $0 != "\t" }) else { return "" }
        return String(start[...last])
    }
}
