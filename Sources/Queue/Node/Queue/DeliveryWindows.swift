internal import Primitives
internal import Routing

/// Delivery windows: routes that deliver only at certain hours.
extension WaitingMail {
    /// Removes the recipients whose window is closed from `due`, and makes them wait until it opens.
    func waitForDeliveryWindow(
        _ due: inout [Int], of key: MessageKey, _ queue: inout MessageQueue, _ router: inout Router, _ rules: MailRules,
        _ now: Now
    ) {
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

    /// Ends a dequeued job if its delivery window has closed since its try began, and returns true. A try that began while the
    /// window was closed was forced by an operator, and proceeds.
    mutating func withdrawIfWindowClosed(_ key: JobKey, _ queue: inout MessageQueue, _ router: Router, _ now: Now)
        -> Bool
    {
        let (route, begun) = (queue.jobs[key].route, queue.jobs[key].tryStartedAt)
        guard !queue.jobs[key].hasHadTransaction, router.nextWindowOpening(route: route, after: now.wall) != nil,
            router.nextWindowOpening(route: route, after: begun) == nil
        else { return false }
        let message = queue.jobs[key].message
        requeueRecipients(of: key, to: message, &queue, now)
        queue.scheduleAfterJob(message, at: now.instant)
        return true
    }
}
