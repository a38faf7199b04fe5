internal import FoundationEssentials

/// A field of a request's body, for the manual and for the check of unknown fields.
package struct BodyField: Sendable, CustomStringConvertible {
    package enum Shape: Sendable { case scalar, list, object }

    package let name: String
    let shape: Shape
    /// The fields of an object, or of the objects in a list. Empty if they are not checked.
    let nestedFields: [BodyField]

    package init(_ name: String, _ shape: Shape = .scalar, nestedFields: [BodyField] = []) {
        self.name = name
        self.shape = shape
        self.nestedFields = nestedFields
    }

    /// The stored properties of a value. Nested objects are described as far as the sample contains one.
    package static func all(in sample: Any) -> [BodyField] {
        let mirror = Mirror(reflecting: sample)
        if mirror.displayStyle == .optional || mirror.displayStyle == .collection {
            return mirror.children.first.map { all(in: $0.value) } ?? []
        }
        return mirror.children.compactMap { label, value in
            let shape = Self.shape(of: type(of: value))
            return label.map { BodyField($0, shape, nestedFields: shape == .scalar ? [] : all(in: value)) }
        }
    }

    private static func shape(of type: Any.Type) -> Shape {
        switch type {
        case let optional as any OptionalType.Type: shape(of: optional.wrappedType)
        case is any LosslessStringConvertible.Type, is any RawRepresentable.Type, is Data.Type: .scalar
        case is any RangeReplaceableCollection.Type: .list
        default: .object
        }
    }

    /// - Parameter names: Nil keeps all members.
    func keeping(members names: [String]?) -> BodyField {
        BodyField(name, shape, nestedFields: nestedFields.filter { names?.contains($0.name) ?? true })
    }

    /// Such as `name`, `ids[]` or `suppressions[{address, reason}]`.
    package var description: String {
        let object = "{\(nestedFields.map(\.description).joined(separator: ", "))}"
        return switch shape {
        case .scalar: name
        case .list: "\(name)[\(nestedFields.isEmpty ? "" : object)]"
        case .object: name + object
        }
    }
}

private protocol OptionalType {
    static var wrappedType: Any.Type { get }
}

extension Optional: OptionalType {
    fileprivate static var wrappedType: Any.Type { Wrapped.self }
}
