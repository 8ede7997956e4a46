import { withoutLogins } from '../core/text/secrets.ts'
import { EXIT, type Invocation, listValue, type Report } from './command.ts'
import { selectedStores, withConfig } from './config.ts'
import { describeCommandError } from './describe-error.ts'
import {
  checkStore,
  configFile,
  describeDatabase,
  type OpenedStore,
  printAddress,
  STORE_OPTIONS,
  type StoreUse,
  storeAddress,
  withStore,
} from './open-store.ts'

/** Stores can share a pool, so only this many are examined at once. */
const CONCURRENCY = 4

/** Like `withStore`, but covers all stores of `createShards`. A store that fails does not hide the others. */
export async function withEveryStore(
  invocation: Invocation,
  use: (opened: OpenedStore) => Promise<Report>,
  options: StoreUse,
): Promise<Report> {
  const file = configFile(invocation)
  if (file === undefined) return withStore(invocation, use, options)
  return withConfig(file, async (config) => {
    const stores = await selectedStores(invocation, config, options.create)
    const reports: Report[] = []
    const waiting = stores.entries()
    const examine = async (): Promise<void> => {
      for (const [i, one] of waiting)
        reports[i] = await describeDatabase(one)
          .then((opened) => checkStore(invocation, opened, options))
          .then(use)
          .catch((error: unknown) => (one.shard ? failureOf(one.shard.name, error) : Promise.reject(error)))
    }
    await Promise.all(Array.from({ length: CONCURRENCY }, examine))
    if (config.shards === undefined) return reports[0] as Report
    return combine(
      stores.map(({ shard }) => String(shard?.name)),
      reports,
    )
  })
}

/** The options of a command that calls `forEachGivenStore`. */
export const SEVERAL_STORES_OPTIONS: typeof STORE_OPTIONS = {
  ...STORE_OPTIONS,
  store: {
    type: 'list',
    value: 'URL',
    summary: `${STORE_OPTIONS.store?.summary}; repeat it for several stores`,
  },
}

/** Calls `run` for each --store, as if it were the only one. A store that fails does not hide the others. */
export async function forEachGivenStore(
  invocation: Invocation,
  run: (invocation: Invocation, isOneOfSeveral: boolean) => Promise<Report>,
): Promise<Report> {
  const each = [...new Set(listValue(invocation, 'store'))].map((store) => ({
    ...invocation,
    values: { ...invocation.values, store },
  }))
  if (each.length <= 1) return run(each[0] ?? invocation, false)
  // Number duplicate names, because two connection strings may differ only in a part that is not printed,
  // such as the query parameters.
  const names = each
    .map((one) => printAddress(storeAddress(one)))
    .map((name, i, all) => (all.indexOf(name) === i ? name : `${name} (${i + 1})`))
  const reports = each.map((one, i) => run(one, true).catch((error) => failureOf(names[i] as string, error)))
  return combine(names, await Promise.all(reports))
}

function combine(names: readonly string[], reports: readonly Report[]): Report {
  const failed = names.filter((_, i) => reports[i]?.exitCode !== EXIT.ok)
  return {
    exitCode: Math.max(...reports.map(({ exitCode }) => exitCode)),
    text: [
      ...reports.flatMap(({ text }) => [...text, '']),
      `stores: ${names.length}${failed.length > 0 ? `, with problems in ${failed.join(', ')}` : ''}`,
    ],
    data: {
      ok: failed.length === 0,
      stores: Object.fromEntries(names.map((name, i) => [name, reports[i]?.data])),
    },
  }
}

function failureOf(name: string, thrown: unknown): Report {
  const { exitCode, code, outcome, message } = describeCommandError(thrown)
  const error = { code, outcome, message: withoutLogins(message) }
  return { exitCode, text: [`store "${name}": ${error.message}`], data: { ok: false, error } }
}
