/// Disables one safety check of `protocol.md`, to verify that the simulator detects the omission. Only tests set
/// mutations; no option, file or message can enable one.
///
/// The raw values are the names in `ops/mutants.md`.
package enum Mutation: String, Hashable, Sendable, CaseIterable {
    case promiseUnsynced = "promise-unsynced"
    case ownPromiseUnsynced = "own-promise-unsynced"
    case appendPromiseUnsynced = "append-promise-unsynced"
    /// A renewal is acknowledged before the promise is synced.
    case renewUnsynced = "renew-unsynced"
    /// A claimant promises itself an epoch without rechecking what it has promised to others since its probe.
    case selfGrantUnchecked = "self-grant-unchecked"
    case noBootWait = "no-boot-wait"
    case commitAnyEpoch = "commit-any-epoch"
    case appendNoEpoch = "append-no-epoch"
    case bestIgnored = "best-ignored"
    case bestByLength = "best-by-length"
    case ownSyncAssumed = "own-sync-assumed"
    case acknowledgeUnsynced = "ack-unsynced"
    case epochTwice = "epoch-twice"
    case grantWhileOwnLease = "grant-while-own-lease"
    case fastRestartAnyone = "fast-restart-anyone"
    case countFromReceipt = "count-from-receipt"
    case previousOffsetOnly = "prev-offset-only"
    case cutAlways = "cut-always"
    case durableFileEnd = "durable-file-end"
    case oldAcknowledgements = "old-acks"
    case minorityClaim = "minority-claim"
    case probeAsGrant = "probe-as-grant"
    case fetchUnfenced = "fetch-unfenced"
    case fetchUnchecked = "fetch-unchecked"
    case releaseStillCounts = "release-still-counts"
    case releaseAnySender = "release-any-sender"
    case retiredForgotten = "retired-forgotten"
    case damagedVotes = "damaged-votes"
    case repairToCommitted = "repair-to-committed"
    case knockUntied = "knock-untied"
    case ownShareKept = "own-share-kept"
    case noCut = "no-cut"
    case resumeEpoch = "resume-epoch"
    /// The host does not sync the files that it finds at start-up.
    case restartUnsynced = "restart-unsynced"
    /// The host does not mark a copy as damaged when its last frame is bad.
    case flipTakenForTorn = "flip-taken-for-torn"
    /// A file that ends before its recorded durable end counts as whole.
    case shortFileWhole = "short-file-whole"
    /// A closed connection alone counts as proof of process death.
    case endWithoutKnock = "eof-without-knock"

    // Changes of the replica set.
    /// A change of the replica set begins before the previous one is committed.
    case changesTogether = "changes-together"
    /// A change of the replica set begins before the takeover is committed.
    case changeInTakeover = "change-in-takeover"
    /// A joining node becomes a member before its copy is complete.
    case joiningVotes = "joining-votes"
    /// A removed replica that has deleted its copy votes with the empty copy, instead of marking it as damaged.
    case removedVotes = "removed-votes"
    /// A removed replica writes a tombstone for its copy, as if the journal were retired.
    case removedBuries = "removed-buries"
    /// The surviving half of a replica set takes over without the grant of the last removed member, which still has its copy.
    case halfWithoutRemoved = "half-without-removed"

    // Membership and zones.
    /// A node accepts mail although it reaches no majority of the members.
    case minorityAccepts = "minority-accepts"
    /// A node forgets another without a majority.
    case minorityForgets = "minority-forgets"
    /// A journal needs all its replicas to open, even if too few members are left.
    case forgottenAwaited = "forgotten-awaited"
    /// Copies stay in a zone that holds a majority of them.
    case zonesUnbalanced = "zones-unbalanced"

    // Reverted disks.
    /// A starting node votes at once, before its peers can tell it that its disk was reverted.
    case noWitnessWait = "no-witness-wait"
    /// A reverted disk does not mark its copies as damaged.
    case revertedVotes = "reverted-votes"
    /// A reverted disk votes with a whole, empty copy in a journal that it has forgotten.
    case revertedJournalUnknown = "reverted-journal-unknown"
    /// A reverted disk takes over a journal that the other replicas have buried and forgotten.
    case revertedJournalRevived = "reverted-journal-revived"

    // Checks in `Node` and its host, which protect invariants 4, 5, 6, 7 and 9.
    /// An empty disk reuses the id of the lost disk that it replaces.
    case lostDiskVotes = "lost-disk-votes"
    case dotWithoutAttempt = "dot-without-attempt"
    case dotWithoutLease = "dot-without-lease"
    case acceptBeforeCommit = "250-before-commit"
    case acceptWhenLost = "250-for-lost-journal"
    case lateOutcomeIgnored = "late-outcome-ignored"
    /// A late outcome is used even for a message that the owner has attempted in its own epoch.
    case lateOutcomeWrongEpoch = "late-outcome-wrong-epoch"
    case uncertainUnlisted = "uncertain-unlisted"
    /// A new owner does not mark the messages whose clients may have got no `250`.
    case unansweredUnlisted = "unanswered-unlisted"
    /// A message is not marked although an identical one was accepted before.
    case twinUnlisted = "twin-unlisted"
    case uncertainNotHeld = "uncertain-not-held"
    case releasedResent = "released-resent-at-once"
    case retireUnfinished = "retire-unfinished"
    case outcomesForgotten = "outcomes-forgotten"
    case triesForgotten = "tries-forgotten"
    case holdsForgotten = "holds-forgotten"
    /// A node does not hand over mail that only its peers can deliver.
    case noEgressHandover = "no-egress-handover"
    /// A node sends data in a finalized version's format before its peers have marked their disks with that version.
    case versionUnready = "version-unready"

    // Compaction.
    /// A copy is compacted as soon as it has the checkpoint.
    case compactUncommitted = "compact-uncommitted"
    /// A message stays in the queue although a gap has replaced its outcome.
    case checkpointIgnored = "checkpoint-ignored"
    /// A checkpoint is appended between the `body` frames of a message and its accept.
    case checkpointInStream = "checkpoint-in-stream"
    /// Frames are dropped before their events are collected.
    case eventsUncollected = "events-uncollected"
    /// A checkpoint omits the notes that are not collected yet.
    case notesUnlisted = "notes-unlisted"

    // Producers.
    /// A checkpoint omits the producer's cursor.
    case cursorForgotten = "cursor-forgotten"
    /// A producer's batch is appended although its cursor has moved since the batch was read.
    case cursorUnchecked = "cursor-unchecked"

    // Stops, as in 0.5.0.
    /// A release ends all holds, and overrides all earlier rules.
    case releaseEndsAll = "release-ends-all"
    /// Stops are checked when a try begins, but not again before its transactions.
    case stopsCheckedOnce = "stops-checked-once"
    /// A cancellation leaves the copies that are kept for resending.
    case cancelLeavesKept = "cancel-leaves-kept"
}
