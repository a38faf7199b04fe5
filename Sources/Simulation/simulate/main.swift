import CJemalloc
import Glibc

// Runs seeds until one violates an invariant, then prints the command that reproduces it.

let options = Options.parse(CommandLine.arguments.dropFirst())
if options.listsMutants {
    for mutation in MutantSearch.names { print(mutation) }
    exit(0)
}
if options.reportsScaling {
    exit(reportScaling())
}
if options.listedSeeds.isEmpty {
    printAndFlush("to repeat this run, add --from \(options.firstSeed)")
}
if let name = options.mutant {
    exit(await MutantSearch.run(name, options))
}
exit(options.listedSeeds.isEmpty ? await SeedRunner.runSeedRange(options) : SeedRunner.runListedSeeds(options))
