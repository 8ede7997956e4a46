/** Draws the plots of the performance page from results.json. It measures nothing, and needs no packages. */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'

const { setup, rows } = JSON.parse(readFileSync(new URL('results.json', import.meta.url), 'utf8'))

/** For each file: the benchmark, its metric and the title. */
const PLOTS = {
  'messages/live': ['messages', 'live perSecond', 'Publish and handle messages'],
  'messages/drain': ['messages', 'drain perSecond', 'Drain a backlog of messages'],
  'messages/latency': ['messages', 'latency p50', 'Median latency, one message a second'],
  'messages/idle': ['messages', 'idle roundTrips', 'Round trips of 13 idle consumers', 'lower'],
  'sagas/empty': ['saga', '3 trivial steps, 64 at a time', 'Sagas of 3 empty steps, 64 at a time'],
  'sagas/single': ['saga', '3 trivial steps, 1 at a time', 'Sagas of 3 empty steps, 1 at a time'],
  'sagas/rows': ['saga', '3 row steps, 64 at a time', 'Sagas of 3 writing steps, 64 at a time'],
  'sagas/waiting': ['saga', '3 waiting steps, 100 at a time', '3 steps of 100 ms, 100 sagas at once'],
  'jobs/fleet-24': ['jobs', 'fleet of 24, 0 ms added', '24 jobs of 2 s on 24 workers'],
  'jobs/backlog': ['jobs', 'backlog, 0 ms added', 'A backlog of empty jobs'],
  'jobs/backlog-distant': ['jobs', 'backlog, 2 ms added', 'A backlog, 2 ms per round trip'],
  'jobs/single': ['jobs', 'single starts', 'Jobs that are started one by one'],
  'locks/redis': ['locks', 'redis, uncontended', 'Locks in Redis, 1 client'],
  'locks/postgres': ['locks', 'postgres, uncontended', 'Locks in PostgreSQL, 1 client'],
  'two-phase/single': ['two-phase', 'two-phase, 1 at a time', 'Two-phase commits, 1 at a time'],
  'two-phase/many': ['two-phase', 'two-phase, 16 at a time', 'Two-phase commits, 16 at a time'],
  'replicas/first-time': ['replicas', 'first sync: time', 'First sync of 100,000 records'],
  'replicas/first-memory': ['replicas', 'first sync: memory', 'Memory of a first sync'],
  'replicas/changes-time': ['replicas', '100 changes: time', 'A pull of 100 changes'],
  'replicas/idle-time': ['replicas', 'idle: time', 'A pull without changes'],
}

/** For each unit that is not a rate: its name. Less of it is better. */
const COSTS = { ms: 'milliseconds', MiB: 'MiB', µs: 'microseconds' }

const LABELS = {
  holdfast: 'Holdfast',
  'holdfast (batches)': 'Holdfast, batches',
  'holdfast (retention running)': 'Holdfast, pruning',
  'holdfast (Drizzle)': 'Holdfast + Drizzle',
  'holdfast (Prisma)': 'Holdfast + Prisma',
  'holdfast, log in a participant': 'Holdfast',
  'holdfast, log apart': 'Holdfast, log apart',
  'holdfast (plain write)': 'Holdfast, plain write',
  'graphile-worker (marker)': 'Graphile + marker',
  'pg-boss (transactional)': 'pg-boss, transaction',
  'holdfast (limit)': 'Holdfast, limit',
  'holdfast (limit per key)': 'Holdfast, per key',
  'graphile-worker': 'Graphile Worker',
  'graphile-worker (limit per key)': 'Graphile, per key',
  'graphile-worker (local queue)': 'Graphile, local queue',
  'bullmq (postgres)': 'BullMQ, PostgreSQL',
  'bullmq (redis)': 'BullMQ, Redis',
  'PouchDB, batches of 2,000': 'PouchDB, batches',
  'pg-boss (notify)': 'pg-boss',
  'pg-boss (ordered)': 'pg-boss, ordered',
  dbos: 'DBOS',
  control: 'bare SQL',
  'by hand': 'bare SQL',
  'by hand, log in a participant': 'bare SQL',
  'by hand, log apart': 'bare SQL, log apart',
  'by hand with receipts, log in a participant': 'SQL + receipts',
  'by hand with receipts, log apart': 'SQL + receipts, apart',
  'holdfast, with a fenced write': 'Holdfast + write',
  'lease by hand, with a fenced write': 'bare SQL + write',
  'two UPDATEs by hand': 'bare SQL',
  'SET NX, Lua release': 'bare SET NX',
  'node-redlock': 'redlock',
  'advisory lock (no token, not durable)': 'advisory lock',
}

/** Two plots fit side by side in a page, and one fits on a phone. */
const [WIDTH, MARGIN, BAR_LEFT, BAR_WIDTH, TOP, ROW] = [336, 14, 156, 117, 56, 24]

for (const [file, [bench, metric, title, better]] of Object.entries(PLOTS)) {
  if (!rows.some((row) => row.bench === bench)) {
    console.error(`${file}.svg is not drawn; run "npm run bench -- ${bench} --save"`)
    continue
  }
  const bars = rows.filter((row) => row.bench === bench && row.metric === metric)
  if (bars.length === 0) throw new Error(`results.json has no "${metric}" of the benchmark ${bench}`)
  const path = new URL(`../docs/images/bench/${file}.svg`, import.meta.url)
  mkdirSync(new URL('.', path), { recursive: true })
  writeFileSync(path, draw(title, bars, better))
}

const timeline = rows.filter(({ bench, metric }) => bench === 'overload' && metric.startsWith('second '))
if (timeline.length === 0) console.error('overload.svg is not drawn; run "npm run bench -- overload --save"')
else writeFileSync(new URL('../docs/images/bench/overload.svg', import.meta.url), drawRush(timeline))

/** Draws a line for each system through its median of each second, and shades the rush. */
function drawRush(points) {
  const [left, right, bottom] = [40, WIDTH - MARGIN, TOP + 130]
  const lineOf = (name) => points.filter(({ system }) => system === name)
  const seconds = lineOf('pg').length
  const most = 50 * Math.ceil(Math.max(...points.map(({ median }) => median), 1) / 50)
  const xOf = (second) => Math.round(left + (second / seconds) * (right - left))
  const yOf = (rate) => Math.round(bottom - (rate / most) * (bottom - TOP))
  const inRush = lineOf('pg').map(({ metric }) => metric.endsWith('rush'))
  const [from, to] = [inRush.indexOf(true), inRush.lastIndexOf(true) + 1]
  const label = (x, y, anchor, text) =>
    `<text x="${x}" y="${y}" text-anchor="${anchor}" font-size="12" fill="#59636e">${text}</text>`
  const shapes = [
    `<rect x="${xOf(from)}" y="${TOP}" width="${xOf(to) - xOf(from)}" height="${bottom - TOP}" fill="#f0f2f5"/>`,
    label(xOf((from + to) / 2), bottom - 8, 'middle', 'rush'),
    ...[0, most / 2, most].flatMap((rate) => [
      `<path d="M${left} ${yOf(rate)}H${right}" stroke="#d1d9e0"/>`,
      label(left - 6, yOf(rate) + 4, 'end', rate),
    ]),
    ...[0, from, to].map((second) => label(xOf(second), bottom + 16, 'middle', `${second} s`)),
    label(right, bottom + 16, 'end', `${seconds} s`),
    ...['pg', 'holdfast'].flatMap((system, index) => {
      const style = `fill="none" stroke="${colorOf(system)}" stroke-width="2"`
      const line = lineOf(system).map(({ median }, second) => `${xOf(second + 0.5)},${yOf(median)}`)
      const y = bottom - 16 - 18 * index
      return [
        `<polyline points="${line.join(' ')}" ${style}/>`,
        `<path d="M${right - 76} ${y}h16" ${style}/>`,
        `<text x="${right - 54}" y="${y + 4}">${LABELS[system] ?? system}</text>`,
      ]
    }),
  ]
  return frame('Before, during and after a rush', 'commits per second', bottom + 28, shapes)
}

function colorOf(system) {
  return /^holdfast/i.test(system) ? '#4f56d3' : '#afb8c1'
}

function draw(title, bars, better = bars[0].unit in COSTS ? 'lower' : 'higher') {
  const most = Math.max(...bars.flatMap(({ runs }) => runs))
  const xOf = (value) => Math.round(BAR_LEFT + (value / most) * BAR_WIDTH)
  const sorted = bars.toSorted((a, b) => (better === 'higher' ? b.median - a.median : a.median - b.median))
  const shapes = sorted.flatMap(({ system, median, runs }, index) => {
    const y = TOP + index * ROW
    const shown = median >= 10 ? Math.round(median).toLocaleString('en') : median.toFixed(1)
    const end = xOf(Math.max(...runs))
    return [
      `<text x="${MARGIN}" y="${y + 12}">${LABELS[system] ?? system}</text>`,
      `<rect x="${BAR_LEFT}" y="${y}" width="${Math.max(1, xOf(median) - BAR_LEFT)}" height="16" rx="2" fill="${colorOf(system)}"/>`,
      `<path d="M${xOf(Math.min(...runs))} ${y + 8}H${end}" stroke="#1f2328"/>`,
      `<text x="${end + 6}" y="${y + 12}">${shown}</text>`,
    ]
  })
  const height = TOP + bars.length * ROW + 6
  const unit = COSTS[bars[0].unit] ?? 'per second'
  return frame(title, `${unit} on ${setup.cores} cores, ${better} is better`, height, shapes)
}

function frame(title, subtitle, height, shapes) {
  return `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${WIDTH} ${height}" width="${WIDTH}" height="${height}"
  font-family="Helvetica, Arial, sans-serif" font-size="13" fill="#1f2328">
<title>${title}</title>
<rect x=".5" y=".5" width="${WIDTH - 1}" height="${height - 1}" rx="8" fill="#fff" stroke="#d1d9e0"/>
<text x="${MARGIN}" y="25" font-size="14" font-weight="bold">${title}</text>
<text x="${MARGIN}" y="43" font-size="12" fill="#59636e">${subtitle}</text>
${shapes.join('\n')}
</svg>
`
}
