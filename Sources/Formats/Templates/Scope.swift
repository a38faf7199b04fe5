/// The contexts, variables and partials that are visible at one point of a template.
struct Scope {
    /// The body of a partial, with the names that were visible where it is defined.
    final class PartialClosure {
        let program: Program
        let scope: Scope

        init(_ program: Program, _ scope: Scope) { (self.program, self.scope) = (program, scope) }
    }

    /// Variables such as `@root` and `@index`. An enum, because building a dictionary for each loop iteration is slow.
    enum DataVariableFrame {
        case template(root: TemplateValue, content: String?)
        /// `key` is nil in a list, where `@key` is the index.
        case iteration(index: Int, key: TemplateValue?, isLast: Bool)

        subscript(name: String) -> TemplateValue? {
            switch (self, name) {
            case (.template(let root, _), "root"): root
            case (.template(_, let content), "content"): content.map { .text($0) }
            case (.iteration(let index, let key, _), "key"): key ?? TemplateValue(index)
            case (.iteration(let index, _, _), "index"): TemplateValue(index)
            case (.iteration(let index, _, _), "first"): .boolean(index == 0)
            case (.iteration(_, _, let isLast), "last"): .boolean(isLast)
            default: nil
            }
        }
    }

    static let partialBlockName = "@partial-block"

    /// The stack of contexts: `this` is the last one, and `../` the one before it.
    var contexts: [TemplateValue] = []
    /// The `@` variables in scope: first those of the template, then those of each enclosing loop.
    var frames: [DataVariableFrame] = []
    var blockParameters: [String: TemplateValue] = [:]
    var partials: [String: PartialClosure] = [:]
    /// What `{{> @partial-block}}` renders.
    var partialBlock: PartialClosure?

    var this: TemplateValue { contexts.last ?? .null }

    /// The values along a path, beginning with the context in which it starts. The last one is nil if the path does not
    /// exist.
    ///
    /// - Parameter stopsAtRoot: Whether `../` at the root stays at the root, as at Postmark.
    func intermediateValues(of path: Path, stopsAtRoot: Bool) -> [TemplateValue?] {
        var names = path.segments[...]
        var value: TemplateValue?
        if path.isDataVariable {
            let name = names.popFirst() ?? ""
            value = frames.dropLast(path.parentLevels).last { $0[name] != nil }?[name]
        } else if !path.startsWithThisOrDot, let parameter = names.first.flatMap({ blockParameters[$0] }) {
            (value, names) = (parameter, names.dropFirst())
        } else {
            value = contexts.dropLast(path.parentLevels).last ?? (stopsAtRoot ? contexts.first : nil)
        }
        return names.reduce(into: [value]) { trail, name in trail.append(trail[trail.count - 1]?[name]) }
    }
}
