/** Outbox reads skip everything below a low watermark, the floor. No unsent event may be left below it. */
import pg from 'pg'
import { describe, expect, it, onTestFinished } from 'vitest'
import { keepState } from '#support/go-back'
import { until } from '#support/wait'
import { memoryBroker } from '../../../src/api/testing/index.ts'
import { freshShop } from './shop.ts'

const [OUTBOX, FLOOR] = ['holdfast.holdfast_outbox', 'holdfast.holdfast_outbox_floor']
const INSERT_COPY = `insert into ${OUTBOX} (name, partition_no, message_id, topic, message_key, payload, headers)
  select name, partition_no, 'late', topic, message_key, payload, headers from sample`

describe.each(['queue', 'broker'])('the outbox floor, when events travel through the %s', (route) => {
  async function setUp() {
    const { hf, orders, url } = await freshShop(
      'postgres',
      route === 'broker' ? { broker: () => memoryBroker() } : {},
    )
    const handled = new Set<string>()
    const query = (text: string) => hf.transaction((tx) => tx.query(text))
    const publish = (count: number) =>
      hf.transaction((tx) =>
        Promise.all(Array.from({ length: count }, (_, n) => orders.publish(tx, 'placed', { id: 'a', n }))),
      )
    const arrive = (ids: { id: string }[]) => until(() => ids.every(({ id }) => handled.has(id)))
    const floor = async () =>
      Number((await query(`select min(f) as f from ${FLOOR}, unnest(floors) as f`))[0]?.f)
    const reach = (number: number) => until(async () => (await floor()) === number)
    await publish(20)
    await query(`create table sample as select * from ${OUTBOX} limit 1`)
    await hf.worker([orders.consumer('c', { placed: (_tx, _order, { id }) => void handled.add(id) })]).start()
    await reach(20)
    return { url, query, publish, arrive, floor, reach }
  }

  it.each(['open', 'prepared'])(
    'does not advance past an event whose transaction is still %s',
    async (state) => {
      const { url, query, publish, arrive, floor, reach } = await setUp()
      const late = new pg.Client(url)
      await late.connect()
      onTestFinished(() => late.end())
      await late.query(`begin; ${INSERT_COPY}`)
      if (state === 'prepared') await late.query(`prepare transaction 'floor ${route}'`)
      for (let round = 0; round < 4; round++) {
        await arrive(await publish(5))
        await query("select holdfast.holdfast_outbox_raise_floors('default', false)")
      }
      expect(await floor()).toBe(20)
      await late.query(state === 'prepared' ? `commit prepared 'floor ${route}'` : 'commit')
      await arrive([{ id: 'late' }])
      await reach(41)
    },
  )

  it('is reset if the sequence restarts, even if the sequence has already passed the floor again', async () => {
    const { query, publish, arrive, reach } = await setUp()
    await query(`select setval('${OUTBOX}_sequence_seq', 1)`)
    await arrive(await publish(5))
    await reach(6)
    await query(`alter sequence ${OUTBOX}_sequence_seq restart`)
    await arrive(await publish(30))
  })

  it('is ignored if it was stored by another database server', async () => {
    const { query, arrive } = await setUp()
    await query(
      `with copied as (${INSERT_COPY}) update ${FLOOR} set era = 'other', floors = array_fill(21, array[16])`,
    )
    await arrive([{ id: 'late' }])
  })

  it('is lowered after the database is restored', async () => {
    const { url, publish, arrive, reach } = await setUp()
    const goBack = await keepState(url)
    await reach(20)
    await arrive(await publish(10))
    await reach(30)
    await goBack()
    await reach(20)
    await arrive(await publish(30))
  })
})
