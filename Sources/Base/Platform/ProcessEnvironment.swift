internal import Glibc
internal import Primitives

package enum ProcessEnvironment {
    /// Nil if the variable is unset or empty, because Compose passes an undefined variable as an empty one.
    package static func value(_ name: String) -> String? {
        getenv(name).flatMap { $0.pointee == 0 ? nil : String(cString: $0) }
    }

    package static var names: [String] {
        sequence(first: environ) { $0 + 1 }.prefix { $0.pointee != nil }.compactMap {
            $0.pointee.flatMap { String(cString: $0).split(atFirst: "=")?.before }
        }
    }
}
