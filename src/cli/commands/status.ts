import { readStatus, type Status } from '../../admin/queries/status.ts'
import { printAge } from '../../core/text/print-age.ts'
import { findDroppedTables, findHiddenTables } from '../../maintenance/missing-tables.ts'
import { readSeal } from '../../store/migrations/seal.ts'
import { parseAge } from '../age.ts'
import { usageError } from '../cli-error.ts'
import { type Command, EXIT, hasFlag, type Invocation, textValue } from '../command.ts'
import { forEachGivenStore, SEVERAL_STORES_OPTIONS, withEveryStore } from '../every-store.ts'
import type { OpenedStore } from '../open-store.ts'
import { measureRates } from '../status/measure-rates.ts'
import { printStatus } from '../status/print-status.ts'
import { wholeNumber } from '../whole-number.ts'

export const statusCommand: Command = {
  name: 'status',
  summary: 'show the health of your background work, what has failed, and why',
  description: [
    'This command is read-only. It warns about work that no process is handling, and about misspelled topics. Ages are',
    "measured on the store's clock.",
    'For alerts, pass --max-lag, --max-dead or --max-stuck. The command exits with 1 if a limit is',
    'exceeded.',
  ].join('\n'),
  options: {
    ...SEVERAL_STORES_OPTIONS,
    leases: { type: 'boolean', summary: 'also show which process holds which leases' },
    rates: {
      type: 'string',
      value: 'AGE',
      summary: 'measure for this long, and show messages per second',
    },
    'max-lag': {
      type: 'string',
      value: 'AGE',
      summary: 'exit with 1 if any work has been ready for longer than AGE without progress',
    },
    'max-stuck': {
      type: 'string',
      value: 'N',
      summary: 'exit with 1 if more than N jobs or other work items are stuck or have no worker',
    },
    'max-dead': {
      type: 'string',
      value: 'N',
      summary: 'exit with 1 if there are more than N dead letters and stuck or failed work items in total',
    },
  },
  examples: [
    {
      line: 'holdfast status --store sqlite:shop.db',
      does: 'show any problems, followed by the pending work',
    },
    {
      line: 'holdfast status --store postgres://app@db/shop --rates 5s',
      does: 'also show messages per second',
    },
    {
      line: 'holdfast status --max-lag 60s --max-dead 0 --json',
      does: 'run a health check; the store comes from HOLDFAST_STORE',
    },
  ],

  run(invocation) {
    const bounds = readBounds(invocation)
    const ratesOver = textValue(invocation, 'rates')
    const overMs = ratesOver === undefined ? undefined : parseAge('rates', ratesOver)
    if (overMs !== undefined && (overMs < 100 || overMs > 600_000)) {
      throw usageError('--rates must be from 100ms to 10m')
    }
    const examine = async ({ store, label, shard }: OpenedStore) => {
      const rates = overMs === undefined ? undefined : await measureRates(store, overMs)
      const found = await readStatus(store)
      // Report dropped and hidden tables, so that the operator does not mistake them for an unused feature.
      const unseen = [...(await findDroppedTables(store)), ...(await findHiddenTables(store))]
      const sealed = (await readSeal(store)) ? ['the store is sealed for a move, and rejects all work'] : []
      const problems = [...sealed, ...unseen, ...exceededLimits(found, bounds)]
      return {
        exitCode: problems.length > 0 ? EXIT.problem : EXIT.ok,
        text: [
          label,
          '',
          ...printStatus(found, {
            rates,
            problems,
            maxLagMs: bounds.maxLagMs,
            shard: shard?.name,
            columns: invocation.io.columns,
            withLeases: hasFlag(invocation, 'leases'),
          }),
        ],
        data: { store: label, ...found, ...(rates && { rates }), ok: problems.length === 0, problems },
      }
    }
    return forEachGivenStore(invocation, (one) => withEveryStore(one, examine, { isNamed: true }))
  },
}

interface Bounds {
  readonly maxLagMs: number | undefined
  readonly maxDead: number | undefined
  readonly maxStuck: number | undefined
}

const COUNT = { min: 0, max: Number.MAX_SAFE_INTEGER }

function readBounds(invocation: Invocation): Bounds {
  const lag = textValue(invocation, 'max-lag')
  return {
    maxLagMs: lag === undefined ? undefined : parseAge('max-lag', lag),
    maxDead: wholeNumber(invocation, 'max-dead', COUNT),
    maxStuck: wholeNumber(invocation, 'max-stuck', COUNT),
  }
}

/** Returns one message for each `--max-*` limit that is exceeded. */
export function exceededLimits(found: Status, { maxLagMs, maxDead, maxStuck }: Bounds): string[] {
  const lags = new Map<string, number>()
  for (const { subject, lagMs } of found.lags) lags.set(subject, Math.max(lagMs, lags.get(subject) ?? 0))
  const { stuck, unattended, overdue } = found.work ?? { stuck: 0, unattended: 0, overdue: 0 }
  const dead = found.failures.reduce((sum, { count }) => sum + count.value, 0)
  return [
    ...[...lags]
      .filter(([, ageMs]) => maxLagMs !== undefined && ageMs > maxLagMs)
      .map(([subject, ageMs]) => `${subject} lags by ${printAge(ageMs)}`),
    ...(maxDead !== undefined && dead > maxDead
      ? [`${dead} failed or stuck, and the limit is ${maxDead}`]
      : []),
    ...(maxStuck !== undefined && stuck + unattended + overdue > maxStuck
      ? [`work: ${stuck} stuck, ${unattended + overdue} without a worker`]
      : []),
  ]
}
