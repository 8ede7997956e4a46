/**
 * What a team does when it upgrades. The tests change nothing else in the previous release's programs, and
 * upgrade-steps.test.ts checks that these steps are exactly those of the changelog.
 */
import { changelogSteps } from './changelog.ts'

/** The key is the step's heading in the changelog. Its function must make the change that the step's `diff` shows. */
export const EDITS: Readonly<Record<string, (text: string) => string>> = {
  'Upgrade Prisma 6': (text) =>
    text.replaceAll(/("(?:@prisma\/[\w-]+|prisma)": ")[~^]?6\.[^"]*/g, '$1^7.10.1'),
  'Upgrade MikroORM 6': (text) =>
    text
      .replaceAll(/("@mikro-orm\/[\w-]+": ")[~^]?6\.[^"]*/g, '$1^7.2.16')
      .replaceAll('@mikro-orm/better-sqlite', '@mikro-orm/sqlite'),
  'Upgrade Kysely 0.27 and 0.28': (text) =>
    text.replaceAll(/("kysely": ")[~^]?0\.2[78]\.[^"]*/g, '$1^0.29.10'),
  'Upgrade `pg` 8.11 to 8.16': (text) => text.replaceAll(/("pg": ")[~^]?8\.1[1-6]\.[^"]*/g, '$1^8.23.1'),
  'Upgrade NestJS 10': (text) =>
    text.replaceAll(/("@nestjs\/(?:common|core|platform-\w+)": ")[~^]?10\.[^"]*/g, '$1^12.9.0'),
  "Let TypeScript read the package's `exports`": (text) =>
    text.replaceAll(/("module(?:Resolution)?": ")(?:commonjs|node|node10)"/g, '$1nodenext"'),
  'Give an `id` to the starts, events and signals of jobs and steps': (text) =>
    text.replaceAll(
      '(users) => Promise.all(users.map((user) => mail.start(hf, user)))',
      `(users, job) => Promise.all(users.map((user) => mail.start(hf, user, { id: \`\${job.idempotencyKey} \${user.id}\` })))`,
    ),
  'Call functions that write through `tx`': (text) =>
    text.replaceAll("(tx) => db.query('select credit(", "(tx) => tx.query('select credit("),
  "Move the writes of a saga's code into steps": (text) =>
    text.replaceAll(/await (db\.insert\(logLines\).*)/g, 'await outside(() => $1)'),
  "Let no compensation use a random value from the saga's code": (text) =>
    text.replaceAll('const paymentId = randomUUID()', 'const paymentId = s.id()'),
  'Pass `hf` to `createLocks`': (text) => text.replaceAll('createLocks({ engine', 'createLocks(hf, { engine'),
  'Pass `tx` inside a transaction that you begin by hand': (text) =>
    text.replaceAll(/(await client\.query\('begin'\)\n.*\.start\()hf/g, '$1client'),
  'Acquire a lock before a transaction above read committed': (text) =>
    text.replaceAll(
      'hf.transaction((tx) => locks.withLock(seat, () => book(tx)), serializable)',
      'locks.withLock(seat, () => hf.transaction(book, serializable))',
    ),
  'Move the writes that a lock does not protect out of it': (text) =>
    text.replaceAll('await recordTakeover(lock.name)', 'await outside(() => recordTakeover(lock.name))'),
  'Let a leader that should run again resign': (text) =>
    text.replaceAll("'sweeper', () => sweep())", "'sweeper', (term) => sweep().then(term.resign))"),
  'Do not read `details.outsideWrite`': (text) => text.replaceAll(/^ *if \(.*\.outsideWrite\b.*\n/gm, ''),
  "Say whether a replica's `put` without a context keeps unknown fields": (text) =>
    text.replaceAll("'table', key, booking)", "'table', key, booking, { onUnknownFields: 'drop' })"),
  'Handle `REPLICA_TOO_OLD` when a removed member returns': (text) =>
    text.replaceAll(
      /^await returning\.pull\('\w+'\)$/gm,
      `$&.catch(async (error) => {
  if (error.code !== 'REPLICA_TOO_OLD') throw error
  for (const { collection, key } of error.details.records) await replica.update(hf, collection, key, (value) => value)
})`,
    ),
  'Name the scope of `once` when you erase a subject': (text) =>
    text.replaceAll(/('data\.erase', filter: \{ subject: ([^,}]+?)) \}/g, '$1, onceScope: $2 }'),
  'Do not expect a new id counter to start at 0': (text) =>
    text.replaceAll(/(run \{ instance: \d+, sequence: )\d+n/g, '$1…n'),
  'Give `holdfast id next` its keys': (text) =>
    text.replaceAll(/holdfast id next(?!.*--(?:key|multiplier|public-keys))/g, '$& --public-keys'),
  "Pass `match: 'partial'` to search for a text that is also an id or a key": (text) =>
    text.replaceAll('{ search: prefix }', "{ search: prefix, match: 'partial' }"),
  'Accept the risk before you purge a message that a saga waits for': (text) =>
    text.replaceAll(
      "action: 'dead-letters.purge', filter }",
      "action: 'dead-letters.purge', filter, acceptRisk: true }",
    ),
  'In Python, write through the connection of the step': (text) =>
    text.replaceAll('with pool.connection() as own:', 'with service.transaction() as own:'),
  'In Python, mark the temporary exceptions of your IDL': (text) =>
    text.replaceAll(
      /^service = Service\("stock", pool\.connection, token=TOKEN\)$/gm,
      '$&\nservice.retry_on(idl.Overloaded)',
    ),
  'In Python, tell `Client` which database its locks protect': (text) =>
    text.replaceAll('Client(host, port, token=TOKEN)', 'Client(host, port, token=TOKEN, fence=pool)'),
  'On SQLite, repair numbers that were stored as text, and check your divisions': (text) =>
    text.replaceAll(/total \/ (\$\{count\})/g, 'total / cast($1 as real)'),
}

/** Applies every edit to a page, a program or a command. */
export const upgraded = (text: string): string =>
  Object.values(EDITS).reduce((done, edit) => edit(done), text)

/** The commands that the changelog tells operators to run on each store before they deploy. */
export const deployCommands = (): string[] => changelogSteps().flatMap(({ commands }) => commands)
