internal import Primitives
internal import Routing
internal import SMTP

/// What operators learn about mail that a provider's control fields keep from some upstreams.
extension Router {
    /// Whether the control fields keep all of these recipients from the upstream.
    func forbidsRedirect(of positions: [Int], _ key: MessageKey, to name: String, _ queue: borrowing MessageQueue)
        -> Bool
    {
        let providers = queue[key].controlProviders
        guard !providers.isEmpty, let target = upstream(named: name) else { return false }
        return !positions.contains {
            let route = configuredRoute(to: queue[key].recipients[$0].address, key, queue)
            return mayRedirect(from: route, to: target, controlledBy: providers)
        }
    }

    /// Says which upstreams the recipient may not use, and why; nil if the control fields change nothing.
    func routeLimit(
        of position: Int, _ key: MessageKey, _ queue: borrowing MessageQueue, _ rules: MailRules, _ now: Now
    ) -> String? {
        let (recipient, providers) = (queue[key].recipients[position], queue[key].controlProviders)
        guard !providers.isEmpty, !recipient.isFinished else { return nil }
        let narrowed = configuredRoute(to: recipient.address, key, queue)
        let whole = route(sender: queue[key].reversePath, recipient: recipient.address, marks: queue[key].matchedRoutes)
        let allowed = upstreamMask(route: narrowed, isNullSender: false)
        var excluded = upstreamMask(route: whole, isNullSender: false) & ~allowed
        if let target = redirectTarget(of: recipient, now, rules) {
            if mayRedirect(from: narrowed, to: target, controlledBy: providers) { return nil }
            excluded |= .only(target)
        }
        guard excluded != 0 else { return nil }
        return "only \(names(of: allowed)) may send this message: its header has control fields of "
            + "\(providers.map(\.displayName).joined(separator: " and ")), which \(names(of: excluded)) might ignore and "
            + "show to the recipients"
    }

    private func names(of mask: UpstreamMask) -> String {
        upstreams.upstreamIDs.filter(mask.has(upstream:)).map { upstreams[$0].name }.joined(separator: " or ")
    }
}
