/// Stores an optional value on the heap, so that it takes only one word when absent. Use it for a property that is usually nil in
/// a type with many instances. It is public and inlinable, for the reason given at `Deque`.
@propertyWrapper
public struct BoxedOptional<Value> {
    @usableFromInline indirect enum Storage { case absent, present(Value) }
    @usableFromInline var storage: Storage

    /// Wraps a value, allocating only if it is not nil.
    @inlinable public init(wrappedValue: Value?) { storage = wrappedValue.map { .present($0) } ?? .absent }

    /// The wrapped value. Reading it makes a copy.
    @inlinable public var wrappedValue: Value? {
        @inline(__always) get { if case .present(let value) = storage { value } else { nil } }
        set { storage = newValue.map { .present($0) } ?? .absent }
    }

    /// Whether there is a value, without copying it.
    @inlinable public var isPresent: Bool { if case .present = storage { true } else { false } }
}

extension BoxedOptional.Storage: Sendable where Value: Sendable {}
extension BoxedOptional.Storage: Equatable where Value: Equatable {}
extension BoxedOptional.Storage: Hashable where Value: Hashable {}
extension BoxedOptional: Sendable where Value: Sendable {}
extension BoxedOptional: Equatable where Value: Equatable {}
extension BoxedOptional: Hashable where Value: Hashable {}
