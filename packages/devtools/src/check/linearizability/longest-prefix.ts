import type { Operation } from './operation.ts'

/** The binary search stops after it has processed this many operations in total. */
const WORK_MAX = 20_000_000

/**
 * Returns the index of the first operation whose response makes the history non-linearizable. Returns
 * undefined if `holds` cannot tell whether a prefix is linearizable, or if the work limit is reached.
 *
 * Every prefix of a linearizable history is linearizable, so a binary search works. It starts at the most
 * likely result, the last response of the `involved` operations. From there, it moves backwards in doubling
 * steps. Positions before `validBefore` are assumed to be valid.
 */
export function endOfLongestPrefix(
  operations: readonly Operation[],
  involved: readonly number[],
  holds: (prefix: readonly Operation[]) => boolean | undefined,
  validBefore = 0,
): number | undefined {
  const responses = operations
    .flatMap(({ known, completedAt }, index) => (known ? { index, completedAt } : []))
    .sort((a, b) => a.completedAt - b.completedAt)
  const lastValid = responses.findLastIndex(({ completedAt }) => completedAt < validBefore)
  let [good, bad, work] = [lastValid, responses.length - 1, 0]
  const probe = (at: number): boolean => {
    work += operations.length
    const until = responses[at]?.completedAt ?? 0
    const holding = work > WORK_MAX ? undefined : holds(prefixOf(operations, until))
    if (holding === true) good = at
    if (holding === false) bad = at
    return holding !== undefined
  }
  const last = Math.max(...involved.map((i) => operations[i]?.completedAt ?? 0).filter(Number.isFinite))
  const guess = responses.findIndex(({ completedAt }) => completedAt >= last)
  let at = guess < 0 ? bad : guess
  for (let step = 1; at > good; step *= 2) {
    if (at < bad && !probe(at)) return undefined
    if (at < bad) break
    at = bad - step
  }
  while (bad - good > 1) if (!probe((good + bad) >> 1)) return undefined
  return responses[bad]?.index
}

/** Cuts off the history after position `until`. Unfinished operations lose their response. */
function prefixOf(operations: readonly Operation[], until: number): Operation[] {
  const prefix: Operation[] = []
  for (const operation of operations) {
    if (operation.invokedAt > until) continue
    prefix.push(
      operation.completedAt <= until
        ? operation
        : { ...operation, known: false, output: undefined, completedAt: Number.POSITIVE_INFINITY },
    )
  }
  return prefix
}
