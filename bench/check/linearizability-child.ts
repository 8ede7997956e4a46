/** Runs one measurement and prints it as JSON. Arguments: `etcd FOLDER` or `one-key|unique|queue COUNT`. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import {
  checkHistory,
  checkLinearizable,
  type HistoryEvent,
  type LinearizableModel,
  type Operation,
  pairOperations,
} from 'holdfast-devtools/check'

type Kind = 'one-key' | 'unique' | 'queue'

const [what, argument] = process.argv.slice(2) as ['etcd' | Kind, string]
const seconds = what === 'etcd' ? etcd(argument) : operations(Number(argument), what)
console.log(JSON.stringify({ seconds, mb: process.resourceUsage().maxRSS / 1024 }))

function etcd(folder: string): number {
  const { linearizable } = JSON.parse(readFileSync(join(folder, 'expected.json'), 'utf8')) as {
    linearizable: Record<string, boolean>
  }
  const logs = Object.entries(linearizable).filter(([name]) => name.startsWith('jepsen-etcd/'))
  const startMs = performance.now()
  for (const [name, expected] of logs) {
    const { verdict } = checkHistory({ bytes: readFileSync(join(folder, name)) }, { model: 'cas-register' })
    if ((verdict === 'valid') !== expected) throw new Error(`${name} is ${verdict}`)
  }
  return (performance.now() - startMs) / 1000
}

/** Returns the duration of the check in seconds, without the time to generate the history. */
function operations(count: number, kind: Kind): number {
  const object = kind === 'queue' ? queue() : register(kind === 'unique')
  const paired: Operation[] = pairOperations(record(count, object))
  const startMs = performance.now()
  const { verdict, reason } = checkLinearizable(paired, { model: object.model })
  const seconds = (performance.now() - startMs) / 1000
  if (verdict !== 'valid') throw new Error(`expected a valid history, got ${verdict}: ${reason}`)
  return seconds
}

interface Simulated {
  readonly model: LinearizableModel
  /** Returns a random request. `begun` is unique for each request. */
  draw(below: (n: number) => number, begun: number): { f: string; value: unknown }
  /** Applies the operation to the object and returns its response. */
  apply(f: string, value: unknown): { value: unknown; result?: false }
}

/** With `unique`, each write has a new value. Otherwise writes and compare-and-set use five values. */
function register(unique: boolean): Simulated {
  const names = unique ? ['read', 'write'] : ['read', 'write', 'cas']
  let state: unknown = null
  return {
    model: 'cas-register',
    draw(below, begun) {
      const f = names[below(names.length)] as string
      if (f === 'read') return { f, value: null }
      if (f === 'cas') return { f, value: [below(5), below(5)] }
      return { f, value: unique ? begun : below(5) }
    },
    apply(f, value) {
      if (f === 'read') return { value: state }
      if (f === 'write') state = value
      else if (state === (value as unknown[])[0]) state = (value as unknown[])[1]
      else return { value, result: false }
      return { value }
    },
  }
}

/** Half of the operations enqueue a unique value, and the other half dequeue. */
function queue(): Simulated {
  const inside: unknown[] = []
  let first = 0
  return {
    model: 'queue',
    draw: (below, begun) => (below(2) === 0 ? { f: 'dequeue', value: null } : { f: 'enqueue', value: begun }),
    apply(f, value) {
      if (f === 'dequeue') return { value: first < inside.length ? inside[first++] : null }
      inside.push(value)
      return { value }
    },
  }
}

/** Generates a deterministic, linearizable history of ten clients on one object. */
function record(count: number, object: Simulated): HistoryEvent[] {
  let random = 1
  const below = (n: number): number => {
    random = (Math.imul(random, 1_664_525) + 1_013_904_223) >>> 0
    return Math.floor((random / 2 ** 32) * n)
  }
  const events: HistoryEvent[] = []
  const inFlight = new Map<
    number,
    { f: string; value: unknown; answer?: { value: unknown; result?: false } }
  >()
  for (let begun = 0; begun < count || inFlight.size > 0; ) {
    const process = below(10)
    const operation = inFlight.get(process)
    if (operation === undefined) {
      if (begun >= count) continue
      begun++
      const { f, value } = object.draw(below, begun)
      inFlight.set(process, { f, value })
      events.push({ type: 'invoke', process, f, value })
    } else if (operation.answer === undefined) operation.answer = object.apply(operation.f, operation.value)
    else {
      inFlight.delete(process)
      events.push({ type: 'ok', process, f: operation.f, ...operation.answer })
    }
  }
  return events
}
