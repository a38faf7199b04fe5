internal import Primitives

/// The output of `postconf`. Reading a value records that the conversion has dealt with it.
struct Parameters {
    final class ReadTracker { var names: Set<String> = [] }

    private let values: [String: String]
    private let readTracker: ReadTracker
    private let service: MasterCFService?

    init(_ output: String, readTracker: ReadTracker, service: MasterCFService? = nil) {
        values = Dictionary(Self.assignments(output)) { $1 }
        self.readTracker = readTracker
        self.service = service
    }

    /// Returns a setting and marks it as converted. Empty for a name that this version of Postfix lacks.
    subscript(name: String) -> String {
        if let service, service.overrides.contains(where: { $0.name == name }) {
            readTracker.names.insert("\(service.name)/\(service.type)/\(name)")
        } else {
            readTracker.names.insert(name)
        }
        return untrackedValue(name)
    }

    /// Returns a setting without marking it as converted.
    func untrackedValue(_ name: String) -> String { values[name] ?? "" }

    /// Marks settings as converted without using their values, which apply only as the default of another setting.
    func markConverted(_ names: String...) { for name in names { _ = self[name] } }

    func isOn(_ name: String) -> Bool { self[name].lowercased() == "yes" }

    /// The TLS security level of `smtp` or `smtpd`. If it is not set, the obsolete `use_tls` and `enforce_tls` decide.
    func tlsLevel(of side: String) -> String {
        let (level, isEnforced, isUsed) = (
            self["\(side)_tls_security_level"], isOn("\(side)_enforce_tls"), isOn("\(side)_use_tls")
        )
        guard level.isEmpty else { return level.lowercased() }
        if isEnforced { return side == "smtp" && isOn("smtp_tls_enforce_peername") ? "verify" : "encrypt" }
        return isUsed ? "may" : "none"
    }

    static func assignments(_ text: String) -> [(name: String, value: String)] {
        text.nonEmptyTrimmedLines.compactMap { $0.split(atFirst: "=").map { ($0.before.trimmed, $0.after.trimmed) } }
    }
}

/// An entry of master.cf.
struct MasterCFService {
    var name: String
    var type: String
    var command: String
    var overrides: [(name: String, value: String)]

    /// Parses the services from the output of `postconf -M` and `postconf -P`.
    static func parseAll(_ entries: String, _ overrides: String) -> [MasterCFService] {
        let assignments = Parameters.assignments(overrides)
        return entries.nonEmptyTrimmedLines.map { $0.split(whereSeparator: \.isWhitespace).map(String.init) }.filter {
            $0.count >= 8
        }
        .map { fields in
            let own = assignments.compactMap { name, value in
                name.removing(prefix: "\(fields[0])/\(fields[1])/").map { (name: $0, value: value) }
            }
            return MasterCFService(name: fields[0], type: fields[1], command: fields[7], overrides: own)
        }
    }

    /// Parses a port number or service name, as master.cf and next hops write it.
    static func port(_ text: String) -> UInt16? {
        UInt16(text) ?? ["smtp": 25, "submission": 587, "smtps": 465, "submissions": 465, "ssmtp": 465][text]
    }
}
