internal import Configuration
internal import Primitives

extension ConfigurationEditor {
    /// The settings that differ, without the list items that only have a new position.
    func changes(to edited: ConfigurationEditor) throws -> [String] {
        // Items with a name are compared by that name instead of their position, so these cancel out.
        let placeholder: JSON = ["name": "unchanged"]
        var (old, new) = (self, edited)
        for list in ["rewrite", "routes", "smtp.listeners"] {
            for item in itemPaths(list) {
                guard let value = self[item], let same = new.itemPaths(list).first(where: { new.has($0, value) }) else {
                    continue
                }
                try old.set(item, to: placeholder)
                try new.set(same, to: placeholder)
            }
        }
        return old.text.difference(to: new.text)
    }
}
