/// As a stored property, it makes the compiler work on a large struct where it lies in memory.
///
/// Swift 6.3 treats a struct of known layout as a bundle of registers, however large it is: it is copied to the stack for a call
/// that only reads it, and the optimiser follows each of its fields. A struct that holds an existential is 'address-only'.
/// It does not suit a copyable struct that is read through a subscript: that one is then copied whole.
package struct AddressOnly: Sendable {
    private let existential: (any Sendable)? = nil

    package init() {}
}
