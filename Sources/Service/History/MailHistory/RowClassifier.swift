internal import Routing

/// Determines the provider and the cause under which a row is counted, and caches both.
final class RowClassifier {
    private let replies: ReplyClassifier
    private var causes: [String: String] = [:]
    private var providers: [String: String] = [:]

    init(_ replies: ReplyClassifier) { self.replies = replies }

    func key(of row: MailRow) -> SumKey { SumKey(hour: row.hour, provider: provider(of: row.domain), user: row.user) }

    func provider(of domain: String) -> String {
        if let known = providers[domain] { return known }
        let provider = Providers.builtIn.name(Providers.builtIn.peekProvider(domain))
        if providers.count > 10_000 { providers = [:] }
        providers[domain] = provider
        return provider
    }

    /// - Parameter code: 0 if the reply has none.
    func cause(_ code: Int, _ reply: String, at domain: String) -> String {
        let text = "\(code) \(reply)"
        if let known = causes[text] { return known }
        let answer = replies.classify(
            code: code == 0 ? nil : code, enhanced: "", text: reply, provider: provider(of: domain), stage: nil)
        if causes.count > 1000 { causes = [:] }
        causes[text] = answer.replyClass.rawValue
        return answer.replyClass.rawValue
    }
}
