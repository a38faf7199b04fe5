import Primitives
import SMTP

/// A fault of an upstream that still accepts connections.
struct UpstreamIncident: CustomStringConvertible {
    enum Symptom {
        case reply(Reply)
        case delay(Duration)
        case drop
    }

    /// Nil for the greeting.
    var stage: Refusal.Stage?
    var symptom: Symptom
    /// The share of commands that it affects.
    var affectedFraction: Double
    /// If set, the upstream alternates between failing and working, for this long each.
    var flapInterval: Duration?
    var began = Instant(nanoseconds: 0)
    /// When the upstream works again, and sends the replies that it has delayed.
    var ends = Instant.distantFuture

    init(_ symptom: Symptom, at stage: Refusal.Stage?) {
        self.symptom = symptom
        self.stage = stage
        affectedFraction = 1
    }

    /// - Parameter wordings: Real replies that do not concern a recipient. The incident may use one, or a mix of their words.
    init(wordings: [Reply], _ random: inout SeededRandom) {
        stage = random.pick([nil, .mail, .mail, .rcpt, .rcpt, .data, .eod, .eod, .eod])
        affectedFraction = random.pick([1, 1, 1, 0.5, 0.2, 0.05])
        flapInterval = random.chance(0.25) ? random.duration(acrossOrdersOf: .seconds(1)...(.minutes(2))) : nil
        switch random.number(0...9) {
        case 0: symptom = .drop
        case 1: symptom = .delay(.hours(1))
        case 2, 3: symptom = .delay(random.duration(acrossOrdersOf: .milliseconds(600)...(.minutes(2))))
        case 4, 5, 6: symptom = .reply(random.pick(wordings))
        default:
            let words = (0..<random.number(1...8)).compactMap { _ in
                random.pick(wordings).text.split(whereSeparator: { $0 <= 0x20 }).randomElement(using: &random)
            }
            // Drop qmail's `(#5.1.x)` status codes, which would turn the reply into a rejection of the recipient.
            .filter { !$0.starts(with: "(#5.1.".utf8) }
            let code = random.pick([421, 450, 451, 451, 452, 454, 500, 503, 530, 550, 550, 552, 553, 554, 554])
            let (subject, detail) = (UInt16(random.pick([0, 3, 4, 5, 6, 7])), UInt16(random.number(0...8)))
            let status = random.chance(0.6) ? "\(code / 100).\(subject).\(detail)" : ""
            symptom = .reply(
                Reply(code, EnhancedCode(leading: Array(status.utf8)), text: Array(words.joined(separator: [0x20]))))
        }
    }

    func isActive(at now: Instant) -> Bool {
        now < ends && flapInterval.map { Int((now - began) / $0) % 2 == 0 } ?? true
    }

    var description: String {
        let what =
            switch symptom {
            case .reply(let reply): "'\(reply)'"
            case .delay(let delay): "a delay of \(delay.shortDescription)"
            case .drop: "a dropped connection"
            }
        let flaps = flapInterval.map { ", flapping every \($0.shortDescription)" } ?? ""
        return "\(what) at \(stage?.rawValue ?? "the greeting") for \(Int(affectedFraction * 100)) %\(flaps)"
    }
}

extension Simulation {
    /// Applies the upstream's incident to this stage. Returns true if the incident answered the command or ended the connection.
    func applyIncident(at stage: Refusal.Stage?, _ link: UpstreamLink) -> Bool {
        guard let incident = upstreams[link.upstreamIndex].incident, incident.stage == stage,
            incident.isActive(at: clock),
            random.chance(incident.affectedFraction)
        else { return false }
        switch incident.symptom {
        case .reply(let text):
            if text.isPermanent,
                let path = link.server.reversePath ?? link.transactions.values.first?.request.reversePath?.bytes
            {
                markRefused(from: path, link)
            }
            reply(text, link)
            if text.code == 421 || stage == nil { hangUp(link) }
            return true
        case .delay(let delay):
            link.lastArrivalAtClient = max(
                link.lastArrivalAtClient, min(max(link.lastArrivalAtClient, clock) + delay, incident.ends))
            return false
        case .drop:
            if stage == .eod, let message = link.server.transaction?.message { unansweredByIncident.insert(message) }
            hangUp(link)
            return true
        }
    }
}
