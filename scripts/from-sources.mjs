/**
 * With `node --import ./scripts/from-sources.mjs`, each entry point of the packages resolves to its source file, as it
 * does in Vitest. A program that also imports private modules needs this, or it would load two copies of Holdfast.
 */
import { readFileSync } from 'node:fs'
import { registerHooks } from 'node:module'

const config = new URL('../tsconfig.json', import.meta.url)
const { paths } = JSON.parse(readFileSync(config, 'utf8')).compilerOptions

registerHooks({
  resolve: (specifier, context, next) =>
    next(Object.hasOwn(paths, specifier) ? new URL(paths[specifier][0], config).href : specifier, context),
})
