import { checkFits, type SequenceSource } from './source.ts'

/**
 * Creates an in-memory counter that starts at 0. It is not durable, so ids repeat after a restart.
 * @example
 * ```ts
 * const ids = createIdGenerator(memoryCounter(), { instance: 1, permutation: feistel({ key: secretKey }) })
 * ```
 */
export function memoryCounter(): SequenceSource {
  let next = 0
  return {
    shared: false,
    open: async () => ({
      async reserve(count) {
        checkFits(next, count)
        next += count
        return next - count
      },
      close: async () => {},
    }),
  }
}
