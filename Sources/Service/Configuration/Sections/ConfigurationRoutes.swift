import Primitives
import Routing
import SMTP

extension Configuration {
    private static let routeKeys = [
        "recipientDomain", "senderDomain", "sender", "user", "client", "header", "size", "priority", "upstreams",
        "fallback", "retry", "lifetime", "hours", "days", "timeZone", "assignPriority",
    ]
    /// More fallback tiers would be too hard for an operator to reason about.
    private static let maximumFallbackTiers = 8
    /// Limits the header fields that routes may test, because each must be looked up in every message.
    private static let maximumRouteHeaderFields = 16

    mutating func readRoutes(_ file: ConfigurationSection) {
        guard let items = file.list("routes") else {
            // Without routes, all mail may use every upstream.
            if file.value("routes") == nil { routes = [Route(upstreams: upstreams.map(\.name))] }
            return
        }
        if items.isEmpty {
            file.addError("routes", "expected at least one route, got none; omit the key to use all upstreams")
        }
        let hasUsers =
            file.value("api")?.member("listen") != nil || smtp.listeners.contains { $0.authentication != .off }
        for item in items {
            guard
                let section = ConfigurationSection(
                    item.value, at: item.path, keys: Configuration.routeKeys, file.report)
            else { continue }
            readRoute(section, hasUsers: hasUsers)
        }
        checkRoutes(file)
    }

    private func checkRoutes(_ file: ConfigurationSection) {
        if let last = routes.last, !last.matchesAllMail {
            file.addWarning(
                "routes",
                "no catch-all route: unmatched mail may use any upstream; end the list with { upstreams: […] }")
        }
        if let early = routes.dropLast().firstIndex(where: \.matchesAllMail) {
            file.addWarning("routes", "routes[\(early)] matches all mail: the routes after it are never used")
        }
        let marked = routes.count(where: \.hasMessageConditions)
        if marked > Router.maximumMessageConditions {
            file.addError(
                "routes",
                "expected at most \(Router.maximumMessageConditions) routes with user, client, header, size or priority, got \(marked)"
            )
        }
        let fields = Route.headerFields(of: routes)
        if fields.count > Configuration.maximumRouteHeaderFields {
            file.addError(
                "routes",
                "expected at most \(Configuration.maximumRouteHeaderFields) header fields across "
                    + "all routes (priority uses 3), got \(fields.count)"
            )
        }
    }

    private mutating func readRoute(_ section: ConfigurationSection, hasUsers: Bool) {
        var route = Route(upstreams: upstreamNames(section, "upstreams"))
        if section.value("upstreams") == nil {
            section.addError("upstreams", "missing: expected a list of upstream names")
        }
        if case .array(let items)? = section.value("upstreams")?.kind, items.isEmpty {
            section.addError("upstreams", "expected at least one upstream name, got none")
        }
        route.fallback = readFallbackTiers(section, after: route.upstreams)
        route.recipientDomains = domains(section, "recipientDomain")
        route.senderDomains = domains(section, "senderDomain")
        for item in section.strings("sender", "a mail address or \"<>\"") ?? [] {
            if item.text == "<>" || (try? Address(path: item.text.utf8)) != nil {
                route.senders.append(item.text.lowercased())
            } else {
                section.report.addError(
                    item.path, item.value.position,
                    "expected a mail address, or \"<>\" for the null sender, got \"\(item.text)\"")
            }
        }
        readMessageConditions(section, into: &route)
        if !route.users.isEmpty, !hasUsers {
            section.addWarning(
                "user", "no listener has authentication, and api.listen is not set: the route never matches")
        }
        route.retry = section.retryWaits()
        route.lifetime = section.duration("lifetime", in: Configuration.messageLifetimeRange)
        route.window = readDeliveryWindow(section)
        route.assignedPriority = section.choice("assignPriority", of: Route.Priority.allCases)
        routes.append(route)
    }

    /// Reads `fallback`. A list of names is one tier; a list of lists is several tiers, which are tried in order.
    private func readFallbackTiers(_ section: ConfigurationSection, after primary: [String]) -> [[String]] {
        var tiers: [[String]] = []
        if case .array(let items)? = section.value("fallback")?.kind, items.contains(where: \.isList) {
            for item in section.list("fallback") ?? [] {
                if item.value.isList {
                    let given =
                        section.strings(in: item.value, at: item.path, Configuration.expectedUpstreamNameText) ?? []
                    if given.isEmpty {
                        section.report.addError(item.path, item.value.position, "expected at least one upstream name")
                    }
                    tiers.append(upstreamNames(given, section.report))
                } else {
                    section.report.addError(
                        item.path, item.value.position,
                        "expected a list of names, like the other tiers, got \(item.value.diagnosticDescription)")
                }
            }
        } else {
            tiers = [upstreamNames(section, "fallback")]
        }
        tiers.removeAll(where: \.isEmpty)
        if tiers.count > Configuration.maximumFallbackTiers {
            section.addError(
                "fallback", "expected at most \(Configuration.maximumFallbackTiers) tiers, got \(tiers.count)")
        }
        var seen = Set(primary)
        for name in tiers.joined() where !seen.insert(name).inserted {
            section.addWarning("fallback", "\"\(name)\" appears twice in the route; only the first occurrence is used")
        }
        return tiers
    }

    private func readMessageConditions(_ section: ConfigurationSection, into route: inout Route) {
        section.warnOfNegatedPatterns(in: "user")
        route.users = (section.strings("user", "a user name such as \"shop\" or \"news-*\"") ?? []).map {
            Glob($0.text)
        }
        route.clients = section.addressRanges("client", "an address or range such as \"10.0.3.0/24\"")
        route.headers = readHeaderConditions(section)
        if let size = section.section("size", keys: ["over", "upTo"]) {
            let range = ByteCount(bytes: 1)...ByteCount.gibibytes(1)
            route.sizeOver = size.size("over", in: range)
            route.sizeUpTo = size.size("upTo", in: range)
            if size.value("over") == nil, size.value("upTo") == nil {
                section.addError("size", "expected { over: \"5MiB\" }, { upTo: \"5MiB\" } or both")
            }
            if let over = route.sizeOver, let upTo = route.sizeUpTo, over >= upTo {
                section.addError("size", "no message can be over \(over) and at most \(upTo)")
            }
        }
        for item in section.strings("priority", "\"low\", \"normal\" or \"high\"") ?? [] {
            if let priority = Route.Priority(rawValue: item.text) {
                route.priorities.append(priority)
            } else {
                section.report.addError(
                    item.path, item.value.position, "expected \"low\", \"normal\" or \"high\", got \"\(item.text)\"")
            }
        }
    }

    private func readHeaderConditions(_ section: ConfigurationSection) -> [Route.HeaderCondition] {
        guard let value = section.value("header") else { return [] }
        guard let header = ConfigurationSection(anyKeysOf: value, at: section.path("header"), section.report) else {
            return []
        }
        var headers: [Route.HeaderCondition] = []
        if header.keys.isEmpty {
            section.addError("header", "expected a header field and a pattern, such as { \"X-Campaign\": \"news*\" }")
        }
        for name in header.keys {
            let isName = !name.isEmpty && name.utf8.allSatisfy { (0x21...0x7e).contains($0) && $0 != 0x3a }
            if !isName || name.utf8.count > 64 {
                header.addError(
                    name, "expected the name of a header field such as \"X-Campaign\" (up to 64 characters)")
                continue
            }
            let patterns = (header.strings(name, "a pattern such as \"news*\"") ?? []).map { Glob($0.text) }
            if !patterns.isEmpty { headers.append(Route.HeaderCondition(name: name, patterns: patterns)) }
        }
        return headers
    }

    // MARK: Shared

    static let messageLifetimeRange = Duration.seconds(10)...Duration.days(60)

    static let expectedUpstreamNameText = "the name of an upstream"

    /// Reads a list of upstream names, and reports those that are not configured.
    func upstreamNames(_ section: ConfigurationSection, _ key: String) -> [String] {
        upstreamNames(section.strings(key, Configuration.expectedUpstreamNameText) ?? [], section.report)
    }

    private func upstreamNames(
        _ items: [(text: String, value: JSON5, path: String)], _ report: ConfigurationReport
    ) -> [String] {
        let known = upstreams.map(\.name)
        var result: [String] = []
        for item in items {
            if known.contains(item.text) {
                result.append(item.text)
            } else {
                let hint =
                    closestMatch(item.text, of: known).map { "did you mean \"\($0)\"?" }
                    ?? "known: \(known.joined(separator: ", "))"
                report.addError(item.path, item.value.position, "no upstream is named \"\(item.text)\"; \(hint)")
            }
        }
        return result
    }

    private func domains(_ section: ConfigurationSection, _ key: String) -> [String] {
        section.values(key, "a domain such as \"example.com\" or \"*.example.com\"") { text in
            isDomainName(text.hasPrefix("*.") ? String(text.dropFirst(2)) : text) ? text.lowercased() : nil
        }
    }
}
