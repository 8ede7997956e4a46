/**
 * The guards on `tx` use members that a library does not promise. Each adapter declares them as one small interface, and
 * checks them with `membersOf` before it relies on them. So a guard works, or the library is refused. No library is
 * recognized by the name of a class, because bundlers change those names.
 */
import { HoldfastError } from '../../core/errors/errors.ts'

/** The package and the supported versions of each library. `peerDependencies` has the same ranges. */
export const SUPPORTED = {
  Drizzle: ['drizzle-orm', '>=0.36 <1 || ^1.0.0-0'],
  Knex: ['knex', '^3.1'],
  Kysely: ['kysely', '>=0.27 <0.30'],
  MikroORM: ['@mikro-orm/core', '^6.4 || ^7'],
  pg: ['pg', '>=8.11'],
  PGlite: ['@electric-sql/pglite', '>=0.3 <0.7'],
  'postgres.js': ['postgres', '^4'],
  Prisma: ['@prisma/client', '^6.16 || ^7'],
  Sequelize: ['sequelize', '^6.35'],
  TypeORM: ['typeorm', '^0.3.22 || ^1'],
} as const

export type LibraryName = keyof typeof SUPPORTED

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
  const [name, versions] = SUPPORTED[library as LibraryName] ?? []
  const supported = name === undefined ? '' : `; the supported versions are ${name}@"${versions}"`
  return new HoldfastError('UNSUPPORTED', {
    reason: `cannot guard the transactions of this ${library}, because ${problem}${supported} (see docs/how-to/your-library.md)`,
  })
}

/** Returns the method that `target` has now, for a wrapper that replaces it. */
export function originalOf(target: object, method: string): (self: unknown, given: unknown[]) => unknown {
  const own = Object.hasOwn(target, method) ? (target as Record<string, Method>)[method] : undefined
  // Look up the method on every call, because a tracing library might patch the prototype later.
  return (self, given) => (own ?? Object.getPrototypeOf(target)[method]).apply(self, given)
}
