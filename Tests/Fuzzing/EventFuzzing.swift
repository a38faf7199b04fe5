internal import MailEvents
internal import Primitives
internal import SMTP
internal import Tracking

private let elementsByName = Dictionary(uniqueKeysWithValues: HTMLElement.allCases.map { ("\($0)", $0) })

/// Tracking must replace the targets of links and nothing else: the document keeps its tags.
func fuzzTrackedBody(_ bytes: [UInt8]) throws(Broken) {
    func apply(_ plan: TrackingPlan, type: String) -> [UInt8] {
        let header = "Content-Type: text/\(type); charset=utf-8\r\nContent-Transfer-Encoding: base64\r\n\r\n"
        var message = Array(header.utf8)
        for start in stride(from: 0, through: bytes.count, by: 570) {
            message += Base64.encode(Array(bytes[start...].prefix(570))) + [0x0d, 0x0a]
        }
        let tracked = plan.apply(to: message, messageID: nil, origin: "https://t.example") { kind, _ in
            "https://t.example/\(kind.rawValue)/x"
        }
        return EditableMessage(tracked).bodies.first?.content ?? []
    }
    var plan = TrackingPlan()
    (plan.tracksClicksInHTML, plan.tracksClicksInText) = (true, true)
    func outline(of html: [UInt8]) -> [[String]] {
        HTMLScanner(html).map { tag in
            [tag.name(in: html)] + tag.attributes(in: html).map { String(decoding: html[$0.name], as: UTF8.self) }
        }
    }
    try expect(outline(of: bytes) == outline(of: apply(plan, type: "html")), "the tags or their attributes changed")
    let before = Array(HTMLScanner(bytes))
    for tag in before {
        let name = tag.name(in: bytes)
        try expect(tag.element == elementsByName[name.removing(prefix: "/") ?? name], "\(name) has the wrong element")
    }
    for link in before.compactMap({ Link(of: $0, in: bytes, isUTF8: true) }) + Link.all(inText: bytes, isUTF8: true) {
        try expect(link.target.utf8.allSatisfy { $0 > 0x20 && $0 < 0x7f }, "a target cannot be a Location")
        try expect(link.target.lowercased().hasPrefix("http"), "a target is no HTTP URL")
    }
    try expect(HTMLText(bytes).text.utf8.allSatisfy { $0 >= 0x20 || $0 == 0x0a }, "the text has a control character")
    let page = UnsubscribePage.confirmationPrompt.html(
        title: nil, sender: "", languages: String(decoding: bytes, as: UTF8.self))
    try expect(page.contains(bytes: "<button"), "the page has no button")
    plan.tracksOpens = true
    plan.unsubscribe = UnsubscribeLinks(list: "news", placeholders: ["pm:unsubscribe", "%asm_x%"], footer: .init())
    for type in ["html", "plain"] { try expect(!apply(plan, type: type).isEmpty, "the body is gone") }
}

func fuzzEventBatch(_ bytes: [UInt8]) throws(Broken) {
    if let pending = try? PendingEvents(bytes) {
        try expect((try? PendingEvents(pending.bytes)) == pending, "a backlog entry changes when it is stored again")
    }
    guard let events = try? EventBatch.decode(bytes) else { return }
    try expect((try? EventBatch.decode(EventBatch(events).bytes)) == events, "a batch changes when it is stored again")
    var webhook = Webhook(name: "app", id: "1", by: "", at: WallTime(milliseconds: 0))
    for format in Webhook.Format.allCases {
        webhook.format = format
        for event in events.prefix(3) where webhook.shouldReceive(event) {
            let body = WebhookRequest([event], for: webhook, at: event.time).body
            try expect(!body.isEmpty && body.allSatisfy { $0 >= 0x20 }, "a payload has a control character")
        }
    }
}
