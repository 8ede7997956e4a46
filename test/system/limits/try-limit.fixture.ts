/** Runs each case of one row at its limit and just past it, and prints both outcomes. */
import { holdfast, isHoldfastError } from 'holdfast'
import { type Case, LIMITS } from './limits.ts'
import { log } from './uses.ts'

const [path, what] = process.argv.slice(2)
let databases = 0

async function outcomeOf(run: Case['run'], size: number): Promise<string> {
  const hf = holdfast(`sqlite:${path}-${++databases}.db`, { log })
  await hf.migrate()
  try {
    await run(hf, size)
    return 'accepted'
  } catch (error) {
    return isHoldfastError(error) ? `${error.code}: ${error.message}` : String(error)
  } finally {
    await hf.close()
  }
}

const cases = LIMITS.find((row) => row.what === what)?.cases ?? {}
for (const [name, { limit, past = limit + 1, run }] of Object.entries(cases))
  console.log(JSON.stringify({ name, within: await outcomeOf(run, limit), past: await outcomeOf(run, past) }))
