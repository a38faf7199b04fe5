internal import EventLoop
internal import Node
internal import Primitives
internal import SMTP

/// The users who recently sent mail with a From outside their domains, for `status`.
struct ForeignFromTracker {
    private static let reportingPeriod = Duration.hours(1)
    /// `status` lists at most this many users; the log names all of them.
    private static let maximumUsers = 20

    private var latestPerUser: [(user: String, author: String, at: Instant)] = []

    mutating func add(_ author: String, user: String, at now: Instant) {
        latestPerUser = latestPerUser.filter { $0.user != user }.suffix(Self.maximumUsers - 1) + [(user, author, now)]
    }

    func problems(at now: Instant) -> [Problem] {
        latestPerUser.filter { now - $0.at < Self.reportingPeriod }.map { user, author, _ in
            Problem(
                .foreignFrom, severity: .warning, subject: user,
                summary: "user \(user) sent mail with From \(author), outside the domains of its senders",
                effect: "such mail has no DKIM signature from Baton and may fail DMARC",
                automaticAction: "relays it unsigned",
                remedy: ["add the domain to the user's senders, or set smtp.foreignFrom to \"reject\""])
        }
    }
}

extension Pipeline {
    func recordForeignAuthor(_ author: Address, user: String) {
        foreignFromTracker.add(author.abbreviated, user: user, at: Clock.instant())
        log.log("foreign-from", .info, [.init("user", user), .init("author", author.abbreviated)])
    }
}
