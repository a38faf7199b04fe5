internal import Primitives
internal import Routing

/// Delivery windows: routes that deliver only at certain hours.
extension Node {
    /// Removes the recipients whose window is closed from `due`, and makes them wait until it opens.
    mutating func waitForDeliveryWindow(_ due: inout [Int], of key: MessageKey) {
        var open: [Int] = []
        for position in due {
            let recipient = queue[key].recipients[position]
            let route = router.route(of: recipient, key, queue, rules, now)
            if let opening = router.nextWindowOpening(route: route, after: now.wall) {
                queue[key].wait(position, forOpening: opening, now)
            } else {
                open.append(position)
            }
        }
        due = open
    }

}
