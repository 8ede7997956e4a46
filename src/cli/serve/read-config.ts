import { checkArguments } from '../../core/validation/arguments.ts'
import { resolveServeConfig, type ServeConfig } from '../../serve/config.ts'
import { usageError } from '../cli-error.ts'
import { readText } from '../read-text.ts'

/**
 * Reads the file, and replaces each `${NAME}` in its strings with that environment variable.
 * @throws CliError or CONFIG_INVALID
 */
export function readServeConfig(
  path: string,
  env: Readonly<Record<string, string | undefined>>,
): ServeConfig {
  const config = resolveServeConfig(path, parse(path, env))
  // If the server and other processes used different lock engines, both could hold the same lock.
  checkArguments(
    path,
    !env.HOLDFAST_LOCKS ||
      config.listen === undefined ||
      env.HOLDFAST_LOCKS === config.locks ||
      'locks must be the same as HOLDFAST_LOCKS, if that variable is set',
  )
  return config
}

function parse(path: string, env: Readonly<Record<string, string | undefined>>): unknown {
  const text = readText(path)
  const variable = (_: string, name: string): string => {
    // An empty token must not turn off authentication.
    if (!env[name]) throw usageError(`${path} needs the environment variable ${name}`)
    return env[name]
  }
  try {
    return JSON.parse(text, (key, value) => {
      if (typeof value !== 'string') return value
      const replaced = value.replaceAll(/\$\{(\w+)\}/g, variable)
      return key === 'port' && /^\d+$/.test(replaced) ? Number(replaced) : replaced
    })
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error
    // Report only the position, because the parser's message can quote a secret.
    const [, at] = /position (\d+)/.exec(error.message) ?? []
    const line = at === undefined ? '' : ` in line ${text.slice(0, Number(at)).split('\n').length}`
    throw usageError(`${path} is not valid JSON${line}`)
  }
}
