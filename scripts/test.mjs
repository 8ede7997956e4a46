/**
 * `node scripts/test.mjs PROJECT,... [arguments of Vitest]` builds if needed, and runs these projects of
 * vitest.config.ts. `--project NAME` among the arguments replaces them.
 */
import { buildIfStale, run } from './tool.mjs'

const [defaults, ...args] = process.argv.slice(2)
const projects = args.some((arg) => arg.startsWith('--project'))
  ? []
  : defaults.split(',').map((name) => `--project=${name}`)

buildIfStale()
const needsNamespace = /--project[= ]network\b/.test(args.join(' '))
if (needsNamespace) {
  const { prepareNamespace } = await import('../test/system/network/namespace.ts')
  prepareNamespace()
}
const node = process.execPath
const vitest = ['node_modules/vitest/vitest.mjs', 'run', ...projects, ...args]
process.exit(needsNamespace ? run('unshare', ['--net', node, ...vitest]) : run(node, vitest))
