/** Connects commands to the reads and actions that applications and the studio use too. */
import { adminOf } from '../admin/admin.ts'
import type { ActionReport, ActionRequest, ItemResult } from '../admin/model/actions.ts'
import type { Admin } from '../admin/model.ts'
import { plural } from '../core/text/plural.ts'
import type { Store } from '../store/store.ts'
import { actorOf } from './actor.ts'
import { EXIT, hasFlag, type Invocation, type OptionSpec, type Report } from './command.ts'
import { withStore } from './open-store.ts'

export const DRY_RUN: OptionSpec = {
  type: 'boolean',
  summary: 'show what would be affected, without changing anything',
}

export const ACCEPT_RISK: OptionSpec = {
  type: 'boolean',
  summary: 'go ahead despite the risks for which the command has refused',
}

export function withAdmin<T>(
  invocation: Invocation,
  use: (admin: Admin, store: Store) => Promise<T>,
): Promise<T> {
  return withStore(invocation, ({ store }) => use(commandAdmin(store), store))
}

export function commandAdmin(store: Store): Admin {
  return adminOf(store, { statementTimeoutMs: 30_000 })
}

export function runAs(
  invocation: Invocation,
  admin: Admin,
  request: ActionRequest,
  dryRun = hasFlag(invocation, 'dry-run'),
): Promise<ActionReport> {
  const accepted = hasFlag(invocation, 'accept-risk') && { acceptRisk: true }
  return admin.run({ ...request, ...accepted }, { actor: actorOf(invocation), dryRun })
}

/** Describes a result, such as "retired 2 schedules". Says so if nothing was changed. */
export function describeChange(invocation: Invocation, done: string, count: number, noun: string): string {
  if (count === 0) return `nothing was changed: the command does not apply to any selected ${noun}`
  return `${hasFlag(invocation, 'dry-run') ? 'would have ' : ''}${done} ${plural(count, noun)}`
}

/** Returns one line for each warning and each skipped item. */
export function describeDetails({ warnings = [], skipped }: ActionReport): string[] {
  return [...warnings, ...skipped.map(describeSkipped)].map((line) => `  ${line}`)
}

/** Shows the id too, because the commands take it. The ids of waiting messages are lists, which no command takes. */
function describeSkipped(result: ItemResult): string {
  const { id, label } = result
  const name = label === undefined || label === id ? id : id.startsWith('[') ? label : `${label} (${id})`
  return `${name}: ${withRemedy(result)}`
}

const REMEDIES = {
  from: 'to run it again, name the first step with --from',
  step: 'choose one with --step',
}

/** Returns why an item was skipped, and the option that would include it. */
export function withRemedy({ reason, isRisk, repeats, needs }: ItemResult): string {
  const remedies = [
    isRisk && 'if you accept that, pass --accept-risk',
    repeats && 'check each, then accept it with --accept-repeat',
    needs && REMEDIES[needs],
  ]
  return [reason, ...remedies].filter(Boolean).join('; ')
}

/**
 * Runs an action and reports it. Exits with 1 if a selected item was skipped, or if ids have matched nothing.
 * With `namesOf`, it names each changed item instead of counting them.
 */
export function changeCommand(
  invocation: Invocation,
  request: ActionRequest | ((admin: Admin) => Promise<ActionRequest>),
  done: string,
  noun: string,
  namesOf?: (admin: Admin, ids: readonly string[]) => Promise<string[]>,
): Promise<Report> {
  return withAdmin(invocation, async (admin) => {
    const report = await runAs(
      invocation,
      admin,
      typeof request === 'function' ? await request(admin) : request,
    )
    const { ids, skipped, warnings, needsForce } = report
    const isMissed = skipped.length > 0 || (ids.length === 0 && invocation.positionals.length > 0)
    const names = (await namesOf?.(admin, ids)) ?? []
    const changes =
      names.length === 0
        ? [describeChange(invocation, done, ids.length, noun)]
        : names.map((name) => `${hasFlag(invocation, 'dry-run') ? 'would have ' : ''}${done} ${name}`)
    return {
      exitCode: isMissed ? EXIT.problem : EXIT.ok,
      text: [...changes, ...describeDetails(report)],
      data: { count: ids.length, ids, skipped, warnings, needsForce, dryRun: hasFlag(invocation, 'dry-run') },
    }
  })
}
