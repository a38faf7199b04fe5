extension Problem {
    /// A full history drops about one day's mail a day, so a shorter warning would come and go.
    package static let sizeLimitWarningDuration = Duration.days(2)

    /// Data was deleted before the end of its retention period.
    ///
    /// - Parameter section: The section of the configuration that has `maximumSize` and `retention`.
    /// - Parameter limit: What was reached, if it is not `maximumSize`.
    package static func sizeLimitReached(in section: String, limit: String? = nil, lost: String, effect: String)
        -> Problem
    {
        let raise = limit == nil ? "raise \(section).maximumSize" : "enlarge the disk"
        return Problem(
            .historyTrimmed, severity: .warning, subject: section,
            summary: "\(limit ?? "\(section).maximumSize") is reached: \(lost)", effect: effect,
            automaticAction: "drops the oldest first; mail is not affected",
            remedy: [
                .step("\(raise), or lower \(section).retention to what fits", run: "baton explain history-trimmed")
            ])
    }
}
