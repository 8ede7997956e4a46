/**
 * Shrinks a *scenario*, the requests and rows that reproduce a finding, before it is written to a race file. Removes
 * what its replay does not need: tables, headers, cookies, and the values of columns that look secret.
 *
 * Each removal is tested in an *experiment*, a serial run without that part. The removal is kept only if the requests
 * still behave as before.
 *
 * @see Zeller, Hildebrandt 2002, Simplifying and Isolating Failure-Inducing Input
 */
import { isDeepStrictEqual } from 'node:util'
import { rootOf } from '../../sql/accesses.ts'
import { EMPTY_CATALOG } from '../../sql/catalog.ts'
import { bareName, type DatabaseState, type TableState } from '../database-state.ts'
import type { Action, CrashScenario, HttpRequest, HuntScenario } from '../model.ts'
import { credentialHeaders } from '../record/credentials.ts'

/** Runs the actions serially, and returns their statuses, statements and values. Undefined if that fails. */
export type Observe<S = HuntScenario> = (scenario: S) => Promise<readonly string[] | undefined>

type Scenario = HuntScenario | CrashScenario

type Removal = (
  | { readonly table: string; readonly column?: string }
  | { readonly header: string; readonly cookie?: string }
) & {
  /**
   * True if the replay probably does not need this part. These parts are removed together, so one run usually checks
   * them all.
   */
  readonly isLikely: boolean
}

const SECRET_COLUMN = /secret|password|token|private|api_?key|credential/i
const TEXT_TYPE = /^(text|character varying)/

/**
 * Returns the scenario without the parts that it does not need.
 * @param used the tables that the search has seen the actions use. These always stay, because the replay of a race may
 *   take other paths than a serial run.
 */
export async function minimize<S extends Scenario>(
  scenario: S,
  used: ReadonlySet<string>,
  observe: Observe<S>,
): Promise<S> {
  if (scenario.actions[0].image !== undefined) return withoutTestData(scenario)
  const all = [...rowRemovalsOf(scenario, used), ...headerRemovalsOf(scenario)]
  const likely = all.filter(({ isLikely }) => isLikely)
  const first = await observe(scenario)
  const reduced = await observe(without(scenario, likely, 'empty'))
  // The reduced scenario may behave differently just by chance. So run the full scenario a second time, to learn which
  // observations vary between identical runs.
  const second = isDeepStrictEqual(first, reduced) ? first : await observe(scenario)
  const behavesAsBefore = (now: readonly string[] | undefined): boolean =>
    now !== undefined &&
    now.length === first?.length &&
    now.every((fact, at) => fact === first[at] || first[at] !== second?.[at])
  const removed: Removal[] = []
  const remove = async (some: readonly Removal[]): Promise<void> => {
    if (some.length === 0) return
    if (behavesAsBefore(await observe(without(scenario, [...removed, ...some], 'empty'))))
      removed.push(...some)
    else if (some.length > 1) await removeHalves(some)
  }
  const removeHalves = async (some: readonly Removal[]): Promise<void> => {
    await remove(some.slice(0, some.length >> 1))
    await remove(some.slice(some.length >> 1))
  }
  // If the full scenario fails or sends a varying number of statements, there is no baseline to compare with. In that
  // case, remove only the tables that the actions do not use.
  if (!behavesAsBefore(second))
    return without(
      scenario,
      likely.filter((one) => 'table' in one),
      'omit',
    )
  if (behavesAsBefore(reduced)) removed.push(...likely)
  else await removeHalves(likely)
  await removeHalves(all.filter(({ isLikely }) => !isLikely))
  return without(scenario, removed, 'omit')
}

/**
 * Removes all rows and credentials. A Python or Ruby test does not need them, because it recreates them when it runs.
 */
function withoutTestData<S extends Scenario>(scenario: S): S {
  const state = { tables: {}, sequences: {} }
  const after = 'after' in scenario && scenario.after !== undefined && { after: state }
  return without(
    { ...scenario, ...after, state },
    headerRemovalsOf(scenario).filter(({ isLikely }) => !isLikely),
    'omit',
  )
}

function rowRemovalsOf({ actions, state }: Scenario, used: ReadonlySet<string>): Removal[] {
  const { children, foreignKeys } = state.catalog ?? EMPTY_CATALOG
  const written = actions.flatMap(({ writes }) => writes)
  const parents = foreignKeys.flatMap(({ table, parent }) => (written.includes(table) ? parent : []))
  return Object.entries(state.tables).flatMap(([table, { columns, types, rows }]) => {
    const name = rootOf(bareName(table), children)
    const isLikely = !used.has(name) && !parents.includes(name)
    const secret = columns.filter(
      (column, at) =>
        SECRET_COLUMN.test(column) && TEXT_TYPE.test(types[at] ?? '') && rows.some((row) => row[at]),
    )
    return [
      ...(used.has(name) ? [] : [{ table, isLikely }]),
      ...secret.map((column) => ({ table, column, isLikely })),
    ]
  })
}

function headerRemovalsOf({ actions }: Scenario): Removal[] {
  const requests = actions.flatMap(({ request, login }) => [request ?? [], login?.request ?? []].flat())
  const credentials = requests.flatMap((request) => Object.keys(credentialHeaders(request)))
  const names = new Set(requests.flatMap(({ headers }) => Object.keys(headers)))
  const cookies = new Set(requests.flatMap(({ headers }) => cookiesIn(headers.cookie).map(cookieName)))
  return [
    ...[...names]
      .filter((header) => header !== 'cookie' && header !== 'content-type')
      .map((header) => ({ header, isLikely: !credentials.includes(header) })),
    ...[...cookies].map((cookie) => ({ header: 'cookie', cookie, isLikely: false })),
  ]
}

/**
 * Returns the scenario without the given parts.
 *
 * @param tables how to remove a table. Use `omit` for the race file, but `empty` for a trial run, because an omitted
 *   table would keep whatever rows it has in the database.
 */
function without<S extends Scenario>(scenario: S, removals: readonly Removal[], tables: 'empty' | 'omit'): S {
  const sent = JSON.stringify(scenario.actions.map(({ request, login }) => [request, login?.request]))
  const reduced = (state: DatabaseState): DatabaseState => stateWithout(state, removals, tables, sent)
  const actionOf = ({ request, login, ...action }: Action): Action => ({
    ...action,
    request: request && requestWithout(request, removals),
    login: login && {
      ...login,
      request: requestWithout(login.request, removals),
      state: reduced(login.state),
    },
  })
  const after = 'after' in scenario && scenario.after !== undefined && { after: reduced(scenario.after) }
  return { ...scenario, ...after, actions: scenario.actions.map(actionOf), state: reduced(scenario.state) }
}

function stateWithout(
  state: DatabaseState,
  removals: readonly Removal[],
  mode: 'empty' | 'omit',
  sent: string,
): DatabaseState {
  const isRemoved = (table: string, column?: string): boolean =>
    removals.some((one) => 'table' in one && one.table === table && one.column === column)
  const tables = Object.entries(state.tables).flatMap(([name, table]): [string, TableState][] => {
    if (isRemoved(name)) return mode === 'omit' ? [] : [[name, { ...table, rows: [] }]]
    const isHidden = table.columns.map((column) => isRemoved(name, column))
    // Replace each secret with `hidden-<row number>`, so that unique constraints still hold. Keep a value that a
    // request sends, because the race file contains that request anyway.
    const rows = table.rows.map((row, number) =>
      row.map((value, at) => (isHidden[at] && value && !sent.includes(value) ? `hidden-${number}` : value)),
    )
    return [[name, { ...table, rows }]]
  })
  const owns = (table: string, sequence: string): boolean =>
    bareName(sequence).startsWith(`${bareName(table)}_`)
  const sequences = Object.entries(state.sequences).filter(
    ([name]) =>
      tables.some(([table]) => owns(table, name)) ||
      !Object.keys(state.tables).some((table) => owns(table, name)),
  )
  return { tables: Object.fromEntries(tables), sequences: Object.fromEntries(sequences) }
}

function requestWithout(request: HttpRequest, removals: readonly Removal[]): HttpRequest {
  const isRemoved = (header: string, cookie?: string): boolean =>
    removals.some((one) => 'header' in one && one.header === header && one.cookie === cookie)
  const headers = Object.entries(request.headers).flatMap(([name, value]) => {
    if (name !== 'cookie') return isRemoved(name) ? [] : [[name, value]]
    const kept = cookiesIn(value).filter((cookie) => !isRemoved(name, cookieName(cookie)))
    return kept.length === 0 ? [] : [[name, kept.join('; ')]]
  })
  return { ...request, headers: Object.fromEntries(headers) }
}

function cookiesIn(header = ''): string[] {
  return header.split(/;\s*/).filter(Boolean)
}

function cookieName(cookie: string): string {
  return cookie.replace(/=.*/s, '')
}
