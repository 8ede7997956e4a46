/** shared-file.test.ts has the programs that make SQLite itself delete the write-ahead log. */
import { existsSync, rmSync, symlinkSync } from 'node:fs'
import { silentLog } from 'holdfast'
import { holdfast } from 'holdfast/sqlite'
import { describe, expect, it, onTestFinished } from 'vitest'
import { tempFolder } from '#support/files'
import { openSqlite, sqliteDrivers } from '#support/sqlite'

const DELETED = {
  code: 'STORE_UNAVAILABLE',
  outcome: 'not-applied',
  message: expect.stringMatching(/write-ahead log was deleted.*restart.*holdfast\/sqlite.*vacuum into/),
}
const ORDER = "insert into orders values ('soup')"

function newFile() {
  const folder = tempFolder('deleted-log')
  onTestFinished(folder.remove)
  return { folder, file: folder.file('shop.db') }
}

function deleteLog(file: string): void {
  for (const suffix of ['-wal', '-shm']) rmSync(file + suffix)
}

describe.each(sqliteDrivers)('with %s', (driver) => {
  /** The application's connection has not read the file yet, so it holds no lock. */
  async function openShop({ folder, file } = newFile()) {
    const db = openSqlite(file, driver)
    const hf = holdfast(db, { log: silentLog })
    onTestFinished(async () => {
      await hf.close()
      db.close()
    })
    await hf.transaction((tx) => void tx.exec('create table orders (dish text)'))
    const order = () => hf.transaction((tx) => void tx.exec(ORDER))
    const count = () =>
      hf.transaction((tx) => tx.prepare('select dish from orders').all().length, { readOnly: true })
    return { folder, file, db, hf, order, count }
  }

  // Windows does not let anyone delete a file that SQLite has open.
  describe.runIf(process.platform !== 'win32')('after a deletion', () => {
    it('rolls back the open transaction, and rejects later ones without reconnecting', async () => {
      const { file, db, hf, order, count } = await openShop()
      await order()
      expect(db.prepare('select dish from orders').all()).toHaveLength(1)
      const interrupted = hf.transaction((tx) => {
        tx.exec(ORDER)
        deleteLog(file)
      })
      await expect(interrupted).rejects.toMatchObject(DELETED)
      await expect(order()).rejects.toMatchObject(DELETED)
      await expect(count()).rejects.toMatchObject(DELETED)
      expect(existsSync(`${file}-wal`)).toBe(false)
      // This connection still reads the deleted log.
      expect(db.prepare('select dish from orders').all()).toHaveLength(1)
    })

    it('finds the log of a file that was opened through a symbolic link', async () => {
      const { folder, file } = newFile()
      openSqlite(file, driver).close()
      symlinkSync(file, folder.file('link.db'))
      const { order } = await openShop({ folder, file: folder.file('link.db') })
      deleteLog(file)
      await expect(order()).rejects.toMatchObject(DELETED)
    })

    it('keeps working if a test has deleted the whole folder', async () => {
      const { folder, order } = await openShop()
      folder.remove()
      await expect(order()).resolves.toBeUndefined()
    })
  })

  it('keeps committing after checkpoints, a vacuum, a backup and the close of another connection', async () => {
    const { folder, file, order, count } = await openShop()
    const statements = [
      'pragma wal_checkpoint(restart)',
      'pragma wal_checkpoint(truncate)',
      'vacuum',
      `vacuum into '${folder.file('backup.db')}'`,
    ]
    for (const statement of statements) {
      const other = openSqlite(file, driver)
      other.exec(statement)
      other.close()
      await order()
    }
    expect(await count()).toBe(statements.length)
    const backup = openSqlite(folder.file('backup.db'), driver)
    expect(backup.prepare('select dish from orders').all()).toHaveLength(statements.length - 1)
    backup.close()
  })

  it('commits to a file that was in another journal mode', async () => {
    const created = newFile()
    const before = openSqlite(created.file, driver)
    before.exec('pragma journal_mode = truncate; create table dishes (name text)')
    before.close()
    const { order, count } = await openShop(created)
    await order()
    expect(await count()).toBe(1)
  })
})
