/** Runs one case of one system, until the benchmark kills this process. */
import { once } from 'node:events'
import { CASES, type Prepare } from './cases.ts'

/** More than the fastest system can finish during a measurement. */
const BACKLOG = 10_000

const [metric = '', system = '', url = '', otherUrl = '', scale] = process.argv.slice(2)
process.on('disconnect', () => process.exit())

const backlog = Array.from({ length: Math.ceil(BACKLOG * Number(scale)) }, (_, n) => n)
const prepare = CASES[metric]?.[system] as Prepare
const begin = await prepare(url, backlog, otherUrl)
process.send?.('prepared')
await once(process, 'message')
await begin()
process.send?.('begun')
