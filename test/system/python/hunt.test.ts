/**
 * Runs `holdfast hunt` on applications in Python.
 * @module-tag slow
 */
import { writeFileSync } from 'node:fs'
import { delimiter, dirname } from 'node:path'
import { expect, it } from 'vitest'
import { project, unwrapped } from '../../../devtools/test/cli/hunt/project.ts'
import { expectFourRaces, paymentStub, QUICK, shop } from '../../../devtools/test/cli/hunt/shops.ts'

const env = { PATH: `${dirname(process.env.HOLDFAST_TEST_PYTHON ?? '')}${delimiter}${process.env.PATH}` }
/** A process of this size leaves room for one image at a time. */
const ONE_IMAGE =
  'import resource, types\nresource.getrusage = lambda _: types.SimpleNamespace(ru_maxrss=2**45)'
const FASTAPI = ['--serve', 'python -m uvicorn fastapi_shop:app --port $PORT', '--']

it("finds the four races with Django's TestCase, and names their lines", async () => {
  const user = await project('devtools/test/cli/hunt/shops')
  await user.rows('create table account as select 100 as balance')
  const serve = ['--serve', 'python -m gunicorn -b 127.0.0.1:$PORT django_shop']
  const races = await expectFourRaces(
    user,
    [...serve, '--', 'python', 'django_shop.py', 'test', 'django_tests'],
    env,
  )
  expect(races.flatMap(({ steps }) => steps)).toContainEqual(
    expect.objectContaining({
      location: { file: 'django_shop.py', line: expect.any(Number), source: 'account.save()' },
    }),
  )
})

it("finds the four races with FastAPI, asyncpg and Starlette's test client", async () => {
  await expectFourRaces(await shop(), [...FASTAPI, 'python', '-m', 'pytest', 'fastapi_shop.py'], env)
})

it('finds the four races with Thrift and psycopg2', async () => {
  await expectFourRaces(
    await shop(),
    ['--serve', 'python thrift_shop.py', '--', 'python', 'thrift_shop.py', 'client'],
    env,
  )
})

it("records Flask's test client, finds the database in a file, and blocks a payment", async () => {
  const [{ run, folder, url }, stub] = [await shop(), await paymentStub()]
  writeFileSync(folder.file('address.txt'), url)
  const args = [
    '--serve',
    'python -m flask -A flask_shop run -p $PORT',
    '--',
    'python',
    '-m',
    'pytest',
    'flask_shop.py',
  ]
  const { out, err, all } = await run([...QUICK, ...args], {
    ...env,
    DATABASE_URL: '',
    PAY_URL: `http://${stub.host}`,
  })
  expect(out, all).toContain('balance is 70 instead of 40')
  expect(err).toContain(`calls to ${stub.host} do no harm`)
  expect(stub.calls).toBe(1)
})

it('forks a test of FastAPI, with its event loop and the prepared statements of asyncpg', async () => {
  const user = await shop()
  const args = [...QUICK, '--fresh', '--', 'python', '-m', 'pytest', 'fastapi_shop.py']
  const broken = await user.run(args, env)
  expect(JSON.parse(broken.out).races, broken.all).toHaveLength(4)
  const repaired = await user.run(args, { ...env, FIXED: '1' })
  expect(repaired.code, repaired.all).toBe(0)
})

it('runs the tests again for each batch of images, and tries remedies on forks', async () => {
  const { run, folder } = await shop()
  writeFileSync(folder.file('conftest.py'), ONE_IMAGE)
  const pytest = ['python', '-m', 'pytest', 'flask_forks.py', '-k', 'not thread']
  const { out, err, all } = await run(['hunt', '--json', '--', ...pytest], env)
  // Each run also serves the remedies of its race.
  expect(err.match(/to fork at 1 call/g), all).toHaveLength(3)
  const remedy = expect.stringContaining('FOR NO KEY UPDATE, in one transaction with the writes that follow')
  expect(JSON.parse(out).races, all).toMatchObject([{ remedy }, { remedy }, { remedy }])
})

it('gives up a further run of the tests when the time limit expires', async () => {
  const { run, folder } = await shop()
  // The recording and the first run for images start at once.
  const hangsLater = `
import time
with open("starts.txt", "a") as starts:
    starts.write(".")
    if starts.tell() > 2:
        time.sleep(3600)`
  writeFileSync(folder.file('conftest.py'), ONE_IMAGE + hangsLater)
  const pytest = ['python', '-m', 'pytest', 'flask_forks.py', '-k', 'not thread']
  const { out, all } = await run([...QUICK, '--seconds', '6', '--', ...pytest], env)
  expect(JSON.parse(out).notSearched, all).toMatchObject([{ text: 'not finished in time' }])
})

it('runs all tests again if a call needs an earlier test, and does not repeat the runs of a known race', async () => {
  const { run, folder } = await shop()
  writeFileSync(
    folder.file('test_order.py'),
    `import flask_forks
from flask_forks import app, decrement

for name in "ab":
    app.post(f"/{name}", endpoint=name)(lambda: decrement("account", "balance") if flask_forks.user else ({}, 401))

def test_sign_in():
    flask_forks.user = "ada"

def test_calls():
    for name in "ab":
        app.test_client().post(f"/{name}")
`,
  )
  const { out, err, all } = await run([...QUICK, '--', 'python', '-m', 'pytest', 'test_order.py'], env)
  const { races, runs } = JSON.parse(out)
  expect(err).toContain('running the tests again')
  expect(races, all).toHaveLength(1)
  expect(runs.firstPass).toBeLessThanOrEqual(27)
})

it('sees no deadlock, and has no verdict, if a fork ends with a write that it never commits', async () => {
  const { run, folder } = await shop()
  writeFileSync(
    folder.file('test_seen.py'),
    `from flask_forks import app, db

@app.get("/seen")
def seen():
    db.cursor().execute("select balance from account where id = 1")
    db.cursor().execute("update account set balance = 1 where id = 1 returning pg_sleep(0.05)")
    db.cursor().execute("select balance from account where id = 1")
    return {}

def test_seen():
    app.test_client().get("/seen")
`,
  )
  const { code, all } = await run(
    ['hunt', '--no-remedies', '--', 'python', '-m', 'pytest', 'test_seen.py'],
    env,
  )
  expect(code, all).toBe(2)
  expect(unwrapped(all)).toContain('GET /seen did not commit its write to account')
})

it('tries a remedy although a fork ends within a transaction that only reads', async () => {
  const { run, folder } = await shop()
  // SQLAlchemy reads a row again after its commit, and a fixture may keep that session open.
  writeFileSync(
    folder.file('test_reload.py'),
    `from flask_forks import app, db, decrement

@app.post("/pay")
def pay():
    decrement("account", "balance")
    db.cursor().execute("select balance from account")
    return {}

def test_pay():
    app.test_client().post("/pay")
`,
  )
  const { out, all } = await run(['hunt', '--json', '--', 'python', '-m', 'pytest', 'test_reload.py'], env)
  expect(JSON.parse(out).races, all).toMatchObject([
    { remedy: expect.stringMatching(/^a row lock on account(?!.*(not tried|did not remove))/) },
  ])
})
