package import Primitives

/// Evaluates SPF as a receiver would: whether an IP address may send for a domain (`check_host`, RFC 7208 §4).
///
///     var policy = SenderPolicy { name, type async throws(DNSError) in try await resolver.lookUp(name, type) }
///     let verdict = await policy.check(address, for: "example.net")
package struct SPFEvaluator {
    package enum Result: String, Hashable, Sendable {
        case pass, fail, softFail = "softfail", neutral, none
        case temporaryError = "temperror"
        case permanentError = "permerror"
    }

    package struct Verdict: Hashable, Sendable {
        package var result: Result
        /// The SPF term that determined the result, or a description of the error.
        package var reason: String
        /// The number of terms that needed a DNS lookup. Receivers allow at most ten (§4.6.4).
        package var lookupCount: Int
    }

    package typealias LookUp = (String, DNSRecordType) async throws(DNSError) -> DNSAnswer

    package static let maximumLookups = 10
    private static let maximumVoidLookups = 2
    /// The limit on MX hosts for one `mx` mechanism.
    private static let maximumMXHosts = 10

    private enum EvaluationError: Error {
        case temporary(String)
        case permanent(String)
    }

    private let lookUp: LookUp
    private var lookupCount = 0
    private var voidLookupCount = 0

    package init(_ lookUp: @escaping LookUp) { self.lookUp = lookUp }

    /// - Parameter sender: The envelope sender, whose local part some records use in macros.
    package mutating func check(
        _ address: IPAddress, for domain: String, sender: String? = nil, helo: String? = nil
    ) async -> Verdict {
        lookupCount = 0
        voidLookupCount = 0
        let macros = SPFMacros(
            address: address, sender: sender ?? "postmaster@\(domain)", domain: domain, helo: helo ?? domain)
        do throws(EvaluationError) {
            let (result, reason) = try await evaluate(macros)
            return Verdict(result: result, reason: reason, lookupCount: lookupCount)
        } catch {
            switch error {
            case .temporary(let reason):
                return Verdict(result: .temporaryError, reason: reason, lookupCount: lookupCount)
            case .permanent(let reason):
                return Verdict(result: .permanentError, reason: reason, lookupCount: lookupCount)
            }
        }
    }

    /// The SPF records of a domain (§4.5). A valid setup has exactly one.
    package static func spfRecords(of domain: String, _ lookUp: LookUp) async throws(DNSError) -> [String] {
        let answer = try await lookUp(domain, .txt)
        return answer.texts.map { String(decoding: $0, as: UTF8.self) }.filter(SPFRecord.isSPFRecord)
    }

    private mutating func evaluate(_ macros: SPFMacros) async throws(EvaluationError) -> (Result, String) {
        let texts: [String]
        do throws(DNSError) {
            texts = try await SPFEvaluator.spfRecords(of: macros.domain, lookUp)
        } catch {
            throw .temporary("\(error)")
        }
        guard let text = texts.first else { return (.none, "\(macros.domain) has no SPF record") }
        guard texts.count == 1 else {
            throw .permanent("\(macros.domain) has \(texts.count) SPF records, but only one is allowed")
        }
        let record: SPFRecord
        do throws(SPFRecord.Malformed) {
            record = try SPFRecord(text)
        } catch {
            throw .permanent("\(macros.domain): \"\(error.term)\" is malformed")
        }
        for term in record.terms where try await matches(term, macros) {
            let result: Result =
                switch term.qualifier {
                case .pass: .pass
                case .fail: .fail
                case .softFail: .softFail
                case .neutral: .neutral
                }
            return (result, "\(term.text) of \(macros.domain)")
        }
        guard let redirect = record.redirect else { return (.neutral, "no SPF term of \(macros.domain) matches") }
        let next = try await evaluateReference(to: redirect, macros, "redirect=\(redirect)")
        guard next.0 != .none else { throw .permanent("redirect=\(redirect): \(next.1)") }
        return next
    }

    private mutating func evaluateReference(
        to domain: String, _ macros: SPFMacros, _ term: String
    ) async throws(EvaluationError) -> (Result, String) {
        try countLookup(term)
        var inner = macros
        inner.domain = try expand(domain, macros)
        return try await evaluate(inner)
    }

    private mutating func matches(_ term: SPFRecord.Term, _ macros: SPFMacros) async throws(EvaluationError) -> Bool {
        switch term.mechanism {
        case .all: return true
        case .ip(let range): return range.contains(macros.address)
        case .include(let domain):
            let (result, reason) = try await evaluateReference(to: domain, macros, term.text)
            guard result != .none else { throw .permanent("\(term.text): \(reason)") }
            return result == .pass
        case .exists(let domain):
            try countLookup(term.text)
            return try await !lookUpRecords(try expand(domain, macros), .a).isEmpty
        case .a(let domain, let v4, let v6):
            try countLookup(term.text)
            return try await hostMatchesAddress(try targetDomain(domain, macros), v4, v6, macros.address)
        case .mx(let domain, let v4, let v6):
            try countLookup(term.text)
            let records = try await lookUpRecords(try targetDomain(domain, macros), .mx)
            guard records.count <= SPFEvaluator.maximumMXHosts else {
                throw .permanent("\(term.text): more than \(SPFEvaluator.maximumMXHosts) MX hosts")
            }
            for case .mailExchange(_, let host) in records
            where try await hostMatchesAddress(host, v4, v6, macros.address) { return true }
            return false
        case .ptr:
            // `ptr` is slow and discouraged (§5.5). Receivers may skip it, so treat it as not matching.
            try countLookup(term.text)
            return false
        }
    }

    private mutating func hostMatchesAddress(
        _ host: String, _ v4: Int, _ v6: Int, _ address: IPAddress
    ) async throws(EvaluationError) -> Bool {
        let (type, length): (DNSRecordType, Int) = if case .v4 = address { (.a, v4) } else { (.aaaa, v6) }
        return try await lookUpRecords(host, type).contains { record in
            guard case .address(let found) = record else { return false }
            return AddressRange("\(found)/\(length)")?.contains(address) == true
        }
    }

    private mutating func lookUpRecords(_ name: String, _ type: DNSRecordType) async throws(EvaluationError)
        -> [DNSRecord]
    {
        let answer: DNSAnswer
        do throws(DNSError) { answer = try await lookUp(name, type) } catch { throw .temporary("\(error)") }
        if answer.outcome != .found {
            voidLookupCount += 1
            guard voidLookupCount <= SPFEvaluator.maximumVoidLookups else {
                throw .permanent(
                    "more than \(SPFEvaluator.maximumVoidLookups) lookups returned nothing, the last for \(name)")
            }
        }
        return answer.records
    }

    private mutating func countLookup(_ term: String) throws(EvaluationError) {
        lookupCount += 1
        guard lookupCount <= SPFEvaluator.maximumLookups else {
            throw .permanent("more than \(SPFEvaluator.maximumLookups) lookups, at \(term)")
        }
    }

    private func targetDomain(_ domain: String?, _ macros: SPFMacros) throws(EvaluationError) -> String {
        guard let domain else { return macros.domain }
        return try expand(domain, macros)
    }

    private func expand(_ text: String, _ macros: SPFMacros) throws(EvaluationError) -> String {
        guard let name = macros.expand(text) else { throw .permanent("\"\(text)\" has a malformed macro") }
        return name
    }
}
