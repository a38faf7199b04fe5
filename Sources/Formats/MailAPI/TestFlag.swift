/// Flags by which a client asks that nothing be sent. Ignoring one would send real mail.
package enum TestFlag {
    private static let names: Set = ["test", "testmode", "otestmode", "sandbox", "sandboxmode", "dryrun"]

    /// Rejects a test flag in the URL. The APIs reject unknown fields in the body, but would silently ignore the query.
    package static func rejectInQuery(of request: MailAPIRequest) throws(RequestError) {
        for (name, value) in request.query where names.contains(name.lowercased().filter(\.isLetter)) && !isOff(value) {
            throw RequestError(
                .malformed, name,
                "is not supported in the URL, so nothing was sent: use the API's test mode in the body")
        }
    }

    static func resemblesFlagName(_ name: String) -> Bool {
        let letters = name.lowercased().filter(\.isLetter)
        return ["test", "otest", "istest", "testing"].contains(letters)
            || ["testmod", "sandbox", "dryrun", "dropmessage"].contains(where: letters.contains)
    }

    static func isOff(_ value: String) -> Bool {
        ["no", "false", "0", "off"].contains(value.trimmingBlanks.lowercased())
    }
}
