internal import Primitives

/// A sending service whose `ControlField`s must not reach another company. Journals store the raw values.
package enum ControlProvider: String, CaseIterable, Sendable {
    case mailgun, sendgrid, mandrill, brevo, sparkpost

    package var displayName: String {
        switch self {
        case .mailgun: "Mailgun"
        case .sendgrid: "SendGrid"
        case .mandrill: "Mandrill"
        case .brevo: "Brevo"
        case .sparkpost: "SparkPost"
        }
    }

    private var hostSuffixes: [String] {
        switch self {
        case .mailgun: [".mailgun.org"]
        case .sendgrid: [".sendgrid.net"]
        case .mandrill: [".mandrillapp.com"]
        case .brevo: [".brevo.com", ".sendinblue.com"]
        case .sparkpost: [".sparkpostmail.com"]
        }
    }

    /// The provider that the upstream's feedback or all of its host names show.
    init?(of upstream: Upstream) {
        let hosts = upstream.addresses.map {
            ($0.split(atLast: ":")?.before ?? $0).lowercased().trimmingScalars { $0 == "." }
        }
        let found = Self.allCases.first { provider in
            upstream.feedback?.form.rawValue == provider.rawValue
                || !hosts.isEmpty && hosts.allSatisfy { provider.hostSuffixes.contains(where: $0.hasSuffix) }
        }
        guard let found else { return nil }
        self = found
    }
}

/// Decides which of a route's upstreams may get mail with a provider's control fields.
struct ControlledUpstreams: Sendable {
    /// Indexed by upstream number.
    private let providers: [ControlProvider?]
    private let declaredFilters: Router.UpstreamMask

    init(_ upstreams: [Upstream] = []) {
        providers = upstreams.map(ControlProvider.init(of:))
        declaredFilters = Router.UpstreamMask(upstreams.upstreamIDs) { upstreams[$0].isAuthoritative == true }
    }

    func provider(of upstream: UpstreamID) -> ControlProvider? { providers[upstream] }

    /// Mail with the fields of several providers keeps to the one that comes first on the route.
    func allowed(in tiers: [[UpstreamID]], for wanted: [ControlProvider]) -> Router.UpstreamMask {
        let firstTier: Router.UpstreamMask = (tiers.first ?? []).reduce(0) { $0 | .only($1) }
        guard let provider = tiers.joined().compactMap(provider(of:)).first(where: wanted.contains) else {
            return firstTier
        }
        let own: Router.UpstreamMask = tiers.joined().filter { providers[$0] == provider }.reduce(0) { $0 | .only($1) }
        // A header field must not let a sender bypass the operator's filter.
        return own & firstTier == 0 ? own | firstTier & declaredFilters : own
    }
}
