import type { AnyHoldfast } from 'holdfast'
import { type ActionRequest, createAdmin, type WorkSelection } from 'holdfast/admin'

const ANN = { actor: 'ann' }

/** Runs an operator's action. Throws if it skips an item, so that a test cannot pass without the action. */
export async function operate(hf: AnyHoldfast, request: ActionRequest): Promise<void> {
  const { skipped } = await createAdmin(hf).run(request, ANN)
  if (skipped.length > 0) throw new Error(`${request.action} has skipped ${JSON.stringify(skipped)}`)
}

/** Returns the number of items that were purged. */
export async function purge(hf: AnyHoldfast, filter: WorkSelection | { all: true }): Promise<number> {
  return (await createAdmin(hf).run({ action: 'work.purge', filter }, ANN)).ids.length
}

export async function countWork(hf: AnyHoldfast, filter: WorkSelection = {}): Promise<number | undefined> {
  return (await createAdmin(hf).work({ filter }))?.total.value
}
