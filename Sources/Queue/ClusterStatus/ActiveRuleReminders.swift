internal import Node
internal import Primitives

/// Shows the rules for future mail among the problems of `status`, so that the operator does not forget to remove them.
struct ActiveRuleReminders {
    /// The most rules that are listed separately; one more problem sums up the rest.
    private static let maximumListed = 10

    private let rules: [RuleAnswer]

    init(_ rules: [RuleAnswer]) { self.rules = rules }

    var problems: [ProblemAnswer] {
        // The gravest and newest holds come first, so that the limit hides neither from the verdict or the alerts.
        let holds = rules.sorted { $0.at > $1.at }.compactMap(heldSenderProblem)
        let ranked = holds.filter(\.isDegraded) + holds.filter { !$0.isDegraded }
        var problems = Array(ranked.prefix(5 * ActiveRuleReminders.maximumListed))
        problems += rules.filter { $0.sender == nil }.prefix(ActiveRuleReminders.maximumListed).map(problemForRule)
        let rest = rules.count - problems.count
        if rest > 0 {
            problems.append(
                problem(
                    .suspended, "\(rest) more mail rules", effect: "depends on the rule",
                    remedy: [.step("list them all", run: "baton queue suspend --list")]))
        }
        return problems
    }

    private func heldSenderProblem(_ rule: RuleAnswer) -> ProblemAnswer? {
        guard let scope = rule.sender else { return nil }
        var held = problem(
            .senderHeld, severity: rule.needsOperator ? .degraded : .warning,
            "\(rule.subject) is held \(origin(of: rule))",
            effect: "its queued and new mail is kept, but not delivered",
            remedy: [
                .step("see a sample and send it", run: "baton reputation release \(scope.commandLineOptions)"),
                .step("or fix the cause, then", run: "baton reputation cancel \(scope.commandLineOptions)"),
            ])
        held.subject = scope.key
        held.action = .init(
            label: "Release held mail", path: "reputation/release",
            body: Dictionary(uniqueKeysWithValues: scope.fields.map { ($0, $1) }))
        return held
    }

    private func problemForRule(_ rule: RuleAnswer) -> ProblemAnswer {
        var problem = baseProblem(rule)
        problem.subject = rule.subject
        var body = ["mail": rule.mail, "value": rule.value, "action": rule.action]
        if let provider = rule.provider { body["provider"] = provider }
        problem.action = .init(label: "Remove rule", path: "rules/remove", body: body)
        return problem
    }

    private func origin(of rule: RuleAnswer) -> String {
        let why = rule.reason.isEmpty ? "" : ": \(rule.reason)"
        return
            "by \(rule.by) since \(truncatedToMinute(rule.at))\(rule.until.map { " until \(truncatedToMinute($0))" } ?? "")\(why)"
    }

    private func baseProblem(_ rule: RuleAnswer) -> ProblemAnswer {
        let who = origin(of: rule)
        switch rule.action {
        case "redirect":
            return problem(
                .redirected, "\(rule.subject) is redirected to \(rule.upstream ?? "?") \(who)",
                effect:
                    "its route is ignored while that upstream is configured; the mail "
                    + "waits if that upstream is unavailable",
                remedy: [
                    .step("remove the rule", run: "baton queue redirect --to-domain \(rule.value.shellQuoted) --off")
                ])
        case "hold":
            return problem(
                .suspended, "\(rule.subject) is held \(who)",
                effect: "the mail is accepted and held for an operator; it is neither delivered nor bounced",
                remedy: rule.provider != nil
                    ? [
                        .step("list it", run: "baton queue list --state held \(rule.commandLineOptions)"),
                        .step(
                            "remove the rule and release the held mail",
                            run: "baton queue release \(rule.commandLineOptions)"),
                    ]
                    : rule.mail == "toDomain"
                        ? [
                            .step(
                                "remove the rule and release the held mail",
                                run: "baton queue release --to-domain \(rule.value.shellQuoted)")
                        ]
                        : [
                            .step("list it", run: "baton queue list --state held"),
                            .step("remove the rule", run: "baton queue resume \(rule.commandLineOptions)"),
                        ])
        default:
            return problem(
                .suspended, "\(rule.subject) is rejected \(who)",
                effect: rule.until == nil
                    ? "clients get 550 5.7.1 and bounce the mail" : "clients get 450 4.7.1 and try again later",
                remedy: [.step("remove the rule", run: "baton queue resume \(rule.commandLineOptions)")])
        }
    }

    private func problem(
        _ kind: Problem.Kind, severity: Problem.Severity = .warning, _ summary: String, effect: String,
        remedy: [Problem.Step]
    ) -> ProblemAnswer {
        ProblemAnswer(
            Problem(
                kind, severity: severity, summary: summary, effect: effect,
                automaticAction: "applies the rule on all nodes, even after a restart", remedy: remedy), nodes: [])
    }

    /// Shortens an RFC 3339 time to the minute: `2026-11-24T12:04Z`.
    private func truncatedToMinute(_ time: String) -> String { "\(time.prefix(16))Z" }
}
