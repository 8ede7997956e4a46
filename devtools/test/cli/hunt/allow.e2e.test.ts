import { expect, it } from 'vitest'
import { application, BANK } from './project.ts'
import { paymentStub } from './shops.ts'

/** Starts a server in another process, on a free port, as tests do with Redis. */
const START_CACHE = `const { spawn } = await import('node:child_process')
  const code = "const server = require('http').createServer((_, response) => response.end()).listen(0, '127.0.0.1', () => console.log(String(server.address().port))); process.stdin.on('end', process.exit).resume()"
  const cache = 'http://127.0.0.1:' + String(await once(spawn('sh', ['-c', 'unset HOLDFAST_HUNT; exec node -e "$0"', code]).stdout, 'data')).trim()`

it('--allow localhost allows only ports that the tests opened, and the suggested command is printed once', async () => {
  const tunnel = await paymentStub()
  const withdraw = (url: string) => `await fetch(${url})
    const [{ balance }] = await q('select balance from account')
    await q('update account set balance = $1', [balance - 30])`
  const { hunt } = await application(BANK, {
    routes: {
      'POST /withdraw': withdraw('cache'),
      'POST /vote': `await fetch('http://${tunnel.host}')
        const [{ count }] = await q('select count from poll')
        await q('update poll set count = $1', [count + 1])`,
    },
    client: `${START_CACHE}\nfor (const route of Object.keys(routes)) await send(route)`,
  })
  const command = new RegExp(
    `\\n  npx holdfast hunt --no-remedies --store \\S+ --allow localhost,${tunnel.host} -- node app.mjs\\n`,
  )

  const refused = await hunt()
  expect(refused.code, refused.all).toBe(2)
  expect(refused.out.match(/^NO VERDICT/gm), refused.all).toHaveLength(1)
  expect(refused.out, refused.all).toMatch(command)

  const { out, all } = await hunt('--no-remedies --allow localhost')
  expect(out.match(/^RACE .*/gm), all).toEqual(['RACE  POST /withdraw × POST /withdraw'])
  expect(out).toMatch(command)
  // The server that was already running got one call from each recording, and none from the searches.
  expect(tunnel.calls).toBe(2)
})
