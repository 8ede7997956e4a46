/** Presents the engines' objects to a saga as the results of `holdfast(db)`, `hf.topic` and so on. */
import type { TestOutbox } from '#support/message-engines'
import { INTERNALS } from '../../src/core/validation/private-keys.ts'
import type { StandardSchemaV1 } from '../../src/core/validation/standard-schema.ts'
import type { OwnTransaction, Store } from '../../src/store/store.ts'
import type { TwoPhase } from '../../src/two-phase/two-phase.ts'
import type {
  CommandTopic,
  ReplyTopic,
  StepCoordinator,
  StepDatabase,
} from '../../src/work/definition/definition.ts'

export function database(store: Store): StepDatabase<OwnTransaction> {
  return { [INTERNALS]: { store }, transaction: store.transaction }
}

export function coordinator(
  engine: TwoPhase,
  a: Store,
  b: Store,
): StepCoordinator<{ a: OwnTransaction; b: OwnTransaction }> {
  const select = () => ({ stores: [a, b], named: ([a, b]: readonly OwnTransaction[]) => ({ a, b }) as never })
  return { [INTERNALS]: { engine, select }, transaction() {} }
}

/** A fake topic that accepts every event type, and sends the data without the `{ type, data }` envelope. */
export function commands(
  outbox: TestOutbox,
  topic: string,
  key = 'key',
): CommandTopic<Record<string, StandardSchemaV1>> {
  return {
    name: topic,
    [INTERNALS]: { outbox, events: {}, toMessage: (_type, payload) => ({ topic, key, payload }) },
  }
}

export function replies(replyTopic = 'answers'): ReplyTopic {
  return { [INTERNALS]: { replyTopic } }
}
