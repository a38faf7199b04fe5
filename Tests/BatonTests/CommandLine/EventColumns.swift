import Feedback
import SMTP

/// The manual's words for an event's effects. `Tests/Integration/provider_events.py` compares them with what a node does.
extension EventTable.Meaning {
    static let columns = ["result", "fault", "recipient", "resent", "counts against"]

    var cells: [String] {
        switch self {
        case .delivered: ["delivered", "", "", "", ""]
        case .complained: ["complained", "sender", "opted out", "", "sender"]
        case .unsubscribed: ["unsubscribed", "", "unsubscribed", "", ""]
        case .deferred(let cause): ["deferred", cause.cells[0], "", "", cause.cells[3]]
        case .bounced(let cause): [cause.isProviderSuppression ? "remembered" : "bounced"] + cause.cells
        case .recorded(let kind): [kind.rawValue, "unknown", "", "", ""]
        case .ignored: ["ignored", "", "", "", ""]
        }
    }
}

extension ReportedCause {
    fileprivate var cells: [String] {
        switch self {
        case .reply: ["by reply", "by reply", "by reply", "by reply"]
        case .soft: ["by reply", "", "by reply", "by reply"]
        case .expiry: ["last deferral", "", "by reply", "by reply"]
        case .address: ["recipient†", "suppressed†", "by reply", "sender†"]
        case .block: ["provider†", "", "yes†", "upstream†"]
        case .mailbox: ["recipient", "", "", ""]
        case .message: ["message", "", "", ""]
        case .sender: ["sender", "", "yes", "upstream"]
        case .account: ["account", "", "yes", "upstream"]
        case .provider: ["provider", "", "yes", ""]
        case .earlierBounce: ["", "suppressed", "", ""]
        case .earlierComplaint: ["", "opted out", "", ""]
        case .earlierUnsubscribe: ["", "unsubscribed", "", ""]
        case .unspecified: ["unknown", "", "", ""]
        }
    }
}
