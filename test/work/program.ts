/**
 * Random saga programs. `makeProgram` generates a program as data from a seed, and `toSaga` interprets it.
 * Every step writes its effect to a participant's table, so audit.ts can check the effects without trusting
 * the saga's own result.
 */

import {
  type AttemptContext,
  type ForwardContext,
  type Holdfast,
  HoldfastError,
  type OwnTransaction,
  type SagaContext,
  sql,
} from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { seededRandom } from 'holdfast/internal/testing'
import type { TwoPhaseCoordinator } from 'holdfast/two-phase'
import { traceAttempt, traceTransaction } from './trace.ts'

export interface Step {
  /** Where the step writes its effect. `both` means one transaction that spans both stores. */
  readonly kind: 'local' | 'own' | 'other' | 'both'
  readonly name: string
  /**
   * With `lost`, the step takes effect, but every attempt fails with an unknown outcome. With `late`, the
   * first attempt ignores its abort signal and takes effect after its timeout.
   */
  readonly fails: 'never' | 'once' | 'refused' | 'lost' | 'late'
  /** If false, the step has no compensation, and keeps its effect in a saga that fails. */
  readonly compensates: boolean
}

export type Node<More = never> =
  | More
  | Step
  /** The code catches the failure of the first step and runs the second one. */
  | { readonly kind: 'try'; readonly name: string; readonly steps: readonly [Step, Step] }
  /** Two branches. The code continues with the first one that ends. */
  | { readonly kind: 'race'; readonly name: string; readonly branches: readonly (readonly Node<More>[])[] }
  /**
   * A child saga with one step. If `reopens` is true, compensating the parent runs the child's own
   * compensation.
   */
  | { readonly kind: 'child'; readonly name: string; readonly step: Step; readonly reopens: boolean }
  /** A step that the second version of the code has added. */
  | { readonly kind: 'patch'; readonly name: string; readonly step: Step }
  | { readonly kind: 'tcc'; readonly name: string }
  | { readonly kind: 'sleep'; readonly name: string; readonly ms: number }
  | { readonly kind: 'receive'; readonly name: string }
  | { readonly kind: 'pivot'; readonly name: string }
  /** `native` is `Promise.all` over branches that share one context. */
  | {
      readonly kind: 'all' | 'native'
      readonly name: string
      readonly branches: readonly (readonly Node<More>[])[]
    }

type Hurried =
  /** The second step is in a `finally` around the first. */
  | { readonly kind: 'finally'; readonly name: string; readonly steps: readonly [Step, Step] }
  /** `loop` catches every error and tries again. `floating` is an async function that the code does not await. */
  | { readonly kind: 'loop' | 'floating'; readonly name: string; readonly step: Step }

export type HurriedNode = Node<Hurried>
export type HurriedProgram = Program<Hurried>

export interface Program<More = never> {
  readonly seed: number
  readonly nodes: readonly Node<More>[]
  /** If true, the code throws after its last node. Always false for programs with a pivot. */
  readonly throws: boolean
}

type Database = Holdfast<OwnTransaction>
type Coordinator = TwoPhaseCoordinator<Record<'own' | 'other', Database>>

/** The stores that programs use. `twoPhase` is undefined if `other` cannot prepare transactions. */
export interface ProgramStores {
  readonly own: Database
  readonly other: Database
  readonly twoPhase: Coordinator | undefined
}

/** Generates a program. If `twoPhase` is true, the program may have steps that span both stores. */
export function makeProgram(seed: number, { twoPhase }: { readonly twoPhase: boolean }): Program {
  const kinds = ['local', 'own', 'other', ...(twoPhase ? (['both'] as const) : [])] as const
  const random = seededRandom(seed)
  const pick = <T>(list: readonly T[]): T => list[Math.floor(random() * list.length)] as T
  let count = 0
  let pivoted = false
  const step = (): Step => {
    const name = `s${++count}`
    const fails = pivoted
      ? pick(['never', 'never', 'once'] as const)
      : pick(['never', 'never', 'never', 'once', 'late', 'refused'] as const)
    return { kind: pick(kinds), name, fails, compensates: random() < 0.75 }
  }
  const sure = (): Step => ({ ...step(), fails: 'never' })
  const attempt = (): Node => {
    const first = {
      ...step(),
      kind: pick(['local', 'other'] as const),
      fails: pick(['lost', 'refused', 'never'] as const),
    }
    return { kind: 'try', name: `c${++count}`, steps: [first, sure()] }
  }
  const race = (): Node => {
    const rival: Node =
      random() < 0.5 ? sure() : { kind: 'sleep', name: `w${++count}`, ms: Math.floor(random() * 30) }
    return { kind: 'race', name: `x${++count}`, branches: [[sure(), sure()], [rival]] }
  }
  const child = (): Node => {
    const inner = { ...step(), kind: 'other', fails: pick(['never', 'never', 'refused'] as const) } as const
    return { kind: 'child', name: `k${++count}`, step: inner, reopens: random() < 0.5 || !inner.compensates }
  }
  const nodes: Node[] = []
  const length = 1 + Math.floor(random() * 5)
  for (let i = 0; i < length; i++) {
    const dice = random()
    if (dice < 0.24) nodes.push(step())
    else if (dice < 0.36)
      nodes.push({
        kind: 'native',
        name: `n${++count}`,
        branches: [
          [step(), step()],
          [step(), step()],
        ],
      })
    else if (dice < 0.42) nodes.push({ kind: 'patch', name: `v${++count}`, step: sure() })
    else if (dice < 0.6 && !pivoted) nodes.push(pick([attempt, race, child])())
    else if (dice < 0.6) nodes.push(step())
    else if (dice < 0.68) nodes.push({ kind: 'sleep', name: `w${++count}`, ms: Math.floor(random() * 15) })
    else if (dice < 0.76) nodes.push({ kind: 'receive', name: `r${++count}` })
    else if (dice < 0.84 && !pivoted) nodes.push({ kind: 'tcc', name: `t${++count}` })
    else if (dice < 0.9 && !pivoted) {
      nodes.push({ kind: 'pivot', name: `p${++count}` })
      pivoted = true
    } else {
      const branches = Array.from({ length: 2 }, () =>
        Array.from({ length: 1 + Math.floor(random() * 2) }, step),
      )
      nodes.push({ kind: 'all', name: `b${++count}`, branches })
    }
  }
  return { seed, nodes, throws: !pivoted && random() < 0.2 }
}

/** Adds what hurried users write: `finally`, a loop that catches everything, and calls that are not awaited. */
export function makeHurriedProgram(seed: number, options: { readonly twoPhase: boolean }): HurriedProgram {
  const program = makeProgram(seed, options)
  const random = seededRandom(seed + 1_000_003)
  const step = (name: string, fails: Step['fails']): Step => {
    const kind = (['local', 'own', 'other'] as const)[Math.floor(random() * 3)] as Step['kind']
    return { kind, name, fails, compensates: true }
  }
  const loop = (name: string): HurriedNode => ({ kind: 'loop', name, step: step(`${name}s`, 'once') })
  const cleanup = (name: string, fails: Step['fails']): HurriedNode => ({
    kind: 'finally',
    name,
    steps: [step(`${name}a`, fails), step(`${name}b`, 'never')],
  })
  const beginnings: HurriedNode[] = [
    loop('hl'),
    cleanup('hf', random() < 0.3 ? 'refused' : 'once'),
    { kind: 'floating', name: 'hv', step: step('hvs', 'once') },
    { kind: 'race', name: 'hx', branches: [[loop('hxl'), cleanup('hxf', 'once')], [step('hxs', 'never')]] },
  ]
  const end: HurriedNode = { kind: 'floating', name: 'he', step: step('hes', 'once') }
  const some = (nodes: HurriedNode[]): HurriedNode[] => nodes.filter(() => random() < 0.3)
  return { ...program, nodes: [...some(beginnings), ...program.nodes, ...some([end])] }
}

export const idOf = (program: HurriedProgram): string => `program-${program.seed}`

/** Returns all steps of a node, including the steps of its branches. */
export function stepsOf(node: HurriedNode): Step[] {
  if ('branches' in node) return node.branches.flatMap((branch) => branch.flatMap(stepsOf))
  if ('steps' in node) return [...node.steps]
  if ('step' in node) return [node.step]
  return 'fails' in node ? [node] : []
}

/** Acts as the operator of the programs that are stuck because they have returned with a floating call. Returns their number. */
export async function skipOpenCalls(hf: Database, programs: readonly HurriedProgram[]): Promise<number> {
  const admin = createAdmin(hf)
  const floating = programs.filter(({ nodes }) => nodes.some(({ kind }) => kind === 'floating')).map(idOf)
  const stuck = (await admin.work({ filter: { state: 'stuck' } }))?.items ?? []
  const ids = stuck
    .filter(({ id, why }) => floating.includes(id) && why.includes('has returned without'))
    .map(({ id }) => id)
  for (const id of ids) await admin.run({ action: 'work.skip', filter: { ids: [id] } }, { actor: 'operator' })
  return ids.length
}

/** Returns the names of the signals that a program waits for. */
export function signalsOf(program: HurriedProgram): string[] {
  return program.nodes.flatMap((node) => (node.kind === 'receive' ? [node.name] : []))
}

/** Creates the tables in which programs record their effects. */
export async function createProgramTables(hf: Database): Promise<void> {
  await hf.transaction(async (tx) => {
    await tx.execute('create table effects (saga text not null, what text not null)')
    await tx.execute('create table calls (call_key text primary key)')
    await tx.execute('create table tally (saga text primary key, n integer not null)')
  })
}

export function note(tx: OwnTransaction, id: string, what: string) {
  return tx.execute(sql`insert into effects (saga, what) values (${id}, ${what})`)
}

/**
 * Simulates an external service that deduplicates by idempotency key. A step that runs twice with the same
 * key has one effect. If its key changed, the audit would find two effects.
 */
async function external(stores: ProgramStores, context: AttemptContext, what: string): Promise<void> {
  await traceAttempt(stores.own, context, /^(?:compensate|confirm|cancel)/.exec(what)?.[0])
  await noteOnce(stores, context, what)
}

async function noteOnce(
  stores: ProgramStores,
  { saga: id, idempotencyKey: key }: AttemptContext,
  what: string,
): Promise<void> {
  await stores.other.transaction(async (tx) => {
    const inserted = await tx.execute(
      sql`insert into calls (call_key) values (${key}) on conflict (call_key) do nothing`,
    )
    if (inserted === 1) await note(tx, id, what)
  })
}

const quick = { maxAttempts: 50, initialDelayMs: 1, maxDelayMs: 5 }

/**
 * Records an effect in both stores. Also updates one row per saga, so that a leftover prepared transaction
 * blocks the saga's next two-phase step.
 */
async function noteInBoth([own, other]: readonly OwnTransaction[], id: string, what: string): Promise<void> {
  for (const [tx, text] of [
    [own, what],
    [other, `${what} in the other`],
  ] as const) {
    await tx?.execute(sql`insert into tally (saga, n) values (${id}, 1)
      on conflict (saga) do update set n = tally.n + 1`)
    await note(tx as OwnTransaction, id, text)
  }
}

/** Defines the child saga of programs. Its effects are recorded under the parent's id. */
export function toChild(stores: ProgramStores) {
  return stores.own.saga<{ id: string; step: Step }, string>(
    'child',
    async (s, { id, step: { name, fails, compensates } }) => {
      await s.transaction(
        name,
        async (tx) => {
          if (fails === 'refused') throw new HoldfastError('STEP_REFUSED', { reason: 'no' })
          await note(tx, id, `do ${name}`)
        },
        {
          on: stores.other,
          retry: quick,
          ...(compensates && { compensate: (tx: OwnTransaction) => note(tx, id, `compensate ${name}`) }),
          compensateRetry: quick,
        },
      )
      return 'done'
    },
  )
}

/** Defines the saga that runs a random program. `version` 2 simulates changed code after a deploy. */
export function toSaga(stores: ProgramStores, version = 1) {
  return stores.own.saga<number, string>('program', async (s, seed) => {
    const program = makeHurriedProgram(seed, { twoPhase: stores.twoPhase !== undefined })
    let at: SagaContext = s
    for (const node of program.nodes) {
      const next = await runNode(at, node, stores, version)
      if (next !== undefined) at = next as unknown as SagaContext
    }
    if (program.throws) throw new Error('the program throws')
    return 'done'
  })
}

async function untilItSucceeds<T>(work: () => Promise<T>): Promise<T> {
  for (;;) {
    try {
      return await work()
    } catch {
      // This also swallows the abort of the saga or of its branch.
    }
  }
}

async function runNode(
  s: SagaContext,
  node: HurriedNode,
  stores: ProgramStores,
  version: number,
): Promise<ForwardContext | undefined> {
  const id = s.sagaId
  switch (node.kind) {
    case 'sleep':
      await s.sleep(node.name, node.ms)
      return undefined
    case 'receive':
      await Promise.race([s.receive(node.name), s.sleep(`${node.name} expires`, 86_400_000)])
      return undefined
    case 'pivot':
      return s.pivot(node.name, (context) => external(stores, context, `do ${node.name}`), {
        retry: quick,
      })
    case 'tcc':
      await s.tcc(node.name, {
        try: (context) => external(stores, context, `try ${node.name}`),
        confirm: (context) => external(stores, context, `confirm ${node.name}`),
        cancel: (context) => external(stores, context, `cancel ${node.name}`),
        retry: quick,
      })
      return undefined
    case 'patch':
      if (version === 2 && s.patched(node.name)) await runNode(s, node.step, stores, version)
      return undefined
    case 'try':
      try {
        await runNode(s, node.steps[0], stores, version)
      } catch {
        await runNode(s, node.steps[1], stores, version)
      }
      return undefined
    case 'finally':
      return runNode(s, node.steps[0], stores, version).finally(() =>
        runNode(s, node.steps[1], stores, version),
      )
    case 'loop':
      return untilItSucceeds(() => runNode(s, node.step, stores, version))
    case 'floating':
      void runNode(s, node.step, stores, version)
      return undefined
    case 'child': {
      const { step } = node
      const compensate = (context: AttemptContext) => noteOnce(stores, context, `compensate ${step.name}`)
      await s.child(
        node.name,
        toChild(stores),
        { id, step },
        { compensate: node.reopens || compensate, compensateRetry: quick },
      )
      return undefined
    }
    case 'native':
      await Promise.all(
        node.branches.map(async (branch) => {
          for (const inner of branch) await runNode(s, inner, stores, version)
        }),
      )
      return undefined
    case 'race':
    case 'all':
      await s[node.kind](
        node.name,
        Object.fromEntries(
          node.branches.map((branch, i) => [
            `b${i}`,
            async (b: SagaContext) => {
              for (const inner of branch) await runNode(b, inner, stores, version)
            },
          ]),
        ),
      )
      return undefined
    default: {
      const { name, fails, compensates } = node
      const misbehave = (attempt: number): void => {
        if (fails === 'refused') throw new HoldfastError('STEP_REFUSED', { reason: 'no' })
        if (fails === 'once' && attempt === 1) throw new Error('once')
      }
      if (node.kind === 'local') {
        await s.step(
          name,
          async (context) => {
            misbehave(context.attempt)
            if (fails === 'late' && context.attempt === 1)
              await new Promise((resolve) => setTimeout(resolve, 60))
            await external(stores, context, `do ${name}`)
            if (fails === 'lost') throw new Error('the reply is lost')
          },
          {
            retry: fails === 'lost' ? { ...quick, maxAttempts: 2 } : quick,
            ...(fails === 'late' && { timeoutMs: 30 }),
            ...(compensates && {
              compensate: (context: AttemptContext) => external(stores, context, `compensate ${name}`),
            }),
            compensateRetry: quick,
          },
        )
        return undefined
      }
      if (node.kind === 'both') {
        await s.twoPhase(
          name,
          stores.twoPhase as Coordinator,
          async (txs, { attempt }) => {
            misbehave(attempt)
            await noteInBoth([txs.own, txs.other], id, `do ${name}`)
          },
          {
            retry: quick,
            ...(compensates && {
              compensate: (txs: Record<'own' | 'other', OwnTransaction>) =>
                noteInBoth([txs.own, txs.other], id, `compensate ${name}`),
            }),
            compensateRetry: quick,
          },
        )
        return undefined
      }
      await s.transaction(
        name,
        async (tx, context) => {
          misbehave(context.attempt)
          if (node.kind === 'other') await traceTransaction(stores.own, context)
          await note(tx, id, `do ${name}`)
          if (fails === 'lost') throw new Error('the reply is lost')
        },
        {
          on: node.kind === 'own' ? stores.own : stores.other,
          retry: fails === 'lost' ? { ...quick, maxAttempts: 2 } : quick,
          ...(compensates && { compensate: (tx: OwnTransaction) => note(tx, id, `compensate ${name}`) }),
          compensateRetry: quick,
        },
      )
      return undefined
    }
  }
}
