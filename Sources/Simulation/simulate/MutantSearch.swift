import Cluster
import Simulator
import Synchronization

/// Searches for a seed that detects a mutant, which is a build with one safety check disabled.
enum MutantSearch {
    static var names: [String] { Plan.mutants }

    private final class SharedProgress: Sendable {
        let progress: Mutex<Progress>
        init(_ progress: Progress) { self.progress = Mutex(progress) }
    }

    private struct Progress {
        var nextSeed: UInt64
        var detection: (seed: UInt64, nodes: Int, by: String)?
    }

    /// Prints the mutant's row for the table in `ops/mutants.md`. Returns the exit status, 0 if the mutant was
    /// detected.
    static func run(_ name: String, _ options: Options) async -> Int32 {
        guard ClusterSettings.allowsMutations else {
            Options.exitWithUsage("this build has no mutants; use ops/mutants, which builds with them")
        }
        guard names.contains(name) else { Options.exitWithUsage("unknown mutant \(name); --mutants lists them") }
        RunningSeeds.installCrashHandler()
        if !options.listedSeeds.isEmpty {
            let detections = options.listedSeeds.count { seed in
                let simulation = SeedRunner.run(seed, nodes: options.nodes(of: seed), options, mutant: name)
                printAndFlush("seed \(seed): \(simulation.violation ?? "no invariant was violated")")
                return simulation.violation != nil
            }
            return detections == 0 ? 1 : 0
        }
        if let violation = Simulation.scenario(without: name)?.violation {
            printAndFlush("| \(name) | \(violation) | by a scenario |")
            return 0
        }
        let last = options.firstSeed &+ UInt64(options.seedCount) - 1
        let shared = SharedProgress(Progress(nextSeed: options.firstSeed))
        await withTaskGroup(of: Void.self) { group in
            for job in 0..<options.parallelJobCount {
                group.addTask { searchForFailure(name, job, options, last, shared) }
            }
        }
        guard let caught = shared.progress.withLock({ $0.detection }) else {
            printAndFlush("| \(name) | not caught | \(options.seedCount) |")
            return 1
        }
        let seeds = caught.seed - options.firstSeed + 1
        printAndFlush("| \(name) | \(caught.by) | \(seeds) |")
        return 0
    }

    private static func searchForFailure(
        _ mutant: String, _ job: Int, _ options: Options, _ last: UInt64, _ shared: SharedProgress
    ) {
        while true {
            let seed = shared.progress.withLock { progress -> UInt64? in
                guard progress.nextSeed <= last, progress.detection == nil else { return nil }
                progress.nextSeed += 1
                return progress.nextSeed - 1
            }
            guard let seed else { return }
            // Most safety checks matter only with several nodes.
            let nodes = options.variesNodeCount ? [3, 5, 3, 3][Int(seed % 4)] : options.nodes(of: seed)
            let simulation = SeedRunner.run(seed, nodes: nodes, options, mutant: mutant, job: job)
            guard let violation = simulation.violation else { continue }
            shared.progress.withLock { progress in
                if progress.detection.map({ seed < $0.seed }) ?? true { progress.detection = (seed, nodes, violation) }
            }
        }
    }
}
