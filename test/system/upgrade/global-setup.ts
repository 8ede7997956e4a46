/** Builds the previous release, and gives each release a copy of service.ts that imports its built package. */
import { fileURLToPath } from 'node:url'
import { buildSync } from 'esbuild'
import { buildPreviousRelease, serviceOf } from './previous-release.ts'

export default function setup(): void {
  buildPreviousRelease()
  for (const release of ['old', 'new'] as const)
    buildSync({
      entryPoints: [fileURLToPath(new URL('service.ts', import.meta.url))],
      outfile: serviceOf(release),
      bundle: true,
      format: 'esm',
      platform: 'node',
      target: 'node26',
      packages: 'external',
      tsconfigRaw: {}, // the paths of tsconfig.json would resolve `holdfast` to this checkout's sources
    })
}
