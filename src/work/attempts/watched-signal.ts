/**
 * Tells whether the application's code can know of an abort. Merely reading `signal` from the context proves nothing,
 * because a logger does that too. So the code gets a signal of its own, whose members record their use.
 */
import { inspect } from 'node:util'

const MEMBERS = ['aborted', 'reason', 'throwIfAborted', 'addEventListener', 'onabort'] as const

const used = new WeakSet<object>()
let prototype: object | false | undefined

export class WatchedSignal {
  readonly #attempt: { readonly signal: AbortSignal }
  #signal: AbortSignal | undefined

  /** `attempt.signal` is read only if the code asks for a signal, because creating one is slow. */
  constructor(attempt: { readonly signal: AbortSignal }) {
    this.#attempt = attempt
  }

  get isUsed(): boolean {
    return this.#signal !== undefined && (prototype === false || used.has(this.#signal))
  }

  read(): AbortSignal {
    prototype ??= watchingPrototype()
    this.#signal ??= prototype ? follow(this.#attempt.signal, prototype) : this.#attempt.signal
    return this.#signal
  }
}

function follow(source: AbortSignal, watching: object): AbortSignal {
  const controller = new AbortController()
  if (source.aborted) controller.abort(source.reason)
  else source.addEventListener('abort', () => controller.abort(source.reason), { once: true })
  return Object.setPrototypeOf(controller.signal, watching)
}

/**
 * Returns false in a runtime whose own functions bypass the members, as native code does. There, reading the signal
 * counts as using it.
 */
function watchingPrototype(): object | false {
  const watching = Object.create(AbortSignal.prototype, { [inspect.custom]: { value: () => 'AbortSignal' } })
  // Node's `AbortSignal.any` uses no member, but asks each source for a field that only combined signals have.
  const privateFields = Object.getOwnPropertySymbols(AbortSignal.any([]))
  for (const name of [...MEMBERS, ...privateFields])
    Object.defineProperty(watching, name, {
      configurable: true,
      get() {
        return Reflect.get(AbortSignal.prototype, name, use(this))
      },
      set(value: unknown) {
        Reflect.set(AbortSignal.prototype, name, value, use(this))
      },
    })
  const probes = [new AbortController().signal, AbortSignal.abort()].map((source) => follow(source, watching))
  for (const probe of probes) AbortSignal.any([probe])
  return probes.every((probe) => used.has(probe)) && watching
}

function use(signal: object): object {
  used.add(signal)
  return signal
}
