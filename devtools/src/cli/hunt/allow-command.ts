import { shellWord } from 'holdfast/internal'
import { type Invocation, withoutLogins } from 'holdfast/internal/cli'
import type { Project } from '../../hunt/record/launch.ts'
import { LOCALHOST, NewLocalPorts } from '../../hunt/record/local-ports.ts'
import { withoutSecrets } from '../../hunt/record/secrets.ts'
import type { HuntReport } from '../../hunt/report/report.ts'
import { localSecrets } from '../../hunt/search/host.ts'

/**
 * Returns the user's command line, with --allow extended by the external services whose calls were blocked. Returns
 * undefined if no call was blocked.
 */
export function allowCommandOf(
  { values }: Pick<Invocation, 'values'>,
  project: Pick<Project, 'command' | 'allow' | 'earlierPorts' | 'env' | 'root'>,
  { results }: Pick<HuntReport, 'results'>,
): HuntReport['allowCommand'] {
  const { command, allow, earlierPorts } = project
  const newPorts = new NewLocalPorts(earlierPorts)
  // A server that the tests start usually gets a new port in each run, so suggest `--allow localhost` instead of its
  // port. But if the call was blocked despite `--allow localhost`, suggest the exact port.
  const allowValueOf = (target: string) =>
    !allow.includes(LOCALHOST) && newPorts.candidateOf(target) !== undefined ? LOCALHOST : target
  const blocked = results.flatMap((result) => (result.kind === 'unknown' && result.blocked) || [])
  const missing = [...new Set(blocked.map(allowValueOf))].sort(
    (a, b) => Number(b === LOCALHOST) - Number(a === LOCALHOST),
  )
  if (missing.length === 0) return undefined
  const { allow: _, ...others } = values
  const options = Object.entries({ ...others, allow: [...allow, ...missing].join() }).flatMap(
    ([name, value]: [string, unknown]) => {
      if (typeof value === 'string') return [`--${name}`, value]
      return value === true ? `--${name}` : []
    },
  )
  const words = ['npx', 'holdfast', 'hunt', ...options, ...(command.length > 0 ? ['--', ...command] : [])]
  // Remove secrets, because reports end up in CI logs.
  const shown = withoutSecrets(words.map(withoutPassword), localSecrets(project))
  return { missing, line: shown.map(shellWord).join(' ') }
}

function withoutPassword(word: string): string {
  return word.includes('://') ? withoutLogins(word) : word
}
