import Primitives
import TestSupport
import Testing

@testable import MailAPI

@Suite(.timeLimited) struct CombiningMarkTests {
    @Test func mergeFieldsAreFilled() throws {
        var variables = Variables(.braces, "TemplateData")
        variables.set("a", "x")
        #expect(try variables.substituted("\u{600}{{ a }}\u{301}") == "\u{600}x\u{301}")
    }

    @Test func missingRecipientVariableIsRejected() {
        let form = "from=a@example.com&to=b@example.net&recipient-variables={}&text=\u{600}%25recipient.x%25"
        let request = MailAPIRequest("/v3/example.com/messages", form, type: "application/x-www-form-urlencoded")
        let error = #expect(throws: RequestError.self) { try request.mail() }
        #expect(error?.field == "recipient-variables")
    }

    @Test(arguments: ["filename=\"\u{301}\u{2028}a\"", "filename*=utf-8''\u{301}%E2%80%A8a"])
    func uploadKeepsItsFileName(parameter: String) throws {
        let body = "--b\r\nContent-Disposition: form-data; name=f; \(parameter)\r\n\r\nx\r\n--b--\r\n"
        let fields = try FormField.read(RequestBody(Array(body.utf8)), contentType: "multipart/form-data; boundary=b")
        #expect(fields.map(\.fileName) == ["\u{301}\u{2028}a"])
    }
}
