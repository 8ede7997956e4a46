/**
 * To intercept a library's statements, such as COMMIT, Holdfast relies on undocumented members of that
 * library. Each adapter declares them as one small interface, and checks them with `membersOf` before it
 * relies on them. If a member is missing, the library is rejected instead of silently losing that protection.
 * No library is recognized by the name of a class, because bundlers change those names.
 */
import { HoldfastError } from '../../core/errors/errors.ts'
import { describeTested, requireTestedVersion, type TestedPackage } from '../../core/tested-versions.ts'

const PACKAGES = {
  Drizzle: 'drizzle-orm',
  Knex: 'knex',
  Kysely: 'kysely',
  MikroORM: '@mikro-orm/core',
  pg: 'pg',
  PGlite: '@electric-sql/pglite',
  'postgres.js': 'postgres',
  Prisma: '@prisma/client',
  'Prisma 8': '@prisma/orm-postgres',
  Sequelize: 'sequelize',
  TypeORM: 'typeorm',
} as const

export type LibraryName = keyof typeof PACKAGES

/** @throws UNSUPPORTED if Holdfast is not tested with the installed version of the library */
export function requireTested(library: LibraryName, version?: string): void {
  const otherWay =
    ', or use holdfast(url) and holdfast_start (see "If your version is not supported" in docs/essentials/transactions.md)'
  requireTestedVersion(PACKAGES[library], library === 'pg' ? '' : otherWay, version)
}

/** A library's method whose arguments Holdfast only passes on. */
export type Method<Result = unknown> = (...given: unknown[]) => Result

type TypeName = 'function' | 'object' | 'string' | 'number' | 'boolean'

/** The `typeof` of each member that `T` requires. */
type Members<T> = { readonly [Name in keyof T as undefined extends T[Name] ? never : Name]: TypeName }

/** Returns `given` as a `T`. @throws UNSUPPORTED if it lacks one of the members */
export function membersOf<T>(library: LibraryName, given: unknown, members: Members<T>): T {
  for (const [name, type] of Object.entries<TypeName>(members)) {
    const member: unknown = Object(given)[name]
    if (member === null || typeof member !== type)
      throw unsupported(library, `it lacks the ${type} "${name}"`)
  }
  return given as T
}

export function unsupported(
  library: string,
  problem = 'it has another driver or database',
): HoldfastError<'UNSUPPORTED'> {
  const name: TestedPackage | undefined = PACKAGES[library as LibraryName]
  const supported = name === undefined ? '' : `; the supported versions are ${describeTested(name)}`
  return new HoldfastError('UNSUPPORTED', {
    reason: `cannot guard the transactions of this ${library}, because ${problem}${supported} (see docs/essentials/transactions.md)`,
  })
}

/**
 * Captures the current implementation of `target[method]`, so that a wrapper can call it after replacing it.
 */
export function originalOf(
  target: object,
  method: string | symbol,
): (self: unknown, given: unknown[]) => unknown {
  const own = Object.hasOwn(target, method) ? (target as Record<string | symbol, Method>)[method] : undefined
  // Look up the method on every call, because a tracing library might patch the prototype later.
  return (self, given) => (own ?? Object.getPrototypeOf(target)[method]).apply(self, given)
}
