internal import MailAPI
internal import Templates

/// A template is rejected with a place, or renders within its limits and with a subject of one line.
func fuzzTemplate(_ bytes: [UInt8]) throws(Broken) {
    let source = String(decoding: bytes, as: UTF8.self)
    let item = TemplateValue.object(.init([("a", .text("x\r\nBcc: <y>")), ("n", TemplateValue(number: "1e400"))]))
    let data = TemplateValue.object(.init([("a", item), ("items", .list([item, .null, .list([.boolean(true)])]))]))
    let limits = RenderingCost(steps: 5000, bytes: 1 << 16)
    for dialect in Dialect.allCases {
        let template: Template
        do { template = try Template(TemplateContent(dialect: dialect, subject: source, html: source)) } catch {
            try expect(
                error.line != nil || 2 * source.utf8.count > TemplateContent.maximumSize, "an error has no place")
            continue
        }
        guard let output = try? template.render(data, limits: limits) else { continue }
        try expect(output.parts.values.allSatisfy { $0.utf8.count <= limits.bytes }, "the output is too large")
        try expect(output.parts[.subject]?.utf8.allSatisfy { $0 >= 0x20 } == true, "the subject has a line break")
        try compareWithCache(TemplateContent(dialect: dialect, subject: source, html: source), data, expecting: output)
    }
}

/// A template renders the same when it is loaded, when it is cached, and on a shared thread.
private func compareWithCache(_ content: TemplateContent, _ data: TemplateValue, expecting expected: Template.Output)
    throws(Broken)
{
    let cache = TemplateCache()
    let loader: TemplateLibrary.StoreLoader = { _, _ in (content, { true }) }
    for loader in [loader, loader, nil] {
        let library = TemplateLibrary(cache: cache, key: "shop", loader: loader)
        let output = try? library.render("t", version: nil, data.members, field: "template").output
        try expect(library.needsOwnThread || output?.parts == expected.parts, "the cache changes the output")
    }
}
