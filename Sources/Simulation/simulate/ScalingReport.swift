import Simulator

/// Prints the traffic of clusters of several sizes, and returns the exit status.
func reportScaling() -> Int32 {
    func text(_ traffic: Traffic) -> String {
        "\((traffic.messages * 10).rounded() / 10) protocol messages, \(Int(traffic.bytes)) bytes"
    }
    for nodes in [3, 9, 27] {
        let scaling = ScalingMeasurement(nodes: nodes)
        if let violation = scaling.violation {
            printAndFlush("\(nodes) nodes: \(violation)")
            return 1
        }
        printAndFlush(
            """
            \(nodes) nodes
              per mail                        \(text(scaling.trafficPerMail))
              per mail with idempotency key   \(text(scaling.trafficPerKeyedMail))
              per node and idle second        \(text(scaling.idleTrafficPerSecond))
            """)
    }
    return 0
}
