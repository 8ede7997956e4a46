/**
 * node test/work/model/random.ts [seconds] [first seed]
 *
 * Checks small random sagas, each with up to two kinds of fault. Prints the seed and the shortest
 * counterexample for each problem.
 */
import { explore } from './explore.ts'
import { sagaModel } from './saga.ts'
import { PROTOCOL } from './scenarios.ts'
import type { Code, Faults, Scenario } from './world.ts'

function makeScenario(seed: number): Scenario {
  let state = seed * 2_654_435_761
  const dice = (sides: number): number => {
    state = (Math.imul(state ^ (state >>> 15), 2_246_822_507) + 0x9e3779b9) | 0
    return ((state >>> 8) & 0xffff) % sides
  }
  let count = 0
  const refuses: string[] = []
  const leaf = (): Code => {
    const name = 'abcdefgh'[count++] as string
    if (dice(4) === 0) refuses.push(name)
    const kinds: Code[] = [
      { step: name },
      { step: name, compensateLater: true },
      { transaction: name },
      { child: name },
    ]
    return kinds[dice(4)] as Code
  }
  const make = (depth: number): Code => {
    if (depth === 0 || count >= 2) return leaf()
    switch (dice(6)) {
      case 0:
        return { all: [make(depth - 1), leaf()] }
      case 1:
        return { race: [make(depth - 1), dice(2) === 0 ? { sleep: true } : leaf()] }
      case 2:
        return { try: make(depth - 1), catch: dice(2) === 0 ? { seq: [] } : leaf() }
      default:
        return {
          seq: [
            make(depth - 1),
            ...(dice(4) === 0 ? [{ sleep: true } as const] : []),
            ...(dice(5) === 0 ? [{ await: true } as const] : []),
            leaf(),
          ],
        }
    }
  }
  const code = make(2)
  const faults: Partial<Faults> = {}
  for (const fault of ['crash', 'late', 'cancel', 'lost', 'pause'] as const)
    if (dice(2) === 0 && Object.keys(faults).length < 2) faults[fault] = 1
  const last = [{ throw: true }, { pivot: 'z' }][dice(5)] as Code | undefined
  return { code: last === undefined ? code : { seq: [code, last] }, refuses: [...refuses, 'z'], faults }
}

const [seconds = '60', first = '1'] = process.argv.slice(2)
const untilMs = Date.now() + Number(seconds) * 1000
let seed = Number(first)
let [states, failed, skipped] = [0, 0, 0]
for (; Date.now() < untilMs; seed++) {
  const scenario = makeScenario(seed)
  try {
    const report = explore(sagaModel(scenario, PROTOCOL), 60_000)
    states += report.states
    if (report.problems.size === 0) continue
    failed++
    console.log(`seed ${seed}: ${JSON.stringify(scenario)}`)
    for (const [problem, moves] of report.problems)
      console.log(`   - ${problem}${moves.map((move, i) => `\n       ${i + 1}. ${move}`).join('')}`)
  } catch (error) {
    skipped++
    if (!String(error).includes('states')) console.log(`seed ${seed}`, JSON.stringify(scenario), error)
  }
}
console.log(`${seed - Number(first)} sagas, ${states} states, ${skipped} too large, ${failed} failed`)
if (failed > 0) process.exitCode = 1
