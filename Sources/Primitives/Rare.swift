/// A value that few of very many elements have: the others keep one word for it. Public and inlinable: see `Deque`.
@propertyWrapper
public struct Rare<Value> {
    @usableFromInline indirect enum Storage { case absent, present(Value) }
    @usableFromInline var storage: Storage

    /// With this value, or without one.
    @inlinable public init(wrappedValue: Value?) { storage = wrappedValue.map { .present($0) } ?? .absent }

    /// The value; reading copies it.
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
