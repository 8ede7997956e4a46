import { emptyAddress, freshShop, openShop, record } from '../../api/messages/shop.ts'
import { holdfast } from '../../cli/run.ts'

/** Opens a shop whose job `mail` records its input. */
export function openMailer(url: string) {
  const shop = openShop(url)
  const mail = shop.hf.job(
    'mail',
    (to: string, { transaction }) => transaction('send', (tx) => record(tx, to)),
    { concurrencyPerWorker: 1 },
  )
  return { ...shop, mail, query: (statement: string) => shop.hf.transaction((tx) => tx.query(statement)) }
}

/** Returns a shop in a file, and an empty database in PostgreSQL. */
export async function prepareImport() {
  const file = openMailer((await freshShop('sqlite')).url)
  const target = openMailer(await emptyAddress('postgres'))
  return {
    file,
    target,
    run: (url = target.url) => holdfast(['store', 'import', file.url, '--store', url, '--json']),
    /** Runs the imported jobs, and returns their effects. */
    async finish(): Promise<string[]> {
      await target.query('create table if not exists effect (at serial primary key, what text)')
      await target.hf.worker([target.mail]).drain()
      return target.effects()
    },
  }
}
