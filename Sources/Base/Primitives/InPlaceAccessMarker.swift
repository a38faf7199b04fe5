/// Add this as a stored property to make the compiler access a large struct in place instead of copying it.
///
/// Swift 6.3 treats a struct of known layout as a bundle of registers, however large it is. It copies the struct to the stack for a
/// read-only call, and the optimiser tracks every field. A struct that holds an existential is 'address-only', which avoids both
/// costs. Do not use this in a copyable struct that is read through a subscript, because each such read would copy the whole
/// struct.
package struct InPlaceAccessMarker: Sendable {
    private let existential: (any Sendable)? = nil

    package init() {}
}
