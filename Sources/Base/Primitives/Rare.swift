/// Stores an optional value on the heap, so that it takes only one word when absent. Use it for a property that is usually nil in
/// a type with many instances. It is public and inlinable, for the reason given at `Deque`.
@propertyWrapper
public struct Rare<Value> {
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

extension Rare.Storage: Sendable where Value: Sendable {}
extension Rare.Storage: Equatable where Value: Equatable {}
extension Rare.Storage: Hashable where Value: Hashable {}
extension Rare: Sendable where Value: Sendable {}
extension Rare: Equatable where Value: Equatable {}
extension Rare: Hashable where Value: Hashable {}
