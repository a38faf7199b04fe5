/// The statistics of a `baton send` run, as text and JSON.
struct SendStatistics {
    var accepted = 0
    var acceptedBytes = 0
    /// The number of rejections by reply code. With `--retry` a message may be counted more than once.
    var refusals: [Int: Int] = [:]
    var interrupted = 0
    var unanswered = 0
    /// The number of messages that were certainly not accepted: rejected, interrupted, or given up.
    var unsent = 0
    var lostConnections = 0
    var lastLoss = ""
    /// The reason for giving up on a message or the run; empty if there was none.
    var failureReason = ""
    var latencies = LatencySamples()
    var startedAt: Int64 = 0
    var endedAt: Int64 = 0

    func text(_ options: SendOptions, seconds: Double) -> String {
        let rate = seconds > 0 ? Double(accepted) / seconds : 0
        let latency = latencies.quantiles([0.5, 0.99, 1])
        var lines = [
            "accepted \(accepted) with 250 in \(fixedPoint(seconds)) s · \(fixedPoint(rate, 0))/s · "
                + "\(options.sessions) sessions · run \(options.run)",
            "accept   p50 \(fixedPoint(latency[0])) ms · p99 \(fixedPoint(latency[1])) ms · "
                + "max \(fixedPoint(latency[2])) ms, from the final dot to its reply",
        ]
        if !refusals.isEmpty || interrupted > 0 || lostConnections > 0 {
            let codes = refusals.sorted { $0.key < $1.key }.map { "\($0.value) × \($0.key)" }.joined(separator: ", ")
            lines.append(
                "refused  \(codes.isEmpty ? "0" : codes) · \(interrupted) cut off before the final dot · "
                    + "\(lostConnections) connections lost\(lastLoss.isEmpty ? "" : " (\(lastLoss))")")
        }
        if unanswered > 0 { lines.append("unanswered \(unanswered) final dots: these messages may have been accepted") }
        if unsent > 0 || !failureReason.isEmpty { lines.append("not sent \(unsent): \(failureReason)") }
        return lines.joined(separator: "\n")
    }

    func json(_ options: SendOptions, seconds: Double) -> String {
        let latency = latencies.quantiles([0.5, 0.99, 1])
        let codes = refusals.sorted { $0.key < $1.key }.map { "\"\($0.key)\": \($0.value)" }.joined(separator: ", ")
        return """
            {"run": "\(options.run)", "accepted": \(accepted), "acceptedBytes": \(acceptedBytes), \
            "seconds": \(fixedPoint(seconds, 6)), "sessions": \(options.sessions), "unanswered": \(unanswered), \
            "unsent": \(unsent), "interrupted": \(interrupted), "lostConnections": \(lostConnections), \
            "refusals": {\(codes)}, "startedAt": \(fixedPoint(Double(startedAt) / 1e9, 6)), \
            "endedAt": \(fixedPoint(Double(endedAt) / 1e9, 6)), "acceptMilliseconds": {"p50": \
            \(fixedPoint(latency[0], 3)), "p99": \(fixedPoint(latency[1], 3)), "max": \(fixedPoint(latency[2], 3))}}
            """
    }
}
