/// The memory of a `Slab`, in pages: no element moves when it grows, and a page without elements is freed.
final class SlabMemory<Element: ~Copyable> {
    private struct Page {
        var elements: UnsafeMutablePointer<Element>?
        var count = 0
    }

    private static var pageBits: Int { 8 }
    private static var slotsPerPage: Int { 1 << pageBits }

    /// Each slot's generation, which is odd while it is occupied. Generations outlive their pages, so old keys stay
    /// invalid.
    private(set) var generations = UnsafeMutablePointer<UInt32>.allocate(capacity: slotsPerPage)
    private var pages = UnsafeMutablePointer<Page>.allocate(capacity: 1)
    private var pageCapacity = 1
    /// The page that became empty last. It is kept, so that adding and removing one element does not allocate each
    /// time.
    private var sparePageIndex = 0

    /// The number of slots that have ever been used. They are the lowest ones.
    private(set) var slotHighWaterMark = 0
    private var usedPages: Int { (slotHighWaterMark + Self.slotsPerPage - 1) / Self.slotsPerPage }
    var allocatedSlotCount: Int { (0..<usedPages).count { pages[$0].elements != nil } * Self.slotsPerPage }

    deinit {
        for slot in 0..<slotHighWaterMark where generations[slot] & 1 == 1 { address(slot).deinitialize(count: 1) }
        for page in 0..<usedPages { pages[page].elements?.deallocate() }
        pages.deallocate()
        generations.deallocate()
    }

    /// The address of a slot. Its page must be allocated, which is true of every occupied slot.
    @inline(__always)
    func address(_ slot: Int) -> UnsafeMutablePointer<Element> {
        pages[slot >> Self.pageBits].elements.unsafelyUnwrapped + slot & (Self.slotsPerPage - 1)
    }

    func addSlot() -> Int {
        if slotHighWaterMark == pageCapacity * Self.slotsPerPage {
            generations = generations.doubled(slotHighWaterMark)
            pages = pages.doubled(pageCapacity)
            pageCapacity *= 2
        }
        if slotHighWaterMark.isMultiple(of: Self.slotsPerPage) { (pages + usedPages).initialize(to: Page()) }
        (generations + slotHighWaterMark).initialize(to: 0)
        slotHighWaterMark += 1
        return slotHighWaterMark - 1
    }

    /// Marks an empty slot as occupied, and returns the address that the caller must initialize.
    func occupy(_ slot: Int) -> UnsafeMutablePointer<Element> {
        let page = slot >> Self.pageBits
        if pages[page].elements == nil { pages[page].elements = .allocate(capacity: Self.slotsPerPage) }
        pages[page].count += 1
        generations[slot] &+= 1
        return address(slot)
    }

    /// Marks a slot as empty, and returns the address from which the caller must move the element before any other
    /// change.
    func vacate(_ slot: Int) -> UnsafeMutablePointer<Element> {
        let page = slot >> Self.pageBits
        generations[slot] &+= 1
        pages[page].count -= 1
        if pages[page].count == 0, page != sparePageIndex {
            if pages[sparePageIndex].count == 0 { pages[sparePageIndex].elements.take()?.deallocate() }
            sparePageIndex = page
        }
        return address(slot)
    }
}

extension SlabMemory where Element: Copyable {
    convenience init(copying other: SlabMemory) {
        self.init()
        while slotHighWaterMark < other.slotHighWaterMark {
            let slot = addSlot()
            let generation = other.generations[slot]
            if generation & 1 == 1 { occupy(slot).initialize(to: other.address(slot).pointee) }
            generations[slot] = generation
        }
    }
}

extension UnsafeMutablePointer {
    /// Moves `count` values to an allocation of twice that size, and frees this one.
    fileprivate func doubled(_ count: Int) -> Self {
        let larger = Self.allocate(capacity: 2 * count)
        larger.moveInitialize(from: self, count: count)
        deallocate()
        return larger
    }
}
