/** The shops in Go, Java and Ruby. They need `go`, a JDK, Maven and Rails, and download their drivers. */
import { execSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { expect, it } from 'vitest'
import { expectFourRaces, paymentStub, QUICK, shop } from './shops.ts'

const JARS = ['org.postgresql:postgresql:42.7.4', 'com.zaxxer:HikariCP:5.1.0', 'org.slf4j:slf4j-api:2.0.16']
const fetchJars = JARS.map((jar) => `mvn -q dependency:copy -Dartifact=${jar} -DoutputDirectory=lib`).join(
  ' && ',
)

it.each([
  ['Go with pgx', 'go build -o server .', './server'],
  [
    'Java with JDBC',
    `${fetchJars} && javac -cp 'lib/*' App.java`,
    "java -XX:TieredStopAtLevel=1 -cp 'lib/*:.' App",
  ],
])('finds the four races of a server in %s', async (_, build, serve) => {
  const user = await shop()
  execSync(build, { cwd: user.folder.path })
  await expectFourRaces(user, ['--serve', serve, '--allow', 'any', '--', 'node', 'client.mjs'])
})

it.each(['ruby', 'rspec'])(
  'finds the four races of Rails tests under %s, and names their lines',
  async (runner) => {
    const races = await expectFourRaces(await shop(), ['--', runner, 'rails_shop.rb'])
    expect(JSON.stringify(races)).toContain('account.update!(balance')
  },
)

it('finds a race across two Rails tests, and reports an action that locks through the cache as untested', async () => {
  const { out, all } = await (await shop()).run([...QUICK, '--', 'ruby', 'rails_separate.rb'])
  expect(JSON.parse(out), all).toMatchObject({
    races: [
      {
        difference: expect.stringContaining('100 instead of 130'),
        remedy: expect.stringContaining('with_lock'),
      },
    ],
    gaps: [{ reason: expect.stringContaining('NullStore') }],
  })
})

it('--allow localhost allows a port that a Rails test opened, but not one that was already open', async () => {
  const [{ run, folder }, tunnel] = [await shop(), await paymentStub()]
  writeFileSync(
    folder.file('calls.rb'),
    `require './rails_shop'
CACHE = TCPServer.new('127.0.0.1', 0)
CACHE_PORT = CACHE.tap { |server| server.listen(4096) }.addr[1]
ActiveSupport::Notifications.subscribe('start_processing.action_controller') do |*, request|
  port = { 'withdraw' => CACHE_PORT, 'transfer' => ${tunnel.host.split(':')[1]} }[request[:action]]
  TCPSocket.new('127.0.0.1', port).close if port
end`,
  )
  const { out, err, all } = await run([...QUICK, '--allow', 'localhost', '--', 'ruby', 'calls.rb'])
  const routes = JSON.stringify(JSON.parse(out).races.map(({ pair }: { pair: string[] }) => pair))
  expect(routes, all).toContain('/withdraw')
  expect(routes).not.toContain('/transfer')
  expect(err).toContain(`--allow localhost,${tunnel.host} -- ruby calls.rb`)
})
