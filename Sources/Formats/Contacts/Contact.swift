package import Primitives
internal import SMTP

package struct ContactError: Error, Hashable, Sendable, CustomStringConvertible {
    package let description: String

    init(_ description: String) { self.description = description }
}

/// A member of a list.
package struct Contact: Hashable, Sendable {
    package struct Attribute: Hashable, Sendable {
        package var name: String
        package var value: String

        package init(_ name: String, _ value: String) { (self.name, self.value) = (name, value) }
    }

    package static let maximumAttributes = 100
    /// The limit for all attribute names and values together, in bytes.
    package static let maximumAttributeBytes = 16 << 10
    package static let maximumAttributeNameLength = 64
    /// The fixed columns of an export, which cannot be attribute names.
    package static let reservedNames = ["email", "unsubscribed"]

    package let address: String
    package let addedAt: WallTime
    /// Names are unique, ignoring case, and no value is empty.
    package private(set) var attributes: [Attribute] = []

    package init(address: String, addedAt: WallTime) throws(ContactError) {
        let address = address.withoutInvisibles
        guard let parsed = try? Address(path: address.utf8), parsed.hasDomain else {
            throw ContactError(
                address.isEmpty ? "the address is missing" : "\(address.prefix(300)) is not a valid address")
        }
        (self.address, self.addedAt) = (parsed.description, addedAt)
    }

    /// Sets these attributes and keeps the others. An attribute with an empty value is removed.
    package mutating func merge(_ changes: [Attribute]) throws(ContactError) {
        guard changes.count <= Contact.maximumAttributes else { throw Contact.tooLarge }
        var merged = attributes
        for change in changes {
            try Contact.check(attributeName: change.name)
            if let index = merged.firstIndex(where: { $0.name.utf8.equalsIgnoringCase(change.name.utf8) }) {
                merged[index].value = change.value
            } else {
                merged.append(change)
            }
        }
        merged.removeAll { $0.value.isEmpty }
        let size = merged.reduce(0) { $0 + $1.name.utf8.count + $1.value.utf8.count }
        guard merged.count <= Contact.maximumAttributes, size <= Contact.maximumAttributeBytes else {
            throw Contact.tooLarge
        }
        attributes = merged
    }

    private static let tooLarge = ContactError(
        "a contact can have at most \(maximumAttributes) attributes, with \(maximumAttributeBytes) bytes in total")

    /// Throws unless the name can be used in templates and filters.
    package static func check(attributeName name: String) throws(ContactError) {
        guard (1...maximumAttributeNameLength).contains(name.utf8.count),
            name.unicodeScalars.allSatisfy(\.isNameCharacter)
        else {
            throw ContactError(
                "\"\(name.prefix(100))\": the name of an attribute must have 1 to \(maximumAttributeNameLength) letters, digits or underscores"
            )
        }
        guard !reservedNames.contains(where: { $0.utf8.equalsIgnoringCase(name.utf8) }) else {
            throw ContactError("\(name) cannot be the name of an attribute; choose another")
        }
    }

    /// Turns a column heading into an attribute name: `First Name` becomes `first_name`. A valid name stays as it is.
    package static func attributeName(forHeading heading: String) -> String {
        let words = heading.unicodeScalars.split { !$0.isNameCharacter }.map(String.init)
        return words == [heading] ? heading : words.joined(separator: "_").lowercased()
    }

    // MARK: Storage

    package static let idLength = 15

    /// The id under which an address is stored in the lists of one API key. It is a hash, because the store keeps the keys of
    /// removed entries, and would otherwise retain the addresses of deleted contacts.
    package static func id(of address: String, key: String) -> String {
        id(spelled: canonicalAddress(address), key: key)
    }

    /// The id, and the one that releases up to 0.3.0 gave to a spelling with invisible characters.
    package static func currentAndLegacyIDs(of address: String, key: String) -> [String] {
        Set([canonicalAddress(address), legacyCanonicalForm(of: address)]).map { id(spelled: $0, key: key) }
    }

    private static func id(spelled spelling: String, key: String) -> String {
        Base64.encodeForURL(Array(SHA256.hash(Array("\(key)\t\(spelling)".utf8)).prefix(11)))
    }

    /// The stored form: the address, `addedAt`, and then each attribute's name and value. `FilterMatcher` reads it too.
    package var encoded: [UInt8] {
        var writer = ByteWriter(reserving: 128)
        writer.writeString(address)
        writer.writeVarint(UInt64(bitPattern: addedAt.milliseconds))
        for attribute in attributes {
            writer.writeString(attribute.name)
            writer.writeString(attribute.value)
        }
        return writer.bytes
    }

    package init(encoded: [UInt8]) throws(MalformedBytes) {
        var reader = ByteReader(encoded)
        address = try reader.readText()
        addedAt = WallTime(milliseconds: Int64(bitPattern: try reader.readVarint()))
        while !reader.isAtEnd { attributes.append(Attribute(try reader.readText(), try reader.readText())) }
    }
}

extension Unicode.Scalar {
    var isNameCharacter: Bool {
        guard isASCII else { return properties.isXIDContinue }
        return (0x61...0x7a).contains(lowercased(UInt8(value))) || (0x30...0x39).contains(value) || self == "_"
    }
}

extension Collection<UInt8> {
    /// Ignores the case of ASCII letters only.
    func equalsIgnoringCase(_ other: some Collection<UInt8>) -> Bool {
        count == other.count && zip(self, other).allSatisfy { lowercased($0) == lowercased($1) }
    }
}
