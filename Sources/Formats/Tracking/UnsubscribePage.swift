internal import Primitives

/// The pages that an unsubscribe link leads to. They never show the recipient's address, because links get forwarded.
package enum UnsubscribePage {
    case confirmationPrompt, unsubscribed, resubscribed, unavailable
    /// The recipient was unsubscribed because of a spam complaint, which the page cannot undo.
    case complained

    /// Parses the body of a POST. A body that does not come from the page's buttons unsubscribes from the link's list, because
    /// mailbox providers encode RFC 8058's one-click request in several ways.
    package static func choice(in body: [UInt8]) -> (isUndo: Bool, isForAll: Bool) {
        let text = String(decoding: body, as: UTF8.self)
        return (text == "undo=1" || text == "undo=all", text == "leave=all" || text == "undo=all")
    }

    /// - Parameters:
    ///   - title: The list's public title; nil for all lists of the sender.
    ///   - languages: The request's `Accept-Language`.
    package func html(title: String?, sender: String, languages: String) -> String {
        let words = UnsubscribePageStrings.bestMatch(for: languages)
        func button(_ name: String, _ text: String, isForAll: Bool) -> String {
            "<button name=\"\(name)\" value=\"\(isForAll ? "all" : "1")\">\(text)</button>"
        }
        let leaveAll = title == nil ? "" : button("leave", words.unsubscribeAll, isForAll: true)
        let leave = button("leave", words.unsubscribe, isForAll: title == nil) + leaveAll
        let (heading, buttons) =
            switch self {
            case .confirmationPrompt: (words.unsubscribe, leave)
            case .unsubscribed: (words.unsubscribed, button("undo", words.undo, isForAll: title == nil) + leaveAll)
            case .complained: (words.unsubscribed, leaveAll)
            case .resubscribed: (words.resubscribed, leave)
            case .unavailable: (words.retry, "")
            }
        let facts = [(words.sender, sender), (words.list, title ?? words.allLists)].filter { !$1.isEmpty }
        return """
            <!DOCTYPE html>
            <html lang="\(words.language)">
            <meta charset="utf-8">
            <meta name="viewport" content="width=device-width, initial-scale=1">
            <meta name="color-scheme" content="light dark">
            <title>\(heading)</title>
            <style>
            body { font: 1.125rem/1.5 system-ui, sans-serif; max-width: 32rem; margin: 4rem auto; padding: 0 1rem }
            dd { font-weight: bold; margin: 0 0 1rem; overflow-wrap: anywhere }
            button { font: inherit; padding: 0.6rem 1.2rem; margin: 0 1rem 1rem 0 }
            </style>
            <main>
            <h1>\(heading)</h1>
            <dl>\(facts.map { "<dt>\($0)</dt><dd><bdi>\($1.xmlEscaped)</bdi></dd>" }.joined())</dl>
            <form method="post">\(buttons)</form>
            <small>\(words.translationNote)</small>
            </main>
            </html>

            """
    }
}
