import type { Admin, WorkerView } from '../../admin/model.ts'
import { inboxSource, parseConsumerScope } from '../../messaging/consumer-id.ts'

/** Returns a consumer's id without its percent-encoding, unless it could then be mistaken for another one. */
export function printedId({ id }: WorkerView, all: readonly WorkerView[]): string {
  const decode = (scope: string) => {
    const consumer = parseConsumerScope(scope)
    return consumer === undefined ? scope : `${inboxSource(consumer.group)}/${consumer.topic}`
  }
  const plain = decode(id)
  return all.some((other) => other.id !== id && [other.id, decode(other.id)].includes(plain)) ? id : plain
}

/** Reverses `printedId`, and returns any other text as it is. */
export async function storedId(admin: Admin, printed: string): Promise<string> {
  const all = (await admin.workers()) ?? []
  return all.find((one) => printedId(one, all) === printed)?.id ?? printed
}
