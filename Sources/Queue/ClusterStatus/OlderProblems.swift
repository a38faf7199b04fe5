internal import Node
internal import Primitives

/// Nodes up to 0.4.0 have some facts of a problem only in its texts. This is the only code that reads those.
extension ProblemAnswer {
    var withCurrentFields: ProblemAnswer {
        guard steps == nil else { return self }
        var problem = self
        problem.steps = remedy.replacing(bytes: "  ·  ", with: " · ").split(bytes: " · ").map { .step($0) }
        if upstream == nil, name.hasPrefix("upstream-") || kind == .oauthFailed || kind == .bounceStorm {
            problem.upstream = provider.flatMap { subject?.removing(suffix: " at \($0)") } ?? subject
        }
        if kind == .destinationDeferred {
            problem.says = summary.firstRange(of: ": ").map { String(summary[$0.upperBound...]) }
        }
        if kind == .canaryFailed, subject != upstream, provider == nil {
            problem.provider = subject?.split(bytes: " at ").last
        }
        problem.addActionAndLinks()
        return problem
    }
}
