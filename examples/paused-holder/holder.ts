/**
 * Acquires the lock, then writes once for each line on standard input.
 * Arguments: the database path, the holder's name, and `guarded` or `unguarded`.
 */
import { createInterface } from 'node:readline'
import { holdfast, sql } from 'holdfast'
import { createLocks, fence } from 'holdfast/lock'

const [, , path = '', name = '', guarded = ''] = process.argv
process.emitWarning = () => {} // hides the warning that node:sqlite is experimental
const hf = holdfast(`sqlite:${path}`)
const locks = createLocks(hf)
const report = (line: object): void => void process.stdout.write(`${JSON.stringify({ name, ...line })}\n`)

const lock = await locks.acquire('report', { ttlMs: 1_000 })
report({ did: 'acquired', token: `${lock.token}` })

for await (const _line of createInterface({ input: process.stdin })) {
  // Checking lock.isHeld() here would not be enough, because the process could be paused right after the
  // check.
  try {
    await hf.transaction(async (tx) => {
      if (guarded === 'guarded') await fence(hf, tx, lock)
      await tx.execute(sql`update report set written_by = ${name}`)
    })
    report({ did: 'wrote' })
  } catch (error) {
    report({ did: 'was refused', code: (error as { code?: string }).code, message: (error as Error).message })
  }
}
