import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import { beforeAll, describe, expect, it } from 'vitest'
import { storeKinds } from '#support/stores'
import { describeParticipantContract } from '../../contracts/participant.ts'
import { python } from './python.ts'
import { freshStoreForPython } from './store.ts'

const script = fileURLToPath(new URL('conformance_service.py', import.meta.url))

describe.each(storeKinds)('on %s', (kind) => {
  let url = ''
  beforeAll(async () => {
    const opened = await freshStoreForPython(kind)
    await opened.store.execute(
      'create table account (id text primary key, balance int, held int, applied int)',
    )
    const child = spawn(python, [script, opened.at], { stdio: ['pipe', 'pipe', 'inherit'] })
    const closed = once(child, 'close')
    const { value: port } = await createInterface(child.stdout)[Symbol.asyncIterator]().next()
    expect(port).toMatch(/^\d+$/)
    url = `http://127.0.0.1:${port}`
    return async () => {
      child.kill()
      await closed
      await opened[Symbol.asyncDispose]()
    }
  })

  // The barrier is the same for both transports, so each database needs only one of them.
  const transport = kind === 'sqlite' ? 'thrift' : 'http'
  describeParticipantContract({ describe, it }, `Python over ${transport}`, () => `${url}/${transport}`)
})
