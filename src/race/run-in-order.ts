interface InOrder<Planned, Result> {
  /** The maximum number of items in flight. */
  readonly width: number
  /**
   * Returns the next item, or undefined if no item is available now. `ahead` is the number of items in
   * flight. The loop ends when no item is available or in flight.
   */
  next(ahead: number): Planned | undefined
  run(planned: Planned): Promise<Result>
  /** Processes a result. Return true to stop the loop and discard the unfinished items in `rest`. */
  learn(planned: Planned, result: Result, rest: readonly Planned[]): boolean
}

/** Runs items concurrently and processes their results in the order in which the items were planned. */
export async function inOrder<Planned, Result>({
  width,
  next,
  run,
  learn,
}: InOrder<Planned, Result>): Promise<void> {
  const inFlight: { readonly planned: Planned; readonly result: Promise<Result> }[] = []
  for (;;) {
    while (inFlight.length < width) {
      const planned = next(inFlight.length)
      if (planned === undefined) break
      const result = run(planned)
      // Avoid an unhandled rejection if the item fails after the loop has stopped.
      result.catch(() => {})
      inFlight.push({ planned, result })
    }
    const first = inFlight.shift()
    if (first === undefined) return
    const rest = (): Planned[] => inFlight.map(({ planned }) => planned)
    if (learn(first.planned, await first.result, rest())) return
  }
}
