/**
 * Runs the programs of program.ts through the public API, with these traits of real code:
 * - Each run of a step returns a new value, and the next step depends on it.
 * - A loop pays the sellers that a step has returned, with one repeated step name.
 * - Plain steps name their effect with `s.id()`, and fail in a call of Holdfast after that effect.
 * - A job commits several transactions, in another order in each attempt.
 *
 * Each effect is a row of the table `ledger`, under its business subject. A completed saga returns the effects that its
 * code expects to have happened, so that a test can compare the two.
 */
import { createHash } from 'node:crypto'
import { type Holdfast, HoldfastError, type OwnTransaction, type SagaContext, sql } from 'holdfast'
import type { TwoPhaseCoordinator } from 'holdfast/two-phase'
import * as v from 'valibot'
import { seededRandom } from '../../src/api/testing/index.ts'
import { makeProgram, type Node, type Step, stepsOf } from './program.ts'

type Database = Holdfast<OwnTransaction>

export interface World {
  readonly own: Database
  readonly other: Database
  readonly both: TwoPhaseCoordinator<{ own: Database; other: Database }> | undefined
  /** Simulates an outage that lasts until an operator acts. The step then fails, if possible after its effect. */
  isDown(id: string, step: string): boolean
}

export const LEDGER = `create table ledger (saga text, phase text, token text, step text, subject text, basis text, can_compensate integer)`

/** An effect that the saga's code believes to have happened. */
export interface Belief {
  /** The result of the step. It is the idempotency key, so each run has another one. */
  readonly token: string
  readonly subject: string
  /** The result on which the step has depended. */
  readonly basis: string
}

export interface Entry extends Belief {
  readonly phase: 'do' | 'compensate'
  /** The name under which an operator sees the call. */
  readonly step: string
  readonly can_compensate: number
}

type Loop = { readonly kind: 'loop'; readonly name: string; readonly list: Step; readonly pay: Step }

type Job = { readonly kind: 'job'; readonly name: string }
const JOB: Job = { kind: 'job', name: 'invoice' }
const JOB_WRITES = ['invoice head', 'invoice line', 'invoice total']

export interface OperatedProgram {
  readonly nodes: readonly (Node | Loop | Job)[]
  /** The names of the calls that an outage can hit. */
  readonly steps: readonly { readonly name: string }[]
  readonly throws: boolean
}

export function makeOperatedProgram(seed: number, twoPhase: boolean): OperatedProgram {
  const { nodes, throws } = makeProgram(seed, { twoPhase })
  const random = seededRandom(seed + 2)
  const step = (name: string, chance: number): Step => ({
    kind: (['local', 'own', 'other'] as const)[Math.floor(random() * 3)] as Step['kind'],
    name,
    fails: 'never',
    compensates: random() < chance,
  })
  const loop: Loop = { kind: 'loop', name: 'loop', list: step('list', 0.8), pay: step('pay', 0.4) }
  const at = Math.floor(random() * nodes.length)
  const hasLoop = random() < 0.5
  const jobs = random() < 0.4 ? [JOB] : []
  return {
    nodes: [...nodes.slice(0, at), ...(hasLoop ? [loop] : []), ...jobs, ...nodes.slice(at)],
    steps: [...nodes.flatMap(stepsOf), ...(hasLoop ? [loop.list, loop.pay] : []), ...jobs],
    throws,
  }
}

/** The state of one sequence of calls. */
interface Chain {
  readonly s: SagaContext
  readonly basis: string
  readonly isForward: boolean
  /**
   * True if other chains use the same `s`. If an operator's retry keeps one of their calls in the journal,
   * this chain's `s.id()` values stay the same too.
   */
  readonly isShared?: boolean
}

type Attempt = {
  readonly saga: string
  readonly step: string
  readonly idempotencyKey: string
  readonly attempt: number
}

const quick = { maxAttempts: 50, initialDelayMs: 1, maxDelayMs: 5 }
const rootOf = (id: string): string => id.split('/')[0] as string

function write(tx: OwnTransaction, id: string, entry: Partial<Entry>) {
  const { phase = 'do', token = '', step = '', subject = '', basis = '', can_compensate = 0 } = entry
  return tx.execute(
    sql`insert into ledger values (${rootOf(id)}, ${phase}, ${token}, ${step}, ${subject}, ${basis}, ${can_compensate})`,
  )
}

export function defineProgram({ own, other, both, isDown }: World) {
  /** A service that detects duplicates by their key. */
  const provide = (id: string, entry: Partial<Entry>) =>
    other.transaction(async (tx) => {
      const key = `${entry.phase} ${entry.token}`
      if ((await tx.execute(sql`insert into calls values (${key}) on conflict do nothing`)) === 1)
        await write(tx, id, entry)
    })

  function entryOf(
    { saga, step, idempotencyKey: key }: Attempt,
    subject: string,
    basis: string,
    canCompensate: boolean,
  ) {
    const name = `${saga}/${step}`.slice(rootOf(saga).length + 1)
    return { token: key, step: name, subject, basis, can_compensate: Number(canCompensate) }
  }

  /** Throws a final error of Holdfast, whose outcome is `not-applied`. */
  const failInHoldfast = () =>
    own.job('receipt', () => {}, { schema: v.string() }).start(own, null as never, { id: 'receipt' })

  async function runStep(
    { s, basis, isForward, isShared }: Chain,
    step: Step,
    subject = step.name,
  ): Promise<Belief[]> {
    const { kind, name, fails } = step
    const id = s.sagaId
    const compensates = step.compensates && !isForward
    const drawn = kind === 'local' && !isShared ? s.id() : undefined
    const retry = fails === 'lost' ? { ...quick, maxAttempts: 2 } : quick
    async function work(
      context: Attempt,
      apply: (entry: Partial<Entry>) => Promise<unknown>,
    ): Promise<string> {
      if (fails === 'refused') throw new HoldfastError('STEP_REFUSED', { reason: 'no' })
      if (fails === 'once' && context.attempt === 1) throw new Error('once')
      if (fails === 'late' && context.attempt === 1) await new Promise((resolve) => setTimeout(resolve, 60))
      const key = drawn ?? context.idempotencyKey
      await apply(entryOf({ ...context, idempotencyKey: key }, subject, basis, compensates))
      if (isDown(rootOf(id), name) && kind === 'local') await failInHoldfast()
      if (isDown(rootOf(id), name)) throw Object.assign(new Error('the service is down'), { final: true })
      if (fails === 'lost') throw new Error('the reply is lost')
      return key
    }
    const undo = (tx: OwnTransaction, { stepIdempotencyKey }: { stepIdempotencyKey: string }) =>
      write(tx, id, { phase: 'compensate', token: stepIdempotencyKey })
    const optionsWith = <T>(compensate: T) => ({ retry, ...(compensates && { compensate }) })
    let token: string
    if (kind === 'local')
      token = await s.step(name, (context) => work(context, (entry) => provide(id, entry)), {
        ...optionsWith(({ stepIdempotencyKey }: { stepIdempotencyKey: string }) =>
          provide(id, { phase: 'compensate', token: drawn ?? stepIdempotencyKey }),
        ),
        ...(fails === 'late' && { timeoutMs: 30 }),
      })
    else if (kind === 'both')
      token = await s.twoPhase(
        name,
        both as NonNullable<typeof both>,
        (txs, context) => work(context, (entry) => write(txs.other, id, entry)),
        optionsWith((txs: { other: OwnTransaction }, context: { stepIdempotencyKey: string }) =>
          undo(txs.other, context),
        ),
      )
    else
      token = await s.transaction(name, (tx, context) => work(context, (entry) => write(tx, id, entry)), {
        on: kind === 'own' ? own : other,
        ...optionsWith(undo),
      })
    return [{ token, subject, basis }]
  }

  async function runNodes(start: Chain, nodes: OperatedProgram['nodes']): Promise<Belief[]> {
    const beliefs: Belief[] = []
    let chain = start
    for (const node of nodes) {
      if (node.kind === 'pivot') {
        const { s, basis } = chain
        const after = await s.pivot(node.name, async (context) => {
          await provide(s.sagaId, entryOf(context, node.name, basis, false))
          return context.idempotencyKey
        })
        beliefs.push({ token: after.result, subject: node.name, basis })
        chain = { ...chain, s: after as unknown as SagaContext, isForward: true }
      } else beliefs.push(...(await runNode(chain, node)))
      chain = { ...chain, basis: beliefs.at(-1)?.token ?? chain.basis }
    }
    return beliefs
  }

  async function runNode(
    chain: Chain,
    node: Exclude<Node | Loop | Job, { kind: 'pivot' }>,
  ): Promise<Belief[]> {
    const { s, basis } = chain
    const branchesOf = (branches: readonly (readonly Node[])[]) =>
      Object.fromEntries(
        branches.map((nodes, i) => [`b${i}`, (b: SagaContext) => runNodes({ ...chain, s: b }, nodes)]),
      )
    switch (node.kind) {
      case 'loop': {
        const beliefs = await runStep(chain, node.list)
        const { token } = beliefs[0] as Belief
        for (const seller of sellersOf(token))
          beliefs.push(...(await runStep({ ...chain, basis: token }, node.pay, `pay ${seller}`)))
        return beliefs
      }
      case 'job':
        return s.child(
          node.name,
          invoice,
          basis,
          chain.isForward ? {} : { compensate: () => reverseInvoice(s.sagaId) },
        )
      case 'sleep':
        return s.sleep(node.name, node.ms).then(() => [])
      case 'receive':
        return Promise.race([s.receive(node.name), s.sleep(`${node.name} expires`, 86_400_000)]).then(
          () => [],
        )
      case 'tcc': {
        const token = await s.tcc(node.name, {
          // An operator can force a saga to compensate even after it has confirmed.
          try: (context) =>
            provide(s.sagaId, entryOf(context, node.name, basis, false)).then(() => context.idempotencyKey),
          confirm() {},
          cancel: ({ stepIdempotencyKey }) =>
            provide(s.sagaId, { phase: 'compensate', token: stepIdempotencyKey }),
        })
        return [{ token, subject: node.name, basis }]
      }
      case 'patch':
        return s.patched(node.name) ? runStep(chain, node.step) : []
      case 'try':
        return runStep(chain, node.steps[0]).catch(() => runStep(chain, node.steps[1]))
      case 'child': {
        const reverse = ({ result }: { result: Belief[] | undefined }) =>
          provide(s.sagaId, { phase: 'compensate', token: String(result?.[0]?.token) })
        return s.child(node.name, child, { step: node.step, basis }, { compensate: node.reopens || reverse })
      }
      case 'native':
        return (
          await Promise.all(node.branches.map((nodes) => runNodes({ ...chain, isShared: true }, nodes)))
        ).flat()
      case 'all':
        return Object.values(await s.all(node.name, branchesOf(node.branches))).flat()
      case 'race':
        return s.race(node.name, branchesOf(node.branches))
      default:
        return runStep(chain, node)
    }
  }

  const invoice = own.job(
    'invoice',
    async (basis: string, { id, idempotencyKey: key, attempt, transaction }) => {
      const beliefs: Belief[] = []
      for (const subject of attempt === 1 ? JOB_WRITES.slice(1) : JOB_WRITES.toReversed()) {
        const entry = entryOf(
          { saga: id, step: 'run', idempotencyKey: `${key} ${subject}`, attempt },
          subject,
          basis,
          false,
        )
        // Record the subject that the job has asked to write, even if the transaction returns another one's result.
        beliefs.push({
          ...(await transaction(subject, (tx) => write(tx, id, entry).then(() => entry))),
          subject,
        })
      }
      if (attempt === 1) throw new Error('once')
      if (isDown(rootOf(id), JOB.name)) await failInHoldfast()
      return beliefs
    },
  )
  const reverseInvoice = (id: string) =>
    own.transaction((tx) =>
      tx.execute(sql`insert into ledger (saga, phase, token)
        select saga, 'compensate', token from ledger where saga = ${id} and step = 'invoice/run'`),
    )
  const child = own.saga('child', async (s, { step, basis }: { step: Step; basis: string }) => {
    const beliefs = await runStep({ s, basis, isForward: false }, { ...step, name: 'work' }, step.name)
    await s.transaction(
      'check',
      () => {
        if (isDown(rootOf(s.sagaId), step.name))
          throw Object.assign(new Error('the check fails'), { final: true })
      },
      { compensate() {} },
    )
    return beliefs
  })
  const program = own.saga('program', async (s, seed: number) => {
    const { nodes, throws } = makeOperatedProgram(seed, both !== undefined)
    const beliefs = await runNodes({ s, basis: 'start', isForward: false }, nodes)
    if (throws) throw new Error('the program throws')
    return beliefs
  })
  return { program, child, invoice }
}

function sellersOf(token: string): string[] {
  const bytes = createHash('sha1').update(token).digest()
  return ['ada', 'bob', 'cy'].filter((_, i) => i === 2 || (bytes[i] as number) >= 128)
}
