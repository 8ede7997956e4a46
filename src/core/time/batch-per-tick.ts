/**
 * Collects the items of all calls in one tick of the event loop, and passes them to one call of `run`. The callers
 * share its result.
 * @see GraphQL's DataLoader, "Batching"
 */
export function batchPerTick<Item, Result>(
  run: (items: Item[]) => Promise<Result>,
): (item: Item) => Promise<Result> {
  const items: Item[] = []
  let result: Promise<Result>
  return (item) => {
    if (items.push(item) === 1)
      result = new Promise((resolve) => process.nextTick(resolve)).then(() => run(items.splice(0)))
    return result
  }
}
