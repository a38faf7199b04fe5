import Simulator

/// Prints the traffic of clusters of several sizes, and returns the exit status.
func reportScaling() -> Int32 {
    func text(_ traffic: Traffic) -> String {
        "\((traffic.messages * 10).rounded() / 10) protocol messages, \(Int(traffic.bytes)) bytes"
    }
    for nodes in [3, 9, 27] {
        let scaling = Scaling(nodes: nodes)
        if let violation = scaling.violation {
            say("\(nodes) nodes: \(violation)")
            return 1
        }
        say(
            """
            \(nodes) nodes
              per mail                        \(text(scaling.mail))
              per mail with idempotency key   \(text(scaling.mailWithKey))
              per node and idle second        \(text(scaling.idle))
            """)
    }
    return 0
}
