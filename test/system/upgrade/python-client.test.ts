/** On SQLite, the core of the Python package needs only the standard library. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { tempFolder } from '#support/files'
import { CHECKOUTS, type Release } from './previous-release.ts'
import { runIn, startService } from './processes.ts'
import { oldStore } from './stores.ts'

const PROGRAM = `import sqlite3, sys
from holdfast_client import once, publish, start_work

path, release, id = sys.argv[1:]
order = {"id": id, "key": "ada", "origin": release}
db = sqlite3.connect(path, timeout=120)

def place():
    publish(db, "orders", "placed", order, key="ada")
    start_work(db, "receipt", order)
    return release

db.execute("begin immediate")
print(once(db, id, place, scope="ada"))
db.commit()
`

it("accepts the previous Python package's events, jobs and idempotency keys on a migrated store", async () => {
  const store = await oldStore('SQLite')
  using folder = tempFolder('python')
  writeFileSync(folder.file('order.py'), PROGRAM)
  async function order(release: Release, id: string): Promise<string> {
    const command = `"\${PYTHON:-python3}" order.py "$STORE" ${release} ${id}`
    const { code, out, all } = await runIn(folder.path, command, {
      PYTHONPATH: join(CHECKOUTS[release], 'clients/python/src'),
      STORE: store.url.slice('sqlite:'.length),
    })
    expect(code, all).toBe(0)
    return out.trim()
  }

  expect(await order('old', 'before')).toBe('old')
  await store.upgrade()
  expect(await order('old', 'after')).toBe('old')
  expect(await order('new', 'last')).toBe('new')
  expect([await order('new', 'before'), await order('new', 'after')]).toEqual(['old', 'old'])
  expect(await order('old', 'last')).toBe('new')

  const worker = await startService('new', { store: store.url })
  await worker.drain()
  const effects = await store.effects()
  const idsOf = (kind: string) => effects.filter((effect) => effect.kind === kind).map(({ id }) => id)
  expect(idsOf('event')).toEqual(['before', 'after', 'last'])
  expect(idsOf('job').sort()).toEqual(['after', 'before', 'last'])
})
