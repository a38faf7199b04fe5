internal import Node
internal import NodeServices
internal import Primitives

/// Queue actions during a rolling upgrade. Version 0.1.0 matches addresses as substrings and acts on whole messages. So instead of
/// the filter, such a node gets the IDs of those messages in which the filter selects every affected recipient.
extension QueueService {
    func act(_ asked: ActionRequest, atOlder node: String) async -> ActionAnswer? {
        let (filter, ids) = (asked.filter ?? .init(), asked.ids ?? [])
        guard
            let response = await services.ask(
                node, filter.listing(ids: ids, limit: RequestLimits.listed), timeout: PeerTimeout.command),
            let listed: QueueListAnswer = response.decode()
        else { return nil }
        let skipsScheduled = ["retry", "release"].contains(asked.verb) && ids.isEmpty && filter.state == nil
        let messages = listed.messages.filter { message in
            if message.owner != node || skipsScheduled && message.state == "scheduled" { return false }
            return filter.matchesAddresses(of: message) && message.unfinished.contains(where: filter.selects)
        }
        var answer = ActionAnswer(
            verb: asked.verb, dryRun: asked.dryRun ?? false, matched: messages.count,
            samples: messages.prefix(3).map(filter.sample), outcomes: [:], messages: [],
            remaining: listed.matched - listed.messages.count, silent: [])
        guard !answer.dryRun else { return answer }
        var whole: [String] = []
        for message in messages {
            if filter.covers(message, for: asked.verb) {
                whole.append(message.id)
            } else {
                answer.count("olderOwner", message.id)
            }
        }
        var unfiltered = asked
        unfiltered.filter = nil
        for part in PeerMessage.parts(whole) { await forward(node, part, unfiltered, into: &answer) }
        return answer
    }
}

extension ActionRequest.Filter {
    /// Whether `from` and `to` really match the message. An older node also lists messages that match only as a substring.
    func matchesAddresses(of message: MessageAnswer) -> Bool {
        let sender = message.sender.isEmpty ? "<>" : message.sender
        if let from, !SearchPattern(address: from).matches(sender) { return false }
        guard let pattern = to.map(SearchPattern.init(address:)) else { return true }
        return message.recipients.contains { pattern.matches($0.address) }
    }

    func sample(_ message: MessageAnswer) -> MessageAnswer {
        var sample = message
        if provider == nil { sample.matchedRecipients = message.unfinished.filter(selects).map(\.address) }
        return sample
    }

    /// Ignores `provider`, which only the owner can evaluate.
    fileprivate func selects(_ recipient: MessageAnswer.Recipient) -> Bool {
        if let to, !SearchPattern(address: to).matches(recipient.address) { return false }
        if let upstream, recipient.upstream != upstream { return false }
        // "waiting" is short for "waiting for upstream".
        return state.map { recipient.state.hasPrefix($0) } ?? true
    }

    /// Whether an action on the whole message changes selected recipients only.
    fileprivate func covers(_ message: MessageAnswer, for verb: String) -> Bool {
        let domains = Set(message.recipients.map { $0.address.split(atLast: "@")?.after.lowercased() })
        if provider != nil, domains.count > 1 { return false }
        let held = message.recipients.filter { $0.state == "held" }
        return (verb == "release" && !held.isEmpty ? held : message.unfinished).allSatisfy(selects)
    }
}

extension MessageAnswer {
    /// Includes cancelled recipients, which may still be restorable.
    fileprivate var unfinished: [Recipient] {
        recipients.filter { !["delivered", "failed", "expired"].contains($0.state) }
    }
}
