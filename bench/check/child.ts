/**
 * Checks one JSON lines file of transactions. It runs in a separate process, so that its peak memory can be
 * measured. Arguments: FILE LEVEL. Prints one JSON object.
 */
import { openSync, readSync } from 'node:fs'
import { checkTransactions, type Level, transactionsFromJsonLines } from 'holdfast-devtools/check'

const [file, level] = process.argv.slice(2) as [string, Level]
const startMs = performance.now()
const history = transactionsFromJsonLines(piecesOf(file), 'rw-register')
const readMs = performance.now() - startMs
const { verdict, reason } = checkTransactions(history, { model: 'rw-register', level })
if (verdict !== 'valid') throw new Error(`expected a valid history, got ${verdict}: ${reason}`)
console.log(
  JSON.stringify({
    seconds: (performance.now() - startMs) / 1000,
    readSeconds: readMs / 1000,
    mb: process.resourceUsage().maxRSS / 1024,
  }),
)

function* piecesOf(path: string): Generator<Uint8Array> {
  const fd = openSync(path, 'r')
  const buffer = new Uint8Array(1 << 20)
  for (;;) {
    const bytes = readSync(fd, buffer, 0, buffer.length, null)
    if (bytes === 0) return
    yield buffer.subarray(0, bytes)
  }
}
