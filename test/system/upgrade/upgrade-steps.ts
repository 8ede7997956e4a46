/**
 * What a team does when it upgrades. The tests change nothing else in the previous release's programs, and
 * upgrade-steps.test.ts checks that these steps are exactly those of the changelog.
 */
import { changelogSteps } from './changelog.ts'

/** The key is the step's heading in the changelog. Its function must make the change that the step's `diff` shows. */
export const EDITS: Readonly<Record<string, (text: string) => string>> = {
  'Use Node 26 and Python 3.14': (text) => text.replace(/^FROM node:\d+/gm, 'FROM node:26'),
  'Replace `--store embedded-postgres` with `--store temporary`': (text) =>
    text.replaceAll('--store embedded-postgres', '--store temporary'),
  'Give `once` a `scope`': (text) =>
    text
      // The import of the same program, which ends with its code block.
      .replaceAll(
        /import \{ (?=[^}]*\} from 'holdfast'(?:(?!```).)*\.once\(\{ idempotencyKey)/gs,
        '$&ALL_CALLERS, ',
      )
      .replaceAll('.once({ idempotencyKey', '.once({ scope: ALL_CALLERS, idempotencyKey'),
  'Open an SQLite file with only one library': (text) =>
    text.replaceAll(/from 'holdfast'(\n.*)`sqlite:\$\{(\w+)\.name\}`/g, "from 'holdfast/sqlite'$1$2"),
  'Repeat an erasure that is incomplete': (text) =>
    text.replaceAll(
      /if \(\((await .*'data\.erase'.*)\)\.skipped\.length > 0\) await (.*)/g,
      '$1.catch(() => $2)',
    ),
  'Rewrite cron expressions from AWS': (text) => text.replaceAll(/('(?:[\w*,/-]+ ){4})\? \*'/g, "$1*'"),
  'Name the public keys of ids': (text) =>
    text
      .replace(/\b(feistel|multiplicative)\(\)/g, "$1('public')")
      .replace(/(Counter\([^)]*\), \{ instance: \d+) \}/g, "$1, permutation: multiplicative('public') }"),
  'Wait for the stored key before you decode ids': (text) =>
    text.replace(/^const ids = createIdGenerator\(hf\)$/gm, '$&\nawait ids.ready()'),
  "Pass a context to a replica's write under a merge function": (text) =>
    text.replaceAll("'offer', key, offer)", "'offer', key, offer, { context })"),
  "Drop a replica's undeclared fields explicitly": (text) =>
    text.replaceAll('withoutFax)', "withoutFax, { onUnknownFields: 'drop' })"),
  'Allow plain text for a service of `serve`': (text) =>
    text.replace(
      /("url": "(?:http|thrift):\/\/(?!localhost|127\.)[^"]*",)( "token")/g,
      '$1 "allowPlaintext": true,$2',
    ),
  'Search by the text of a date from your driver': (text) =>
    text.replaceAll("'slot', { starts: row.starts })", "'slot', { starts: row.starts_text })"),
  'Write through `tx` in callbacks': (text) =>
    text.replaceAll('hf.transaction((tx) => db.insert(', 'hf.transaction((tx) => tx.insert('),
  'Pass `tx` inside your own transactions': (text) =>
    text.replaceAll(/(db\.transaction\(\(tx\) => \w+\.start\()hf/g, '$1tx'),
  "Accept the risks of an operator's command": (text) =>
    text.replaceAll(/npx holdfast sagas (?:abandon|compensate) \S+/g, '$& --accept-risk'),
  'Enable the shutdown hooks of a NestJS worker': (text) =>
    text.replace(/^await NestFactory\.createApplicationContext\(\w+\)$/gm, '($&).enableShutdownHooks()'),
  "Give each service's consumer its own name on RabbitMQ": (text) =>
    text.replaceAll("consumer('notify', sendText)", "consumer('notify-by-text', sendText)"),
  'Shorten a schema name of more than 63 bytes': (text) =>
    text.replaceAll(/(?<=schema = ')[^']+/g, (name) =>
      Buffer.from(name).toString('utf8', 0, 63).replace('\ufffd', ''),
    ),
  "Say that a consumer with another's code is new": (text) =>
    text.replaceAll('consumer(region, handlers)', "consumer(region, handlers, { from: 'earliest' })"),
  "Keep large data out of a saga's results and signals": (text) =>
    text.replaceAll('() => renderVideo(order))', '() => renderVideo(order).then(upload))'),
  "Import Kafka's requests from the driver's subpath": (text) =>
    text.replaceAll(
      "import * as driver from '@platformatic/kafka'",
      [
        "import { Connection } from '@platformatic/kafka'",
        "import * as apis from '@platformatic/kafka/apis'",
        'const driver = { Connection, ...apis }',
      ].join('\n'),
    ),
}

/** Applies every edit to a page, a program or a command. */
export const upgraded = (text: string): string =>
  Object.values(EDITS).reduce((done, edit) => edit(done), text)

/** The commands that the changelog tells operators to run on each store before they deploy. */
export const deployCommands = (): string[] => changelogSteps().flatMap(({ commands }) => commands)
