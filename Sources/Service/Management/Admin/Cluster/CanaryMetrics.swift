internal import Node

extension Metrics {
    /// Unlike the other metrics, these are the cluster's, and the same on every node.
    mutating func addCanaries(_ upstreams: [UpstreamStatus]) {
        let groups = upstreams.flatMap { upstream in
            Dictionary(grouping: upstream.canaries ?? [], by: \.provider).sorted { $0.key < $1.key }.map {
                (labels: [("upstream", upstream.name), ("provider", $0.key)], canaries: $0.value)
            }
        }
        addHeader("baton_canary_result", "gauge", "Seeds by the result of their latest canary.")
        for (labels, canaries) in groups { addCounts("baton_canary_result", labels, of: canaries.map(\.result)) }
        addHeader("baton_canary_authentication", "gauge", "Seeds by the receiver's SPF, DKIM and DMARC result.")
        for (labels, canaries) in groups {
            for (method, checks) in Dictionary(grouping: canaries.flatMap(\.authentication), by: \.method).sorted(by: {
                $0.key < $1.key
            }) {
                addCounts("baton_canary_authentication", labels + [("method", method)], of: checks.map(\.result))
            }
        }
        addHeader("baton_canary_delay_seconds", "gauge", "Time that the latest canary took to arrive.")
        for (labels, canaries) in groups {
            if let delay = canaries.compactMap(\.delaySeconds).max() {
                addSample("baton_canary_delay_seconds", labels, delay)
            }
        }
        addHeader(
            "baton_canary_kept_ratio", "gauge", "Fraction of its mail for a provider that canaries leave an upstream.")
        for (labels, canaries) in groups {
            addSample("baton_canary_kept_ratio", labels, canaries.compactMap(\.keptShare).max() ?? 1)
        }
    }

    private mutating func addCounts(_ name: String, _ labels: [(String, String)], of results: [String]) {
        for result in Set(results).sorted() {
            addSample(name, labels + [("result", result)], Double(results.count { $0 == result }))
        }
    }
}
