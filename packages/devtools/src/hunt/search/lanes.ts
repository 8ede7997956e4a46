import type { Lane } from '../model.ts'
import type { ProxyHandler } from '../proxy/proxy.ts'
import type { Group, Session } from '../proxy/session.ts'
import { Copy } from './copy.ts'

/** Lets two calls run in one process. The adapter says which of them has sent a statement. */
export class Lanes implements ProxyHandler {
  readonly own = new Copy()
  readonly guest = new Copy()
  /** How often one call has sent a message while the other was waiting for a reply. */
  overlaps = 0
  readonly #waiting = new Map<Session, Copy>()
  readonly #lanes = new WeakMap<Session, Lane>()

  constructor() {
    this.guest.phase = 'frozen'
  }

  async handle(session: Session, group: Group): Promise<void> {
    const { lane } = group.note
    if (lane !== undefined && session.getTransactionStatus() === 'I') this.#lanes.set(session, lane)
    const copy = this.#copyOf(session)
    if ([...this.#waiting.values()].some((one) => one !== copy)) this.overlaps += 1
    this.#waiting.set(session, copy)
    await copy.handle(session, group).finally(() => this.#waiting.delete(session))
  }

  closing(session: Session): Promise<void> {
    return this.#copyOf(session).closing(session)
  }

  #copyOf(session: Session): Copy {
    if (!this.guest.isServing && session.getTransactionStatus() === 'I') this.#lanes.delete(session)
    return this[this.#lanes.get(session) ?? 'own']
  }
}
