import { checkArguments } from '../../../core/arguments.ts'
import { malformedHistory } from '../../errors.ts'
import { INFO, OK, type TransactionHistory, TransactionHistoryBuilder } from '../history.ts'

/** The log of one client. */
export interface CobraLog {
  readonly name: string
  readonly bytes: Uint8Array
}

const INITIAL = 0xbebeebeen
const NULL = 0xdeadbeefn
const COLLECTED = [0x23332333n, 0x66666666n]

/**
 * Parses Cobra's logs. Each `*.log` file belongs to one client and becomes one session.
 *
 * Records are big-endian. `S id` starts a transaction and `C id` commits it. Its operations are
 * `W writeId key value` and `R writerId writeId key value`. Values are identified by their write id.
 * A transaction without a commit record has an unknown outcome.
 * @throws HISTORY_MALFORMED with the name of the log and the byte offset
 */
export function parseCobra(logs: readonly CobraLog[]): TransactionHistory {
  checkArguments(
    'parseCobra',
    (Array.isArray(logs) &&
      logs.every((log) => typeof log?.name === 'string' && log.bytes instanceof Uint8Array)) ||
      'logs must be an array of { name, bytes }',
  )
  const builder = new TransactionHistoryBuilder()
  let operations = 0
  for (const { name, bytes } of [...logs].sort((a, b) => (a.name < b.name ? -1 : 1))) {
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
    let at = 0
    let current: { id: bigint; at: number; ops: { write: boolean; key: bigint; id: bigint }[] } | undefined
    const fail = (where: number, problem: string): never => {
      throw malformedHistory(where, `${problem} (in ${name})`, 'byte')
    }
    const readInt64 = (): bigint => {
      if (at + 8 > bytes.length) fail(at, 'the log ends in the middle of a record')
      const value = view.getBigInt64(at)
      at += 8
      return value
    }
    const close = (status: number): void => {
      if (current === undefined) return
      builder.begin({ session: name, status, at: Number(current.id) })
      for (const { write, key, id } of current.ops) {
        operations++
        if (write) builder.write(key, id)
        else if (status !== OK) builder.read(key, undefined)
        else builder.read(key, id === INITIAL || id === NULL ? null : id)
      }
      current = undefined
    }
    while (at < bytes.length) {
      const start = at
      const record = String.fromCharCode(bytes[at++] as number)
      if (record === 'S') {
        if (current !== undefined) fail(start, 'a transaction begins before the previous one has committed')
        current = { id: readInt64(), at: start, ops: [] }
      } else if (record === 'C') {
        const id = readInt64()
        if (current === undefined) return fail(start, `transaction ${id} commits but never started`)
        if (current.id !== id) fail(start, `transaction ${id} commits inside transaction ${current.id}`)
        close(OK)
      } else if (record === 'W') {
        const id = readInt64()
        const key = readInt64()
        readInt64()
        if (current === undefined) return fail(start, 'found a write outside of a transaction')
        current.ops.push({ write: true, key, id })
      } else if (record === 'R') {
        readInt64()
        const id = readInt64()
        const key = readInt64()
        readInt64()
        if (current === undefined) return fail(start, 'found a read outside of a transaction')
        if (!COLLECTED.includes(id)) current.ops.push({ write: false, key, id })
      } else if (record === 'A') {
        fail(start, 'found an aborted transaction, but Cobra logs must not contain aborts')
      } else fail(start, `expected a record S, C, W or R, got byte ${bytes[start]}`)
    }
    close(INFO)
  }
  if (operations === 0) throw malformedHistory(0, 'the logs contain no operations', 'byte')
  return builder.finish({ definition: 'axiomatic', unit: 'transaction' })
}
