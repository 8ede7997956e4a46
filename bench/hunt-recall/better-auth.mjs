// Plain sequential tests of better-auth, mounted in Hono. The argument selects one.
import assert from 'node:assert/strict'
import { betterAuth } from 'better-auth'
import { getMigrations } from 'better-auth/db/migration'
import { deviceAuthorization, emailOTP, magicLink, oneTimeToken } from 'better-auth/plugins'
import { Hono } from 'hono'
import pg from 'pg'

const [, , name] = process.argv
const database = new pg.Pool({ connectionString: process.env.DATABASE_URL })
let mail
const deliver = async (sent) => {
  mail = sent
}
const options = {
  database,
  baseURL: 'http://localhost',
  secret: 'only for this benchmark, 0123456789 abcdefgh',
  logger: { disabled: true },
  emailAndPassword: {
    enabled: true,
    sendResetPassword: deliver,
    password: { hash: async (text) => text, verify: async ({ hash, password }) => hash === password },
  },
  rateLimit: { enabled: name === 'rate-limit', storage: 'database', window: 3600, max: 2 },
  plugins: [
    magicLink({ sendMagicLink: deliver }),
    emailOTP({ sendVerificationOTP: deliver }),
    oneTimeToken(),
    deviceAuthorization({ schema: {} }),
  ],
}
await database.query('drop schema public cascade; create schema public')
await (await getMigrations(options)).runMigrations()
const { api, handler } = betterAuth(options)
const app = new Hono().all('/api/auth/*', (c) => handler(c.req.raw))

const email = 'ada@example.com'
const signedUp = await api.signUpEmail({
  body: { email, name: 'Ada', password: 'first password' },
  asResponse: true,
})
const headers = { cookie: signedUp.headers.get('set-cookie').split(';')[0] }
await database.query('update "user" set "emailVerified" = true')

async function send(path, body) {
  const response = await app.request(`/api/auth${path}`, {
    method: body === undefined ? 'GET' : 'POST',
    headers: { 'content-type': 'application/json', 'x-forwarded-for': '192.0.2.1' },
    body: JSON.stringify(body),
  })
  assert.equal(response.status, 200, await response.text())
}

const tests = {
  async 'magic-link'() {
    await api.signInMagicLink({ body: { email }, headers: {} })
    await send(`/magic-link/verify?token=${mail.token}`)
  },
  async 'reset-token'() {
    await api.requestPasswordReset({ body: { email } })
    await send('/reset-password', { token: mail.token, newPassword: 'second password' })
  },
  async 'email-code'() {
    await api.sendVerificationOTP({ body: { email, type: 'sign-in' } })
    await send('/sign-in/email-otp', { email, otp: mail.otp })
  },
  async 'one-time-token'() {
    await send('/one-time-token/verify', await api.generateOneTimeToken({ headers }))
  },
  async 'device-code'() {
    const { device_code, user_code } = await api.deviceCode({ body: { client_id: 'tv' } })
    await api.deviceVerify({ query: { user_code }, headers })
    await api.deviceApprove({ body: { userCode: user_code }, headers })
    await send('/device/token', {
      grant_type: 'urn:ietf:params:oauth:grant-type:device_code',
      device_code,
      client_id: 'tv',
    })
  },
  async 'rate-limit'() {
    await send('/ok')
    await send('/ok')
  },
}
await tests[name]()
await database.end()
