import type { Lane } from '../model.ts'
import type { ProxyHandler } from '../proxy/proxy.ts'
import type { Group, Session } from '../proxy/session.ts'
import { Copy } from './copy.ts'

/**
 * Lets both calls of a search run in one process. Each call has a *lane*: `own` is the process's usual call, and
 * `guest` is the call that would normally run in a second process. The adapter in the process marks each statement with
 * its lane, and this class passes the statement to that lane's handler.
 */
export class Lanes implements ProxyHandler {
  readonly own = new Copy()
  readonly guest = new Copy()
  /**
   * How often one call has sent a message while the other was waiting for a reply. If that never happens, something in
   * the process, such as a mutex, keeps the calls apart.
   */
  overlaps = 0
  readonly #waiting = new Map<Session, Copy>()
  readonly #lanes = new WeakMap<Session, Lane>()

  constructor() {
    this.guest.phase = 'searching'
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
