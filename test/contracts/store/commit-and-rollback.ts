import { sql } from '../../../src/store/sql/sql.ts'
import type { BegunTransaction } from '../../../src/store/store.ts'
import { codeOf } from '../code-of.ts'
import type { TestKit } from '../test-kit.ts'
import { put, type StoreFixture } from './fixture.ts'

export function describeCommitAndRollback({ describe, it, expect }: TestKit, fixture: StoreFixture): void {
  const ids = (): Promise<string[]> => fixture.ids()

  describe('commit and rollback', () => {
    it('commits the writes and returns the result of the callback', async () => {
      const result = await fixture.store.transaction(async (tx) => {
        await put(tx, 'a')
        return 'done'
      })
      expect(result).toBe('done')
      expect(await ids()).toEqual(['a'])
    })

    it('rolls back and rethrows the error of the callback unchanged', async () => {
      const mine = new Error('mine')
      const failed = fixture.store.transaction(async (tx) => {
        await put(tx, 'a')
        throw mine
      })
      expect(await codeOf(failed)).toBe(mine)
      expect(await ids()).toEqual([])
    })

    it('returns the number of changed rows from execute, and the rows from query', async () => {
      await fixture.store.transaction(async (tx) => {
        expect(await put(tx, 'a')).toBe(1)
        expect(await tx.execute(sql`update item set amount = ${2}`)).toBe(1)
        expect(await tx.execute(sql`update item set amount = 3 where id = ${'none'}`)).toBe(0)
        expect(await tx.query(sql`select id from item where amount = ${2}`)).toEqual([{ id: 'a' }])
      })
    })

    it('commits statements that were not awaited', async () => {
      await fixture.store.transaction(async (tx) => {
        void put(tx, 'a')
        void put(tx, 'b')
      })
      expect(await ids()).toEqual(['a', 'b'])
    })

    it('rolls back if a statement that was not awaited fails', async () => {
      const failed = fixture.store.transaction(async (tx) => {
        await put(tx, 'a')
        void put(tx, 'a')
      })
      expect(await codeOf(failed)).toBe('CONSTRAINT_VIOLATED')
      expect(await ids()).toEqual([])
    })

    it('rolls back if a statement that was not awaited has invalid arguments', async () => {
      const failed = fixture.store.transaction(async (tx) => {
        await put(tx, 'a')
        void tx.lockRows('item', {})
      })
      expect(await codeOf(failed)).toBe('CONFIG_INVALID')
      expect(await ids()).toEqual([])
    })

    it('statements sent together run in the order of the calls', async () => {
      await fixture.store.transaction(async (tx) => {
        await Promise.all([
          put(tx, 'a', 1),
          tx.execute(sql`update item set amount = amount * 10`),
          tx.execute(sql`update item set amount = amount + 2`),
        ])
      })
      const [row] = await fixture.store.query<{ amount: unknown }>('select amount from item')
      expect(Number(row?.amount)).toBe(12)
    })

    it('rejects any use of tx after the transaction has ended', async () => {
      let leaked: BegunTransaction | undefined
      await fixture.store.transaction(async (tx) => {
        leaked = tx
      })
      expect(await codeOf(put(leaked as BegunTransaction, 'late'))).toBe('TRANSACTION_STATE')
      expect(() => leaked?.afterCommit(() => {})).toThrow()
      expect(await codeOf((leaked as BegunTransaction).transaction(async () => {}))).toBe('TRANSACTION_STATE')
      expect(await ids()).toEqual([])
    })

    it('rejects statements that begin or end a transaction, but allows savepoints', async () => {
      for (const text of [
        'rollback',
        ' COMMIT',
        'end',
        'begin',
        'Start  Transaction',
        'prepare transaction $$x$$',
        '-- a comment\nrollback',
        '/* a comment */ commit',
        ' ; /* and another */ end',
        'select 1; rollback',
      ]) {
        const failed = fixture.store.transaction(async (tx) => {
          await put(tx, 'a')
          await tx.query(text)
        })
        expect([text, await codeOf(failed)]).toEqual([text, 'UNSUPPORTED'])
        expect([text, await codeOf(fixture.store.execute(text))]).toEqual([text, 'UNSUPPORTED'])
      }
      expect(await ids()).toEqual([])
      await fixture.store.transaction(async (tx) => {
        await tx.execute('savepoint mine')
        await put(tx, 'a')
        await tx.execute('rollback to savepoint mine')
      })
      expect(await ids()).toEqual([])
    })

    it('runs a text with several statements completely or not at all', async () => {
      const { store } = fixture
      const two = (a: string, b: string) =>
        `insert into item (id, amount) values ('${a}', 1); insert into item (id, amount) values ('${b}', 2)`
      const failed = await codeOf(store.execute(two('a', 'b')))
      expect([failed, await ids()]).toEqual(
        store.dialect.name === 'sqlite' ? ['UNSUPPORTED', []] : ['fulfilled', ['a', 'b']],
      )
      await store.execute("insert into item (id, amount) values ('c; commit', 3); -- no more; 'end'")
      expect(await ids()).toContain('c; commit')
    })

    it('rejects a hook that is not a function, and commits nothing', async () => {
      const failed = fixture.store.transaction(async (tx) => {
        await put(tx, 'a')
        tx.afterCommit(undefined as never)
      })
      expect(await codeOf(failed)).toBe('CONFIG_INVALID')
      expect(await ids()).toEqual([])
    })

    it('a read-only transaction reads and cannot write', async () => {
      await put(fixture.store, 'a')
      expect(
        await fixture.store.transaction((tx) => tx.query('select id from item'), { readOnly: true }),
      ).toHaveLength(1)
      const failed = fixture.store.transaction((tx) => put(tx, 'b'), { readOnly: true })
      expect(await codeOf(failed)).toBe('STATEMENT_FAILED')
      expect(await ids()).toEqual(['a'])
    })

    it('runs store.read while another transaction is writing', async () => {
      await put(fixture.store, 'a')
      await fixture.store.transaction(async (tx) => {
        await put(tx, 'b')
        expect(await fixture.store.read('select id from item')).toEqual([{ id: 'a' }])
      })
      expect(await fixture.store.read('select id from item order by id')).toEqual([{ id: 'a' }, { id: 'b' }])
      expect(await codeOf(fixture.store.read('select nonsense from item'))).toBe('STATEMENT_FAILED')
    })

    it('commits an autocommit statement immediately, unless it fails or is aborted', async () => {
      const insert = (id: string) =>
        fixture.store.autocommit(sql`insert into item (id, amount) values (${id}, 1) returning id`)
      expect(await insert('a')).toEqual([{ id: 'a' }])
      expect(await insert('a').catch((e) => e)).toMatchObject({
        code: 'CONSTRAINT_VIOLATED',
        outcome: 'not-applied',
      })
      const signal = AbortSignal.abort(new Error('no more'))
      await expect(fixture.store.autocommit(sql`delete from item`, { signal })).rejects.toThrow('no more')
      expect(await ids()).toEqual(['a'])
    })

    it('reports the kind of a violated constraint without revealing row values', async () => {
      await put(fixture.store, 'secret-id')
      const error = await put(fixture.store, 'secret-id').catch((e) => e)
      expect(error).toMatchObject({
        code: 'CONSTRAINT_VIOLATED',
        outcome: 'not-applied',
        details: { kind: 'unique' },
      })
      expect(error.message).not.toContain('secret-id')
      const empty = await fixture.store
        .execute(sql`insert into item (id, amount) values (${'x'}, ${null})`)
        .catch((e) => e)
      expect(empty).toMatchObject({ code: 'CONSTRAINT_VIOLATED', details: { kind: 'not-null' } })
    })

    it("reports a syntax error with the driver's error as its cause", async () => {
      const error = await fixture.store.query('selec 1').catch((e) => e)
      expect(error).toMatchObject({ code: 'STATEMENT_FAILED', outcome: 'not-applied' })
      expect(error.cause).toBeInstanceOf(Error)
    })

    it('preserves integers above 2^31 and 2^53', async () => {
      const amounts = [2n ** 31n + 1n, 2n ** 53n + 1n, 2n ** 63n - 1n, -(2n ** 53n) - 1n]
      await fixture.store.transaction(async (tx) => {
        for (const [i, amount] of amounts.entries()) await put(tx, `i${i}`, amount)
        await tx.execute(
          fixture.store.dialect.insertRows(
            sql.ident('item'),
            [
              { name: 'id', type: 'text' },
              { name: 'amount', type: 'bigint' },
            ],
            amounts.map((amount, i) => [`j${i}`, amount]),
          ),
        )
      })
      const rows = await fixture.store.query<{ amount: string | number | bigint }>(
        'select amount from item order by id',
      )
      expect(rows.map((row) => BigInt(row.amount))).toEqual([...amounts, ...amounts])
    })

    it('preserves text with quotes and non-ASCII characters', async () => {
      const id = `o'Brien "x" \\ $1 ? -- ü 漢字 🦊`
      await put(fixture.store, id)
      expect(await ids()).toEqual([id])
    })

    it('accepts null, a boolean, a date or bytes as the only parameter', async () => {
      const type = fixture.store.dialect.name === 'sqlite' ? 'blob' : 'bytea'
      await fixture.store.execute(`create table pack (content ${type}, label varchar(100))`)
      const bytes = Uint8Array.of(0, 1, 255)
      expect(await fixture.store.execute(sql`insert into pack (content) values (${bytes})`)).toBe(1)
      const [row] = await fixture.store.query<{ content: Uint8Array }>('select content from pack')
      expect(row?.content).toBeInstanceOf(Uint8Array)
      expect([...(row?.content ?? [])]).toEqual([...bytes])
      expect(await fixture.store.execute(sql`update pack set content = ${null}`)).toBe(1)
      expect(await fixture.store.query('select content from pack')).toEqual([{ content: null }])
      for (const value of [true, new Date(0)]) {
        expect(await fixture.store.execute(sql`update pack set label = ${value}`)).toBe(1)
      }
    })

    it('rejects undefined parameters and text that contains NUL', async () => {
      const missing = undefined as unknown as string
      expect(await codeOf(put(fixture.store, missing))).toBe('PAYLOAD_INVALID')
      const locking = fixture.store.transaction((tx) => tx.lockRows('item', { id: missing }))
      expect(await codeOf(locking)).toBe('CONFIG_INVALID')
      expect(['PAYLOAD_INVALID', 'STATEMENT_FAILED']).toContain(await codeOf(put(fixture.store, 'a\0b')))
      expect(await ids()).toEqual([])
    })
  })
}
