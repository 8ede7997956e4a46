/**
 * Assigns ids to conflicts (possible races), so that duplicates are searched only once. Pure.
 *
 * A conflict is described by a *split*: two statements of one call, and a statement of another call (the *rival*) that
 * may run between them.
 *
 * Different code can send the same SQL, so equal statements in different routes normally get different ids. They share
 * an id only if call stacks show that the routes run the same code or, without stacks, if so many routes send the
 * statements that they probably come from a middleware.
 *
 * In both cases, the routes must also have sent the same SQL up to that point. That is usually true for a middleware.
 * It is not true for the callers of a shared helper, one of which may have forgotten a lock that the others take.
 */
import type { Frame } from '../../race/scheduler/task.ts'
import { digest, type RecordedCall } from '../model.ts'
import { grouped, kindOf, shapesOf } from '../record/calls.ts'
import type { Split } from './splits.ts'
import { type Use, usesOf } from './uses.ts'

/**
 * Why two calls were paired:
 * - `twice`: one request is sent twice.
 * - `last of a series`: a test repeats a request, and the last one, which is closest to a limit, is sent twice.
 * - `other user`: two users send the same request.
 * - `two calls`: two different calls access the same data.
 * - `refusal`: the first call caused the second to be rejected with a 4xx status.
 * - `crash`: a single request is checked for damage after a crash.
 *
 * Each kind is searched separately, because code that is safe for one user may still race for two.
 */
export type Relation = 'twice' | 'last of a series' | 'other user' | 'two calls' | 'refusal' | 'crash'

/**
 * A statement is assumed to come from shared code if at least this many otherwise different routes send it. With fewer
 * routes, the match could be a coincidence.
 */
const MANY_ROUTES = 4
/** If at least this fraction of all routes sends a statement, it is assumed to come from a global middleware. */
const EVERYWHERE = 0.75
/**
 * How many stack frames identify the code that sent the other call's statement. This is usually enough to get past the
 * helper functions that all queries go through.
 */
const RIVAL_CALLERS = 3

export class ConflictNames {
  /** For each statement, how many routes send it. Routes whose SQL is identical count as one. */
  readonly #counts: ReadonlyMap<string, number>
  readonly #routes: number
  /**
   * Maps a statement to the routes that send it, and each route to the distinct call stacks from which it does so. A
   * stack has only the application's own lines, innermost first.
   */
  readonly #senders = new Map<string, Map<string, Map<string, readonly string[]>>>()
  readonly #codes = new Map<string, string | undefined>()
  /**
   * For each route and statement, a hash of the SQL that the route sends before that statement. There are several
   * hashes if several code paths lead to it.
   */
  readonly #earlierSql = new Map<string, Set<string>>()

  constructor(calls: readonly RecordedCall[]) {
    const routes = [...grouped(calls, ({ name }) => name).values()]
    const different = [...grouped(routes, (all) => String([...new Set(all.map(kindOf))].sort())).values()]
    const sent = different.flatMap(([all = []]) => [
      ...new Set(all.flatMap(usesOf).map((use) => use.statement)),
    ])
    this.#counts = new Map([...grouped(sent, (one) => one)].map(([one, all]) => [one, all.length]))
    this.#routes = different.length
    for (const call of calls)
      for (const { statement, step } of usesOf(call)) {
        const senders = this.#senders.get(statement) ?? new Map<string, Map<string, readonly string[]>>()
        const stacks = senders.get(call.name) ?? new Map<string, readonly string[]>()
        const stack = call.statements[step]?.frames?.filter(({ isOwn }) => isOwn).map(placeOf) ?? []
        if (stack.length > 0) stacks.set(String(stack), stack)
        this.#senders.set(statement, senders.set(call.name, stacks))
      }
    for (const [call] of routes.flatMap((all) => [...grouped(all, kindOf).values()]))
      this.#noteEarlierSql(call as RecordedCall)
  }

  isShared({ statement }: Use): boolean {
    return (this.#counts.get(statement) ?? 0) >= MANY_ROUTES
  }

  /**
   * Returns the id of the split's conflict. The second argument names the interrupted route, and then the other route.
   */
  idOf(relation: Relation, [own = '', other = '']: readonly string[], { first, next, rival }: Split): string {
    // If almost all routes send both statements, they come from a global middleware, such as one that updates the
    // session. Leave the routes out of the id, so that the middleware is not searched again for each route.
    if (this.#isEverywhere(first) && this.#isEverywhere(rival) && first.table !== next.table)
      return [relation, this.#sqlBefore(own, first), first.statement, rival.statement].join(' ')
    const isShared = this.isShared(first) && this.isShared(next)
    // Identifying the code by its call stack lets routes with a common helper share one search. But each route may pass
    // different values to the helper. So do this only if many routes send both statements, or for a race between two
    // different calls. Otherwise the id contains the route's name.
    const known = isShared || relation === 'two calls' ? this.#codeOf(own, first, next) : undefined
    const callers = this.#stacksOf(other, rival)[0]?.slice(0, RIVAL_CALLERS)
    const rivalCode = this.isShared(rival) ? '' : (callers ?? other)
    const code = known ?? (isShared ? '' : own)
    const earlier = this.#sqlBefore(own, first, next)
    return [relation, earlier, code, first.statement, next.statement, rivalCode, rival.statement].join(' ')
  }

  /**
   * Returns the routes that send these two statements from the same code as `route`, so that one search covers them
   * all.
   */
  routesSharing(route: string, first: Use, next: Use): string[] {
    if (!this.isShared(first) || !this.isShared(next)) return []
    const code = this.#codeOf(route, first, next)
    const earlier = this.#sqlBefore(route, first, next)
    return [...(this.#senders.get(next.statement)?.keys() ?? [])].filter(
      (other) => this.#sqlBefore(other, first, next) === earlier && this.#codeOf(other, first, next) === code,
    )
  }

  #noteEarlierSql(call: RecordedCall): void {
    const uses = usesOf(call)
    for (const [statement, [use]] of grouped(uses, (one) => one.statement)) {
      const { step, unit } = use as Use
      const shapes = shapesOf({ statements: call.statements.slice(0, step) })
      // An earlier `SELECT … FOR UPDATE` protects this statement only if both are in the same transaction. So the hash
      // also records which of the earlier statements are in this statement's transaction.
      const inTransaction = uses.filter((one) => one.step < step && one.unit === unit)
      const hash = digest([shapes, [...new Set(inTransaction.map((one) => one.statement))]])
      const key = call.name + statement
      this.#earlierSql.set(key, (this.#earlierSql.get(key) ?? new Set<string>()).add(hash))
    }
  }

  /** Returns a string that is equal for routes that send the same SQL before each of these statements. */
  #sqlBefore(route: string, ...uses: Use[]): string {
    return uses.map(({ statement }) => [...(this.#earlierSql.get(route + statement) ?? [])].sort()).join('/')
  }

  /**
   * Returns a hash that identifies the code which sends both statements, or undefined without call stacks. The outer
   * frames that both stacks share are ignored. So if `withdraw()` sends both, all routes that call it get the same
   * hash.
   */
  #codeOf(route: string, first: Use, next: Use): string | undefined {
    const key = route + first.statement + next.statement
    if (!this.#codes.has(key)) {
      const [one] = this.#stacksOf(route, first)
      const other = this.#stacksOf(route, next).find((stack) => String(stack) !== String(one))
      this.#codes.set(key, one && other && digest(withoutCommonCallers(one, other)))
    }
    return this.#codes.get(key)
  }

  #stacksOf(route: string, { statement }: Use): (readonly string[])[] {
    return [...(this.#senders.get(statement)?.get(route)?.values() ?? [])]
  }

  #isEverywhere(use: Use): boolean {
    return this.isShared(use) && (this.#counts.get(use.statement) ?? 0) >= EVERYWHERE * this.#routes
  }
}

function withoutCommonCallers(one: readonly string[], other: readonly string[]): string[][] {
  let common = 0
  while (common < Math.min(one.length, other.length) && one.at(-1 - common) === other.at(-1 - common))
    common += 1
  return [one, other].map((all) => all.slice(0, all.length - common))
}

function placeOf({ file, line }: Frame): string {
  return `${file}:${line}`
}
