import { fileURLToPath } from 'node:url'
import { expect, it } from 'vitest'
import { tcpProxy } from '#support/tcp-proxy'
import { makeStandby, startShop } from '../../api/incidents/server.ts'
import { runPython } from './python.ts'

const script = fileURLToPath(new URL('switchover_service.py', import.meta.url))

it('replaces the connection of a serializable service that a standby rejects', async (test) => {
  const [primary, former] = [await startShop(test), await startShop(test)]
  await makeStandby(former, primary)
  for (const library of ['psycopg', 'sqlalchemy', 'django', 'asyncpg', 'async_sqlalchemy']) {
    const target = { host: '127.0.0.1', port: Number(new URL(former.url).port) }
    const onChunk = () => void Object.assign(target, { port: Number(new URL(primary.url).port) })
    await using balancer = await tcpProxy({ target, onChunk })
    const output = await runPython(script, library, `postgresql://shop@127.0.0.1:${balancer.port}/postgres`)
    expect
      .soft(output.match(/^(ok|[A-Z_]+)$/gm), `${library}: ${output}`)
      .toEqual(['STORE_UNAVAILABLE', 'ok', 'ok', 'ok', 'ok', 'ok'])
  }
})
