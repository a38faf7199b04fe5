internal import CEmbeddedFiles

/// Serves `openapi.json`, the OpenAPI description of Baton's native sending API.
package enum OpenAPI {
    package static var answer: MailAPIAnswer {
        var answer = MailAPIAnswer(status: 200)
        answer.body = Array(String(cString: baton_openapi_json()).utf8)
        return answer
    }
}
