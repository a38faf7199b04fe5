package import AdminTypes
package import DNS
package import Primitives

/// Checks a sending IP address as MX hosts do. DNS trouble makes a result unknown, not failed.
package struct SourceAddressCheck {
    package typealias Finding = (result: ExaminationAnswer.Result, text: String)

    private let address: IPAddress
    private let lookUp: SPFEvaluator.LookUp

    package init(_ address: IPAddress, lookUp: @escaping SPFEvaluator.LookUp) {
        self.address = address
        self.lookUp = lookUp
    }

    private var isIPv4: Bool { if case .v4 = address { true } else { false } }

    /// Forward-confirmed reverse DNS (RFC 8601 §3).
    ///
    /// - Parameter helos: The EHLO names that the address may be used with.
    package func reverseDNSFinding(helos: [String]) async -> Finding {
        var names: [String] = []
        do throws(DNSError) {
            let answer = try await lookUp(address.reverseLookupName(in: isIPv4 ? "in-addr.arpa" : "ip6.arpa"), .ptr)
            for case .name(let name) in answer.records.prefix(10) { names.append(name) }
            var confirmed: [String] = []
            for name in names where try await lookUp(name, isIPv4 ? .a : .aaaa).addresses.contains(address) {
                confirmed.append(name)
            }
            if let name = helos.first(where: { confirmed.contains($0.lowercased()) }) {
                return (.pass, "\(address) and \(name) resolve to each other")
            }
            if let name = confirmed.first {
                return (.warn, "\(address) resolves to \(name), but greets as \(helos.joinedAsList()): set its helo")
            }
        } catch {
            return (.warn, "reverse DNS of \(address): unknown: \(error)")
        }
        guard let name = names.first else {
            return (.fail, "\(address) has no PTR record: ask its provider to point one to \(helos[0])")
        }
        return (.fail, "\(address) resolves to \(name), which does not resolve back: publish that address record")
    }

    /// SPF of the EHLO name, by which bounces are judged (RFC 7208 §2.3). Nil if the name has no opinion.
    package func spfFinding(of helo: String) async -> Finding? {
        var policy = SPFEvaluator(lookUp)
        let verdict = await policy.check(address, for: helo)
        switch verdict.result {
        case .pass: return (.pass, "SPF of \(helo) authorizes \(address)")
        case .none, .neutral: return nil
        case .temporaryError: return (.warn, "SPF of \(helo): unknown: \(verdict.reason)")
        case .permanentError: return (.fail, "SPF of \(helo) is invalid: \(verdict.reason)")
        default: return (.fail, "SPF of \(helo) does not authorize \(address): add \(SPFText.term(for: address))")
        }
    }

    /// A list counts only if its test entries are right (RFC 5782 §5), because lists refuse public resolvers in various ways.
    package func blocklistFinding(in zone: String) async -> Finding {
        // A subscriber's zone begins with a secret key.
        let name = zone.split(bytes: ".").map { $0.utf8.count >= 24 ? "*" : $0 }.joined(separator: ".")
        let unknown: Finding = (
            .warn, "\(address) on \(name): unknown: the list does not answer this resolver properly"
        )
        do throws(DNSError) {
            guard try await !isListed(.v4(0x7f00_0001), in: zone) else { return unknown }
            if try await isListed(address, in: zone) {
                return (.fail, "\(address) is listed on \(name): stop the cause, and ask the list for removal")
            }
            return try await isListed(.v4(0x7f00_0002), in: zone) ? (.pass, "\(address) is not on \(name)") : unknown
        } catch {
            // The error would name the zone.
            return unknown
        }
    }

    /// Spamhaus answers 127.255.255.x for errors.
    private func isListed(_ address: IPAddress, in zone: String) async throws(DNSError) -> Bool {
        try await lookUp(address.reverseLookupName(in: zone), .a).addresses.contains {
            if case .v4(let code) = $0 { code >> 24 == 127 && code >> 8 != 0x7f_ffff } else { false }
        }
    }
}
