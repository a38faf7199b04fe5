import FoundationEssentials

@testable import Admin
@testable import HTTP

func get(_ path: String, _ api: some HTTPService, query: [(String, String)] = []) async -> HTTPResponse {
    var request = HTTPRequest(method: "GET", path: path)
    request.query = query.map { (name: $0.0, value: $0.1) }
    return await api.answer(request)
}

func post(_ path: String, _ body: String, _ api: AdminAPI) async -> HTTPResponse {
    var request = HTTPRequest(method: "POST", path: path)
    request.body = Array(body.utf8)
    return await api.answer(request)
}

extension HTTPResponse {
    var text: String { String(decoding: body, as: UTF8.self) }

    func decoded<T: Decodable>(_ type: T.Type = T.self) throws -> T {
        try JSONDecoder().decode(T.self, from: Data(body))
    }
}
