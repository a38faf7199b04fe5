internal import Routing

/// Determines the provider and the cause under which a row is counted, and caches both.
final class RowClassifier {
    private let replyClassifier: ReplyClassifier
    private var causeCache: [String: String] = [:]
    private var providerCache: [String: String] = [:]

    init(_ replies: ReplyClassifier) { self.replyClassifier = replies }

    func key(of row: MailRow) -> SumKey { SumKey(hour: row.hour, provider: provider(of: row.domain), user: row.user) }

    func provider(of domain: String) -> String {
        if let known = providerCache[domain] { return known }
        let provider = Providers.builtIn.name(Providers.builtIn.peekProvider(domain))
        if providerCache.count > 10_000 { providerCache = [:] }
        providerCache[domain] = provider
        return provider
    }

    /// - Parameter code: 0 if the reply has none.
    func cause(_ code: Int, _ reply: String, at domain: String) -> String {
        let text = "\(code) \(reply)"
        if let known = causeCache[text] { return known }
        let answer = replyClassifier.classify(
            code: code == 0 ? nil : code, enhanced: "", text: reply, provider: provider(of: domain), stage: nil)
        if causeCache.count > 1000 { causeCache = [:] }
        causeCache[text] = answer.replyClass.rawValue
        return answer.replyClass.rawValue
    }
}
