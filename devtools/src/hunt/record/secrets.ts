/** Keeps the values of secret environment variables out of race files and reports. */
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { parseEnv } from 'node:util'
import { HoldfastError, readTextFile } from 'holdfast/internal'

/** The names and values of secret variables. If a name occurs several times, its first value is the one in effect. */
export type Secrets = readonly (readonly [name: string, value: string])[]

const SECRET_NAME = /SECRET|TOKEN|PASS(WORD|WD|PHRASE|$|_)|KEY|CREDENTIAL|PRIVATE|SALT|PEPPER|DSN|WEBHOOK/i
const URL_WITH_PASSWORD = /^[\w+]+:\/\/[^/@]*:([^/@]+)@/

export function secretsIn(env: Readonly<Record<string, string | undefined>>): Secrets {
  return Object.entries(env).flatMap(([name, value = '']) =>
    /^\w+$/.test(name) && (SECRET_NAME.test(name) || URL_WITH_PASSWORD.test(value))
      ? [[name, value] as const]
      : [],
  )
}

/** Reads the `.env` files of a folder. A test runner may load them where the adapter cannot see them. */
export function secretsInFiles(folder: string): Secrets {
  return readdirSync(folder, { withFileTypes: true })
    .filter((entry) => entry.isFile() && /^\.env($|\.(?!example|sample|template))/.test(entry.name))
    .flatMap(({ name }) => secretsIn(parseEnv(readTextFile(join(folder, name))) as Record<string, string>))
}

/** The forms in which a secret may appear in a request or a row. */
const FORMS: Readonly<Record<string, (value: string) => string>> = {
  '': (value) => value,
  '|json': (value) => JSON.stringify(value).slice(1, -1),
  '|url': encodeURIComponent,
  '|base64': (value) => Buffer.from(value).toString('base64'),
  '|hex': (value) => Buffer.from(value).toString('hex'),
  '|password': (value) => URL_WITH_PASSWORD.exec(value)?.[1] ?? '',
}

const PLACEHOLDER = /\{\{env\.(\w+)(\|\w+)?\}\}/g
/** The prefix of an HTTP Basic header that is stored without Base64, so that a placeholder can replace its secret. */
const DECODED_BASIC = 'Basic (decoded) '

/** True if a secret is unusual enough to be replaced. A short word such as `postgres` could match unrelated text. */
function isDistinctive(value: string): boolean {
  return value.length >= 16 || (value.length >= 8 && /\d/.test(value) && /\D/.test(value))
}

/** Replaces each secret in the strings of `value` by a placeholder such as `{{env.API_KEY}}`. */
export function withoutSecrets<T>(value: T, secrets: Secrets): T {
  const places = new Map<string, string>()
  for (const [name, secret] of secrets.filter(([, one]) => isDistinctive(one)))
    for (const [form, encode] of Object.entries(FORMS))
      if (isDistinctive(encode(secret)) && !places.has(encode(secret)))
        places.set(encode(secret), `{{env.${name}${form}}}`)
  if (places.size === 0) return value
  const longestFirst = [...places.keys()].sort((a, b) => b.length - a.length)
  const pattern = new RegExp(longestFirst.map((text) => text.replace(/[^\w\s]/g, '\\$&')).join('|'), 'g')
  const hide = (text: string): string => text.replace(pattern, (found) => places.get(found) as string)
  return mapStrings(value, (text) => {
    const decoded = text.startsWith('Basic ') ? Buffer.from(text.slice(6), 'base64').toString() : ''
    return hide(decoded) === decoded ? hide(text) : DECODED_BASIC + hide(decoded)
  })
}

/**
 * Reverses `withoutSecrets`, with the values that the variables have now.
 * @throws HUNT_FAILED if a variable is not set
 */
export function withSecrets<T>(value: T, secrets: Secrets): T {
  return mapStrings(value, (text) => {
    const filled = text.replace(PLACEHOLDER, (all, name: string, form = '') => {
      const secret = secrets.find(([one]) => one === name)?.[1]
      if (secret === undefined)
        throw new HoldfastError('HUNT_FAILED', { reason: `this race needs the variable ${name}` })
      return FORMS[form]?.(secret) ?? all
    })
    if (!filled.startsWith(DECODED_BASIC)) return filled
    return `Basic ${Buffer.from(filled.slice(DECODED_BASIC.length)).toString('base64')}`
  })
}

function mapStrings<T>(value: T, change: (text: string) => string): T {
  if (typeof value === 'string') return change(value) as T
  if (typeof value !== 'object' || value === null || value instanceof Date || value instanceof Uint8Array)
    return value
  if (Array.isArray(value)) return value.map((item) => mapStrings(item, change)) as T
  return Object.fromEntries(
    Object.entries(value).map(([name, item]) => [name, mapStrings(item, change)]),
  ) as T
}
