import { readFileSync } from 'node:fs'

/**
 * Returns the built browser app. Only tests run this version. The build replaces the module with one that
 * contains the script and the stylesheet, so that the studio also works in a bundled application
 * (scripts/build-bundle.mjs).
 */
export function readBundle(): [script: string, style: string] {
  return JSON.parse(readFileSync(new URL('../../out/studio.json', import.meta.url), 'utf8'))
}
