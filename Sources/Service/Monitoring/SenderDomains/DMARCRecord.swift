internal import SMTP

/// A DMARC record (RFC 9989 §4.7). The tags that Baton reads ignore case.
struct DMARCRecord {
    /// What receivers are asked to do with mail that fails.
    struct Policy {
        let text: String
        let isEnforced: Bool
    }

    private let tags: TagList

    init(_ text: String) { tags = TagList(text.lowercased()) }

    /// The tag's value, in lower case.
    subscript(_ tag: String) -> String? { tags[tag] }

    /// Why receivers apply none of the record's policies.
    var defect: String? {
        let wrong = ["p", "sp", "np"].first { tag in
            tags[tag].map { !["none", "quarantine", "reject"].contains($0) } ?? (tag == "p")
        }
        return wrong.map { "needs \($0)=none, quarantine or reject" }
    }

    /// The policy in the tag `p`, `sp` or `np`. Test mode lowers it by one level.
    func policy(by tag: String) -> Policy {
        let request = tags[tag] ?? "none"
        return switch (request, isTest: tags["t"] == "y") {
        case ("none", _): Policy(text: "\(tag)=none (monitoring only)", isEnforced: false)
        case ("quarantine", isTest: true):
            Policy(text: "\(tag)=quarantine with t=y (monitoring only)", isEnforced: false)
        case ("reject", isTest: true): Policy(text: "\(tag)=reject with t=y (applied as quarantine)", isEnforced: true)
        default: Policy(text: "\(tag)=\(request)", isEnforced: true)
        }
    }
}
