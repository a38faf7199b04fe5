internal import Configuration
internal import Primitives

/// `--role` changes the catch-all route. Routes with conditions belong to the operator.
extension SetupOptionApplier {
    enum UpstreamRole: String {
        case main, fallback
        case removed = "none"

        init(text: String) throws {
            guard let role = Self(rawValue: text) else {
                throw UsageError("--role: expected main, fallback or none, got \(text)")
            }
            self = role
        }
    }

    private var catchAllRoutePath: String? {
        let conditions = ["recipientDomain", "senderDomain", "sender", "user", "client", "header", "size", "priority"]
        return file.itemPaths("routes").first { !file.keys($0).contains(where: conditions.contains) }
    }

    var mainUpstreams: [String] { catchAllRoutePath.map { file.strings("\($0).upstreams") } ?? upstreamNames }

    mutating func assignUpstream(_ name: String, as role: UpstreamRole) throws {
        // Without a catch-all route, every upstream is a main one.
        if catchAllRoutePath == nil, role == .fallback {
            try file.insert(["upstreams": upstreamNames] as JSON, into: "routes")
        }
        guard let route = catchAllRoutePath else { return }
        let (main, fallback) = ("\(route).upstreams", "\(route).fallback")
        let others = file.strings(main).filter { $0 != name }
        if others.isEmpty, role != .main {
            throw UsageError("--role: only fallbacks would remain; first give another upstream --role main")
        }
        try file.setStrings(main, to: role == .main ? others + [name] : others)
        let places = occurrences(of: name, in: fallback)
        if role != .fallback {
            for place in places.reversed() { try file.removeWithEmptyParents(place) }
        } else if places.isEmpty, file.has("\(fallback).0.0") {
            // The operator has made tiers; the new one is the last.
            try file.insert([name], into: fallback)
        } else if places.isEmpty {
            try file.setStrings(fallback, to: file.strings(fallback) + [name])
        }
        if file.itemPaths("routes").count > 1 {
            operatorNotes.append("--role applies to the catch-all route; the other routes are unchanged")
        } else if !places.isEmpty, file.keys(route) == ["upstreams"], Set(file.strings(main)) == Set(upstreamNames) {
            try file.remove("routes")
        }
    }

    /// The paths at which other settings name an upstream.
    func settingPathsReferring(to name: String) -> [String] {
        let lists = file.itemPaths("routes").flatMap { ["\($0).upstreams", "\($0).fallback"] }
        return (lists + ["delivery.bounces.upstreams"]).flatMap { occurrences(of: name, in: $0) }
    }

    private func occurrences(of name: String, in path: String) -> [String] {
        file.string(path) == name ? [path] : file.itemPaths(path).flatMap { occurrences(of: name, in: $0) }
    }
}
