/// The statistics of a `baton send` run, as text and JSON.
struct SendStatistics {
    var acceptedCount = 0
    var acceptedBytes = 0
    /// The number of rejections by reply code. With `--retry` a message may be counted more than once.
    var rejectionsByCode: [Int: Int] = [:]
    var interruptedCount = 0
    var unansweredCount = 0
    /// The number of messages that were certainly not accepted: rejected, interrupted, or given up.
    var unsentCount = 0
    var lostConnections = 0
    var lastDisconnectReason = ""
    /// The reason for giving up on a message or the run; empty if there was none.
    var failureReason = ""
    var latencies = LatencySamples()
    var startedAt: Int64 = 0
    var endedAt: Int64 = 0

    func text(_ options: SendOptions, seconds: Double) -> String {
        let rate = seconds > 0 ? Double(acceptedCount) / seconds : 0
        let latency = latencies.quantiles([0.5, 0.99, 1])
        var lines = [
            "accepted \(acceptedCount) with 250 in \(fixedPoint(seconds)) s · \(fixedPoint(rate, 0))/s · "
                + "\(options.sessionCount) sessions · run \(options.runName)",
            "accept   p50 \(fixedPoint(latency[0])) ms · p99 \(fixedPoint(latency[1])) ms · "
                + "max \(fixedPoint(latency[2])) ms, from the final dot to its reply",
        ]
        if !rejectionsByCode.isEmpty || interruptedCount > 0 || lostConnections > 0 {
            let codes = rejectionsByCode.sorted { $0.key < $1.key }.map { "\($0.value) × \($0.key)" }.joined(
                separator: ", ")
            lines.append(
                "refused  \(codes.isEmpty ? "0" : codes) · \(interruptedCount) cut off before the final dot · "
                    + "\(lostConnections) connections lost\(lastDisconnectReason.isEmpty ? "" : " (\(lastDisconnectReason))")"
            )
        }
        if unansweredCount > 0 {
            lines.append("unanswered \(unansweredCount) final dots: these messages may have been accepted")
        }
        if unsentCount > 0 || !failureReason.isEmpty { lines.append("not sent \(unsentCount): \(failureReason)") }
        return lines.joined(separator: "\n")
    }

    func json(_ options: SendOptions, seconds: Double) -> String {
        let latency = latencies.quantiles([0.5, 0.99, 1])
        let codes = rejectionsByCode.sorted { $0.key < $1.key }.map { "\"\($0.key)\": \($0.value)" }.joined(
            separator: ", ")
        return """
            {"run": "\(options.runName)", "accepted": \(acceptedCount), "acceptedBytes": \(acceptedBytes), \
            "seconds": \(fixedPoint(seconds, 6)), "sessions": \(options.sessionCount), "unanswered": \(unansweredCount), \
            "unsent": \(unsentCount), "interrupted": \(interruptedCount), "lostConnections": \(lostConnections), \
            "refusals": {\(codes)}, "startedAt": \(fixedPoint(Double(startedAt) / 1e9, 6)), \
            "endedAt": \(fixedPoint(Double(endedAt) / 1e9, 6)), "acceptMilliseconds": {"p50": \
            \(fixedPoint(latency[0], 3)), "p99": \(fixedPoint(latency[1], 3)), "max": \(fixedPoint(latency[2], 3))}}
            """
    }
}
