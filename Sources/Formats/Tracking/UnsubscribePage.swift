internal import Primitives

/// The pages behind an unsubscribe link. They show no address, because links get forwarded.
package enum UnsubscribePage {
    case question, unsubscribed, resubscribed, unavailable

    /// The body of the request that the "Undo" button sends.
    package static let undo = "undo=1"

    package func html(list: String) -> String {
        let mail =
            switch list {
            case MailingList.all: "all mailing lists of this sender"
            case "default": "this mailing list"
            default: "the mailing list <strong>\(list.xmlEscaped)</strong>"
            }
        let (title, text, button) =
            switch self {
            case .question: ("Unsubscribe", "Do you want to unsubscribe from \(mail)?", "<button>Unsubscribe</button>")
            case .unsubscribed:
                (
                    "You are unsubscribed", "You will get no more mail from \(mail).",
                    "<button name=\"undo\" value=\"1\">Undo</button>"
                )
            case .resubscribed:
                ("You are subscribed again", "You will get mail from \(mail) again.", "<button>Unsubscribe</button>")
            case .unavailable:
                ("Please try again", "Your request could not be confirmed. Reload this page in a minute.", "")
            }
        return """
            <!DOCTYPE html>
            <html lang="en">
            <meta charset="utf-8">
            <meta name="viewport" content="width=device-width, initial-scale=1">
            <meta name="color-scheme" content="light dark">
            <title>\(title)</title>
            <style>
            body { font: 1.125rem/1.5 system-ui, sans-serif; max-width: 32rem; margin: 4rem auto; padding: 0 1rem }
            button { font: inherit; padding: 0.6rem 1.2rem }
            </style>
            <main>
            <h1>\(title)</h1>
            <p>\(text)</p>
            <form method="post">\(button)</form>
            </main>
            </html>

            """
    }
}
