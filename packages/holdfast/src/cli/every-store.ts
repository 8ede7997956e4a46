import { withoutLogins } from '../core/text/secrets.ts'
import { EXIT, type Invocation, type Report } from './command.ts'
import { selectedStores, withConfig } from './config.ts'
import { describeCommandError } from './describe-error.ts'
import {
  checkStore,
  configFile,
  describeDatabase,
  type OpenedStore,
  type StoreUse,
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
    const failed = stores.filter((_, i) => reports[i]?.exitCode !== EXIT.ok).map(({ shard }) => shard?.name)
    return {
      exitCode: Math.max(...reports.map(({ exitCode }) => exitCode)),
      text: [
        ...reports.flatMap(({ text }) => [...text, '']),
        `stores: ${stores.length}${failed.length > 0 ? `, with problems in ${failed.join(', ')}` : ''}`,
      ],
      data: {
        ok: failed.length === 0,
        stores: Object.fromEntries(stores.map(({ shard }, i) => [shard?.name, reports[i]?.data])),
      },
    }
  })
}

function failureOf(name: string, thrown: unknown): Report {
  const { exitCode, code, outcome, message } = describeCommandError(thrown)
  const error = { code, outcome, message: withoutLogins(message) }
  return { exitCode, text: [`store "${name}": ${error.message}`], data: { ok: false, error } }
}
