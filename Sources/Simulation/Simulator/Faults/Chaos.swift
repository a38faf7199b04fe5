import Node
import Primitives
import Routing
import SMTP

/// Schedules the plan's faults at random times during the chaos phase.
extension Simulation {
    func scheduleFaults() {
        // Report free disk space rarely, because a run can last for days.
        scheduleRepeating(every: min(.minutes(10), plan.duration / 2 + .seconds(5))) { simulation in
            for machine in simulation.liveMachines where !simulation.isInDelayedSync(machine) {
                simulation.reportDiskSpace(machine)
            }
        }
        if plan.faults.contains(.kill) || plan.faults.contains(.powerLoss) {
            scheduleAtRandomIntervals(plan.meanCrashInterval) { $0.withRandomMachine { $0.injectRandomCrash($1) } }
        }
        if plan.faults.contains(.wallJump) { scheduleAtRandomIntervals(plan.duration / 3) { $0.jumpRandomWallClock() } }
        if plan.faults.contains(.diskFull) {
            scheduleAtRandomIntervals(plan.duration / 2) { $0.withRandomMachine { $0.fillDisk($1) } }
        }
        if plan.faults.contains(.drain) {
            scheduleAtRandomIntervals(plan.duration / 2) { $0.withRandomMachine { $0.drain($1) } }
        }
        if plan.faults.contains(.command) {
            scheduleAtRandomIntervals(max(.seconds(1), plan.duration / (2 * plan.messages + 1))) {
                $0.issueRandomCommand()
            }
        }
        if plan.faults.contains(.toggleUpstream) {
            scheduleAtRandomIntervals(plan.duration / 4) { $0.toggleUpstream() }
        }
        if plan.faults.contains(.reconfigure) { scheduleAtRandomIntervals(plan.duration / 2) { $0.reconfigure() } }
        if plan.nodes > 1 { scheduleClusterFaults() }
        if plan.faults.contains(.revertedDisk) { scheduleDiskReverts() }
        if plan.faults.contains(.longAbsence) {
            scheduleAtRandomIntervals(plan.duration / 2) { $0.injectLongAbsence() }
        }
        if plan.faults.contains(.egress) { scheduleBarriers() }
        if plan.faults.contains(.diskStall) { scheduleAtRandomIntervals(plan.duration / 4) { $0.delaySomeDisks() } }
        let possible = SimulatedUpstream.possibleFaults + [.reducedCapabilities]
        if !plan.faults.isDisjoint(with: possible) {
            for index in upstreams.indices {
                scheduleAtRandomIntervals(plan.faultProfileChangeInterval) { $0.changeFaultProfile(index) }
            }
        }
    }

    private func withRandomMachine(_ body: (Simulation, Machine) -> Void) {
        let candidates = liveMachines
        if !candidates.isEmpty { body(self, random.pick(candidates)) }
    }

    private func scheduleRepeating(every interval: Duration, _ body: @escaping (Simulation) -> Void) {
        scheduler.after(interval) { [unowned self] in
            body(self)
            scheduleRepeating(every: interval, body)
        }
    }

    /// Calls `body` at random intervals of about `mean`, until the faults are healed.
    func scheduleAtRandomIntervals(_ mean: Duration, _ body: @escaping (Simulation) -> Void) {
        scheduler.after(random.duration(mean / 10...(mean * 2))) { [unowned self] in
            guard !areFaultsHealed else { return }
            if !isAwaitingRevertDetection { body(self) }
            scheduleAtRandomIntervals(mean, body)
        }
    }

    private func changeFaultProfile(_ index: Int) {
        let possible = SimulatedUpstream.possibleFaults.filter { plan.faults.contains($0) }
        var faultProfile = SimulatedUpstream.FaultProfile.healthy
        if !possible.isEmpty, random.chance(0.7) {
            for _ in 0..<random.number(1...3) {
                faultProfile.faults[random.pick(possible)] = random.pick([0.05, 0.3, 1])
            }
        }
        setFaultProfile(index, faultProfile)
        if plan.faults.contains(.reducedCapabilities) {
            if random.chance(0.5) {
                countFault(.reducedCapabilities)
                upstreams[index].reduceCapabilities(&random)
            } else {
                upstreams[index].setCapabilities(upstreams[index].fullCapabilities)
            }
        }
        if faultProfile.faults[.failTLS] != nil { upstreams[index].capabilities.startTLS = true }
    }

    func setFaultProfile(_ index: Int, _ faultProfile: SimulatedUpstream.FaultProfile) {
        upstreams[index].faultProfile = faultProfile
        logTrace("\(upstreams[index].name): " + (faultProfile.faults.isEmpty ? "well" : faultProfile.summary))
    }

    private func jumpRandomWallClock() {
        let sizes: [ClosedRange<Duration>] = [
            .seconds(1)...(.seconds(60)), .minutes(1)...(.hours(3)), .days(1)...(.days(40)), .days(365)...(.days(3650)),
        ]
        let size = random.duration(random.pick(sizes))
        jumpWallClock(of: random.pick(machines), by: random.chance(0.5) ? size : .zero - size)
    }

    func jumpWallClock(of machine: Machine, by step: Duration) {
        countFault(.wallJump)
        logTrace("the wall clock of \(machine.name) jumps by \(step)")
        machine.wallOffset += step
        hasAnyClockStepped = true
        machine.hasClockStepped = true
        if abs(step.inSeconds) > 60 { machine.lastClockStep = scheduler.now }
    }

    private func fillDisk(_ machine: Machine) {
        countFault(.diskFull)
        machine.disk.isFull = true
        machine.disk.hasReservedSpace = machines.count == 1 || random.chance(0.5)
        logTrace("the disk of \(machine.name) is full")
        reportDiskSpace(machine)
        let disk = machine.disk
        scheduler.after(random.duration(acrossOrdersOf: .seconds(1)...plan.maximumDiskFullTime)) { [unowned self] in
            freeDiskSpace(machine, disk)
        }
    }

    func freeDiskSpace(_ machine: Machine, _ disk: SimulatedDisk) {
        guard disk.isFull else { return }
        disk.isFull = false
        logTrace("the disk of \(machine.name) has space again")
        if machine.disk === disk {
            reportDiskSpace(machine)
            scheduleDiskRound(machine)
        }
    }

    func reportDiskSpace(_ machine: Machine) {
        let process = machine.processNumber
        machine.runWhenUnpaused { [unowned self] in
            guard machine.processNumber == process, machine.isUp else { return }
            enqueueEvent(machine, .diskSpace(free: diskFree(machine), total: plan.diskCapacity))
        }
    }

    private func issueRandomCommand() {
        guard !oracle.messageIDsInOrder.isEmpty else { return }
        let recent = oracle.messageIDsInOrder.suffix(6)
        let id = random.chance(0.8) ? random.pick(Array(recent)) : random.pick(oracle.messageIDsInOrder)
        let verbs: [Command.Verb] = [.hold, .hold, .release, .release, .retry, .retry, .retry, .cancel, .bounce]
        var command = Command(random.pick(verbs), id, by: "somebody")
        // Every second command targets one recipient by index, unless a salvage may have renumbered the recipients.
        if let message = oracle.messages[id], !message.isDamaged, message.journals.count == 1,
            totals.operatorCommands % 2 == 1
        {
            command.recipients = [totals.operatorCommands / 2 % message.recipients.count]
        }
        issue(command)
    }

    private func toggleUpstream() {
        guard let machine = liveMachines.first else { return }
        countFault(.toggleUpstream)
        let upstream = random.pick(upstreams)
        let key = "upstream/\(upstream.name)/off"
        write(
            record: key, random.chance(0.6) ? Array("somebody".utf8) : nil,
            at: random.chance(0.5) ? machine : random.pick(liveMachines))
    }

    private func reconfigure() {
        countFault(.reconfigure)
        let retry = random.pick(plan.alternativeRetrySchedules)
        let warning = random.chance(0.5) ? Duration.minutes(Int64(random.number(2...120))) : nil
        let upstreams = randomUpstreamSubset()
        for machine in machines {
            machine.configuration.upstreams = upstreams
            machine.configuration.routes =
                upstreams == plan.configuration.upstreams
                ? plan.configuration.routes : [Route(upstreams: upstreams.map(\.name))]
            machine.configuration.retry = retry
            if let warning { machine.configuration.delayWarning = warning }
            randomizeFailoverSettings(of: machine)
            reconfigure(machine)
        }
    }

    /// Changes the lease duration and `fastFailover` while journals are still owned under the old settings.
    private func randomizeFailoverSettings(of machine: Machine) {
        guard machines.count > 1 else { return }
        var aside = SeededRandom(seed: plan.seed ^ UInt64(bitPattern: scheduler.now.nanoseconds) ^ 0x1ea5e)
        machine.configuration.lease = aside.pick([.seconds(1), .seconds(2), .seconds(3), .seconds(6)])
        machine.configuration.isFastFailover = aside.chance(0.8)
    }

    /// A random subset of the upstreams with new weights. The first upstream is always kept, because it accepts the null sender.
    private func randomUpstreamSubset() -> [Upstream] {
        // A separate generator keeps recorded seeds reproducible.
        var aside = SeededRandom(seed: plan.seed ^ UInt64(bitPattern: scheduler.now.nanoseconds))
        let all = plan.configuration.upstreams
        guard aside.chance(0.7) else { return all }
        var chosen = all.indices.filter { $0 == 0 || aside.chance(0.5) }.map { all[$0] }
        for index in chosen.indices {
            chosen[index].weight = aside.pick([0, 1, 5])
            chosen[index].maximumConnections = aside.number(1...chosen[index].maximumConnections)
        }
        if chosen.allSatisfy({ $0.weight == 0 }) { chosen[0].weight = 1 }
        logTrace("upstreams from now on: \(chosen.map(\.name).joined(separator: ", "))")
        return chosen
    }

    private func reconfigure(_ machine: Machine) {
        let process = machine.processNumber
        machine.runWhenUnpaused { [unowned self] in
            guard machine.processNumber == process, machine.isUp else { return }
            enqueueEvent(machine, .reconfigured(machine.configuration))
        }
    }

    /// Ends all faults, so that everything in the queue can be delivered.
    func healAllFaults() {
        areFaultsHealed = true
        logTrace("everything is healed")
        completeUpgrade()
        network.heal()
        for index in upstreams.indices {
            setFaultProfile(index, .healthy)
            upstreams[index].setCapabilities(upstreams[index].fullCapabilities)
        }
        for machine in machines {
            machine.maximumSyncTime = .milliseconds(10)
            machine.syncDelay = .zero
            if machine.isPaused { resume(machine) }
            for disk in [machine.disk, machine.formerDisk].compactMap({ $0 }) { freeDiskSpace(machine, disk) }
            // Turn off soft bounces. They retry nonexistent recipients until the message expires, which can take years if the wall
            // clock has stepped back.
            let (upstreams, routes) = (plan.configuration.upstreams, plan.configuration.routes)
            if machine.configuration.softBounce || machine.configuration.upstreams != upstreams {
                machine.configuration.softBounce = false
                (machine.configuration.upstreams, machine.configuration.routes) = (upstreams, routes)
                reconfigure(machine)
            }
            if machine.node == nil { boot(machine) }
            processInbox(machine)
        }
        scheduler.after(.seconds(1)) { [unowned self] in clearOperatorRecords() }
    }
}

extension SimulatedUpstream.FaultProfile {
    var summary: String {
        faults.keys.map { "\($0.rawValue) \(faults[$0] ?? 0)" }.sorted().joined(separator: ", ")
    }
}
