import Primitives

/// A seeded generator of legitimate mail that resembles loops and bad lists.
struct OrdinaryTraffic {
    enum Sender: CaseIterable { case shop, crm, monitoring, school, newsletter }

    /// Messages that follow each other at one interval.
    typealias Burst = (mail: [SampleMail], gap: Duration)

    private let sender: Sender
    private var random: SeededRandom
    private let staff = (0..<12).map { "staff\($0)@example.com" }

    init(_ sender: Sender, seed: Int) {
        self.sender = sender
        random = SeededRandom(seed: UInt64(seed))
    }

    mutating func day(_ day: Int, at now: WallTime) -> [Burst] {
        switch sender {
        case .shop: shop(day)
        case .crm: crm(day, now)
        case .monitoring: monitoring(day)
        case .school: school(day)
        case .newsletter: newsletter(day)
        }
    }

    private mutating func number(_ range: ClosedRange<Int>) -> Int { .random(in: range, using: &random) }
    private mutating func quickly() -> Duration { .milliseconds([0, 2, 20, 200, 2000][number(0...4)]) }

    private mutating func people(_ count: ClosedRange<Int>, gone: Double = 0.02) -> [String] {
        (0..<number(count)).map { _ in
            "\(random.chance(gone) ? "gone" : random.chance(0.0005) ? "angry" : "user")\(random.next())@d\(number(0...300)).example"
        }
    }

    private mutating func shop(_ day: Int) -> [Burst] {
        let orders = people(30...80).flatMap { customer in
            [
                SampleMail(to: [customer], bcc: [staff[0]], subject: "Thank you for your order", tags: ["receipt"]),
                SampleMail(
                    to: [staff[1]], subject: "A new order", body: "--> https://example.com/orders/\(random.next())"),
            ]
        }
        // People mistype their address when they sign up, so this tag has many bounces of its own.
        let signUps = people(10...20, gone: 0.15).map { SampleMail(to: [$0], subject: "Confirm", tags: ["sign-up"]) }
        let terms = day % 30 == 0 ? people(80...400).map { SampleMail(to: [$0], bcc: staff, subject: "New terms") } : []
        return [(orders, quickly()), (signUps, .minutes(3)), (terms, quickly())]
    }

    private mutating func crm(_ day: Int, _ now: WallTime) -> [Burst] {
        let merge = people(60...150, gone: 0.03).map {
            SampleMail(to: [$0], bcc: ["dropbox@crm.example"], tags: ["step-\(day)"])
        }
        let request = random.next()
        let leads = (0..<number(60...120)).map { _ in
            SampleMail(to: [staff[2]], subject: "A lead is yours", request: request)
        }
        let reminders = (Int64(1)...104).map {
            SampleMail(to: [staff[3]], subject: "Weekly call", sendAt: now + .days(7 * $0))
        }
        let invitations = people(60...90).map { SampleMail(to: [staff[4]], bcc: [$0], subject: "Invitation \(day)") }
        return [
            (merge, quickly()), (invitations, quickly()), (leads, .zero), (day % 90 == 0 ? reminders : [], quickly()),
        ]
    }

    private mutating func monitoring(_ day: Int) -> [Burst] {
        let hosts = 0..<number(80...200)
        let nightly = hosts.map {
            SampleMail(from: "root@host\($0).example.com", to: [staff[4]], subject: "Backup done")
        }
        guard day % 10 == 0 else { return [(nightly, quickly())] }
        let storm = hosts.map { SampleMail(to: staff, subject: "Alert", body: "-- host\($0) is down") }
        let reminder = SampleMail(to: [staff[4]], subject: "The disk is full")
        let backlog = (0..<200).map { SampleMail(to: [staff[4]], subject: "No network", date: 60 * $0) }
        return [
            (nightly, quickly()), (storm, quickly()), (backlog, quickly()),
            (Array(repeating: reminder, count: 300), .minutes(1)),
        ]
    }

    private mutating func school(_ day: Int) -> [Burst] {
        let absences = people(20...90).map { SampleMail(to: [$0], bcc: [staff[5]], subject: "Your child is absent") }
        guard day % 7 == 0 else { return [(absences, quickly())] }
        let letters = (0..<80).map { form in
            SampleMail(
                to: [staff[5]], bcc: (0..<25).map { "parent\(form)-\($0)@example.net" }, subject: "Week \(day)",
                isBulk: true)
        }
        return [(absences, quickly()), (letters, quickly())]
    }

    private mutating func newsletter(_ day: Int) -> [Burst] {
        guard day % 7 == 0 else { return [] }
        // The list is sorted by domain, so the readers at a company that has closed come together.
        let readers =
            people(1000...2000, gone: 0.03) + (0..<number(160...400)).map { "user\($0)@closed\(day).example" }
            + people(500...2000)
        let size = number(20...100)
        let issue = stride(from: 0, to: readers.count, by: size).map {
            SampleMail(to: [], bcc: Array(readers[$0...].prefix(size)), subject: "Issue \(day)", list: "news")
        }
        return [(issue, quickly() + .milliseconds(50))]
    }
}
