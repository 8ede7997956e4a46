import { chmodSync, cpSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import type { Release } from './previous-release.ts'
import { projectWith, runIn } from './processes.ts'
import { upgraded } from './upgrade-steps.ts'

const HUNT = 'npx holdfast hunt --store temporary --json --no-remedies -- node --test app.test.mjs'

it("keeps the previous release's races accepted", async () => {
  const projects = { old: projectWith('old'), new: projectWith('new') }
  for (const project of Object.values(projects)) {
    chmodSync(project, 0o755) // Under root, PostgreSQL runs as the user `nobody`, which needs access.
    cpSync(join(projects.old, 'node_modules/holdfast-devtools/example'), project, { recursive: true })
  }
  async function run(release: Release, command: string, expectedCode: number) {
    const { code, out, all } = await runIn(projects[release], command)
    expect(code, all).toBe(expectedCode)
    return out
  }
  const idsOf = (findings: { id: string }[]) => findings.map(({ id }) => id).sort()

  const found = idsOf(JSON.parse(await run('old', HUNT, 1)).races)
  expect(found).not.toEqual([])
  const reasons = Object.fromEntries(found.map((id) => [id, 'It is only an example.']))
  writeFileSync(join(projects.old, 'races/accepted.json'), JSON.stringify(reasons))
  cpSync(join(projects.old, 'races'), join(projects.new, 'races'), { recursive: true })

  const { races, accepted } = JSON.parse(await run('new', upgraded(HUNT), 0))
  expect(races).toEqual([])
  expect(idsOf(accepted)).toEqual(found)
})
