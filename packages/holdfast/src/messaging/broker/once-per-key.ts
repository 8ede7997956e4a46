/** Runs an action once per key and shares its result. After a failure the next caller runs it again. */
export class OncePerKey<T> {
  readonly #results = new Map<string, Promise<T>>()

  run(key: string, act: () => Promise<T>): Promise<T> {
    const known = this.#results.get(key)
    if (known !== undefined) return known
    const result = act()
    this.#results.set(key, result)
    result.catch(() => {
      if (this.#results.get(key) === result) this.#results.delete(key)
    })
    return result
  }

  forget(key: string): void {
    this.#results.delete(key)
  }

  clear(): void {
    this.#results.clear()
  }
}
