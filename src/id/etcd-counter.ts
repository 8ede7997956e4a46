import * as v from 'valibot'
import { checkArguments, hasMethods } from '../core/arguments.ts'
import { HoldfastError } from '../core/errors.ts'
import { resolveOptions, storedName } from '../core/option-schemas.ts'
import { sequenceNumber } from './layout.ts'
import { callCounterServer, checkFits, type SequenceSource } from './source.ts'

/** The part of an `etcd3` client that this counter calls. */
export interface EtcdCounterClient {
  get(key: string): { string(): Promise<string | null> }
  put(key: string): { value(value: string): unknown }
  if(
    key: string,
    column: 'Value' | 'Create',
    comparison: '==',
    value: string | number,
    // biome-ignore lint/suspicious/noExplicitAny: etcd3's own types of operations
  ): { then(...operations: any[]): { commit(): Promise<{ succeeded: boolean }> } }
}

const EtcdCounterOptions = v.object({
  /** The prefix of the etcd key. The full key is `<prefix>/<instance number>`. Default `holdfast/ids`. */
  key: v.optional(storedName(), 'holdfast/ids'),
  /**
   * The counter never reserves a number below this value. Set it after you restore a backup or switch from
   * another counter.
   */
  notBelow: v.optional(sequenceNumber, 0n),
})
export type EtcdCounterOptions = v.InferInput<typeof EtcdCounterOptions>

const ATTEMPTS_MAX = 100

/**
 * Keeps one counter per instance number in etcd, and advances it with compare-and-put. Numbers are used only
 * after a majority of the nodes has stored their reservation. If etcd's reply is lost, they stay unused.
 * @throws CONFIG_INVALID
 */
export function etcdCounter(client: EtcdCounterClient, options: EtcdCounterOptions = {}): SequenceSource {
  checkArguments('etcdCounter', hasMethods('client', client, 'an etcd3 client', 'get', 'if'))
  const { key, notBelow } = resolveOptions('etcdCounter', EtcdCounterOptions, options)
  return {
    shared: true,
    open: async (instance) => ({
      reserve: (count) =>
        callCounterServer('etcd', () => reserve(client, `${key}/${instance}`, count, notBelow)),
      close: async () => {},
    }),
  }
}

async function reserve(
  client: EtcdCounterClient,
  key: string,
  count: number,
  notBelow: bigint,
): Promise<number> {
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
    const seen = await client.get(key).string()
    if (seen !== null && !/^[0-9]{1,15}$/.test(seen))
      throw new HoldfastError('ID_STATE_INVALID', {
        kind: 'key',
        path: key,
        problem: 'does not hold a number',
      })
    const stored = BigInt(seen ?? 0)
    const first = stored < notBelow ? notBelow : stored
    checkFits(first, count)
    const unchanged = seen === null ? client.if(key, 'Create', '==', 0) : client.if(key, 'Value', '==', seen)
    const put = client.put(key).value((first + BigInt(count)).toString())
    if ((await unchanged.then(put).commit()).succeeded) return Number(first)
  }
  throw new HoldfastError('ID_IN_USE', {
    reason: `etcd key ${key} was changed by other generators ${ATTEMPTS_MAX} times in a row; reserve larger blocks`,
  })
}
