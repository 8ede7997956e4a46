import { createRequire } from 'node:module'
import { join } from 'node:path'
import { HoldfastError } from '../../core/errors/errors.ts'

/** Drivers are next to Holdfast, or in the application's folder if Holdfast is bundled. */
const origins = (): string[] => [import.meta.url, join(process.cwd(), 'package.json')]

/** @throws UNSUPPORTED with the install line */
export function requireDriver<Driver>(name: string, need: string): Driver {
  let cause: unknown
  for (const from of origins()) {
    try {
      return createRequire(from)(name)
    } catch (error) {
      cause = error
    }
  }
  const reason = `${need}: run "npm install ${name}". In a bundle, import the driver yourself and use holdfast/${name}`
  throw new HoldfastError('UNSUPPORTED', { reason }, { cause })
}
