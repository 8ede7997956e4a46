/** Reads source files for the checks. TypeScript 7 has no API for this, so they match the text. */
import { readFileSync } from 'node:fs'
import { join, posix } from 'node:path'
import { root } from './tool.mjs'

const { paths } = JSON.parse(readFileSync(join(root, 'tsconfig.json'), 'utf8')).compilerOptions

const IMPORT =
  /^[ \t]*(?:import|export)\s+(?:[\w$*{},\s]+?\sfrom\s+)?['"]([^'"\n]+)['"]|\bimport\(\s*['"]([^'"\n]+)['"]/gm

/** Returns a file's text with spaces in place of comments. May also blank a string that contains `//`. */
export function sourceOf(path) {
  return readFileSync(join(root, path), 'utf8').replace(
    /(?<=^|[\s({])\/\*[\s\S]*?\*\/|(?<![:'"`\\])\/\/[^\n]*/g,
    (comment) => comment.replace(/[^\n]/g, ' '),
  )
}

/** Returns `path:line` for a position in the text of a file. */
export function locate(path, text, index) {
  return `${path}:${text.slice(0, index).split('\n').length}`
}

/**
 * Returns the static, dynamic and type-only imports of a file. `target` is the imported file of this
 * repository, or undefined for another package.
 */
export function importsOf(path) {
  const text = sourceOf(path)
  return [...text.matchAll(IMPORT)].map((match) => {
    const specifier = match[1] ?? match[2]
    const target = specifier.startsWith('.')
      ? posix.join(posix.dirname(path), specifier)
      : paths[specifier]?.[0].slice('./'.length)
    return { path, specifier, target, at: locate(path, text, match.index + match[0].indexOf(specifier)) }
  })
}
