import CJemalloc
import Glibc
import Primitives
import Simulator

// Runs seeds until one violates an invariant, then prints the command that reproduces it.

let options = Options.parse(CommandLine.arguments.dropFirst())
if options.listsMutants {
    for mutation in MutantSearch.names { print(mutation) }
    exit(0)
}
if options.reportsScaling {
    exit(reportScaling())
}
if let seed = options.seed, options.mutant == nil {
    exit(SeedRunner.runSingleSeed(seed, options))
}
if let name = options.mutant {
    exit(await MutantSearch.run(name, options))
}
exit(await SeedRunner.runSeedRange(options))
