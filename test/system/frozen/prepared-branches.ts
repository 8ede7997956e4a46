/** `pg_dump` leaves out prepared transactions, so the dump gets statements that prepare them again. */
import { holdfast } from 'holdfast'
import { setFailpointHook } from '../../../src/core/diagnostics/failpoint.ts'
import { DATABASE_ID } from '../../../src/store/sql/server-changes.ts'
import { OPTIONS, openTransfers } from './shop.ts'

/**
 * Finishes one transfer, and pauses two: one after its decision, and one before. After the dump, call the result.
 * It lets them commit, which reveals the rows of their branches, and returns the statements to append.
 */
export async function pauseTransfers(url: string): Promise<() => Promise<string>> {
  const [hf, bank] = [holdfast(url, OPTIONS), holdfast(url, OPTIONS)]
  const { twoPhase, transfer } = openTransfers(hf, bank)
  const select = (text: string) => hf.transaction((tx) => tx.query(text) as Promise<Record<string, string>[]>)
  await transfer('finished')
  await twoPhase.recover()

  const resumes: (() => void)[] = []
  const running: Promise<unknown>[] = []
  for (const [name, failpoint] of Object.entries(PAUSES)) {
    await new Promise<void>((paused, failed) => {
      setFailpointHook(async (reached) => {
        if (reached !== failpoint) return
        paused()
        await new Promise<void>((resume) => resumes.push(resume))
      })
      running.push(transfer(name).catch(failed))
    })
  }
  setFailpointHook(undefined)
  const branches = await select('select gid, transaction::text from pg_prepared_xacts order by prepared')

  return async () => {
    for (const resume of resumes) resume()
    await Promise.all(running)
    const [{ id } = {}] = await select(`select ${DATABASE_ID} as id`)
    // An upgrade keeps the database, whose id is part of each decision.
    const statements = [
      `UPDATE holdfast.holdfast_two_phase SET participants = replace(participants, '${id}', ${DATABASE_ID})`,
      'COMMIT',
    ]
    for (const { gid, transaction } of branches) {
      statements.push('BEGIN')
      for (const table of ['public.effect', 'holdfast.holdfast_two_phase_receipt']) {
        const rows = await select(
          `select quote_literal(t) as row from ${table} t where xmin = '${transaction}'`,
        )
        statements.push(...rows.map(({ row }) => `INSERT INTO ${table} SELECT (${row}::${table}).*`))
      }
      statements.push(`PREPARE TRANSACTION '${gid}'`)
    }
    await Promise.all([hf.close(), bank.close()])
    return statements.map((statement) => `${statement};\n`).join('')
  }
}

const PAUSES = { decided: 'two-phase.committing', undecided: 'two-phase.deciding' }
