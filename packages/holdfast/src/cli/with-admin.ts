/** Connects commands to the reads and actions that applications and the studio use too. */
import { adminOf } from '../admin/api/admin.ts'
import type { ActionReport, ActionRequest } from '../admin/api/model/actions.ts'
import type { Admin } from '../admin/api/model.ts'
import { plural } from '../core/text/plural.ts'
import type { Store } from '../store/store.ts'
import { actorOf } from './actor.ts'
import { EXIT, hasFlag, type Invocation, type OptionSpec, type Report } from './command.ts'
import { withStore } from './open-store.ts'

export const DRY_RUN: OptionSpec = { type: 'boolean', summary: 'report the selection, and change nothing' }

export function withAdmin<T>(
  invocation: Invocation,
  use: (admin: Admin, store: Store) => Promise<T>,
): Promise<T> {
  return withStore(invocation, ({ store }) => use(adminOf(store, { statementTimeoutMs: 30_000 }), store))
}

export function runAs(invocation: Invocation, admin: Admin, request: ActionRequest): Promise<ActionReport> {
  return admin.run(request, { actor: actorOf(invocation), dryRun: hasFlag(invocation, 'dry-run') })
}

/** Describes a result, such as "paused 2 workers". Says so if nothing was changed. */
export function describeChange(invocation: Invocation, done: string, count: number, noun: string): string {
  if (count === 0) return `nothing was changed: the command applies to no selected ${noun}`
  return `${hasFlag(invocation, 'dry-run') ? 'would have ' : ''}${done} ${plural(count, noun)}`
}

/** Returns one line for each warning and each skipped item. */
export function describeDetails({ warnings = [], skipped }: ActionReport): string[] {
  return [...warnings, ...skipped.map(({ id, label = id, reason }) => `${label}: ${reason}`)].map(
    (line) => `  ${line}`,
  )
}

/** Runs an action and reports it. Exits with 1 if a selected item was skipped, or if ids have matched nothing. */
export function changeCommand(
  invocation: Invocation,
  request: ActionRequest,
  done: string,
  noun: string,
): Promise<Report> {
  return withAdmin(invocation, async (admin) => {
    const report = await runAs(invocation, admin, request)
    const { ids, skipped, warnings } = report
    const isMissed = skipped.length > 0 || (ids.length === 0 && invocation.positionals.length > 0)
    return {
      exitCode: isMissed ? EXIT.problem : EXIT.ok,
      text: [describeChange(invocation, done, ids.length, noun), ...describeDetails(report)],
      data: { count: ids.length, ids, skipped, warnings, dryRun: hasFlag(invocation, 'dry-run') },
    }
  })
}
