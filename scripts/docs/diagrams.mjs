/** Draws the sequence diagrams that open the problem pages: for each problem, the failure and its remedy. */
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { root } from '../tool.mjs'

/**
 * A diagram is a title, three participants, its steps and its result. A step is `1>2 text` for a message from the
 * first participant to the second, `1x2 text` for a message that fails, or `1 text` for a note.
 */
const DIAGRAMS = {
  hunt: [
    [
      'Tests send one request at a time',
      'Test|Server|Database',
      ['1>2 withdraw 30', '2>3 read 100, write 70', '1>2 withdraw 30', '2>3 read 70, write 40'],
      'The test passes. The race ships.',
    ],
    [
      'hunt interleaves them',
      'Request A|Database|Request B',
      ['1>2 read 100', '3>2 read 100', '3>2 write 70', '1>2 write 70'],
      'Found: 70 instead of 40, with both lines.',
    ],
  ],
  'row-lock': [
    [
      'Read, then write',
      'Request A|Database|Request B',
      ['1>2 read 100', '3>2 read 100', '1>2 write 100 - 10', '3>2 write 100 - 20'],
      'The balance is 80. One update is lost.',
    ],
    [
      'With a row lock',
      'Request A|Database|Request B',
      ['1>2 lock, read 100', '3 waits', '1>2 write 90, commit', '3>2 read 90, write 70'],
      'The balance is 70.',
    ],
  ],
  version: [
    [
      'The last save wins',
      'Ann|Database|Ben',
      ['1>2 load the form', '3>2 load the form', '1>2 save a new price', '3>2 save the old price'],
      "Ann's change is lost.",
    ],
    [
      'With a version',
      'Ann|Database|Ben',
      ['1>2 load version 7', '3>2 load version 7', '1>2 save if still 7', '3x2 save if still 7'],
      'Ben sees a conflict, and reloads.',
    ],
  ],
  once: [
    [
      'The client retries',
      'Client|Server|Database',
      ['1>2 place order', '2>3 insert order', '2x1 reply is lost', '1>2 place order', '2>3 insert order'],
      'Two orders, and two charges.',
    ],
    [
      'With an idempotency key',
      'Client|Server|Database',
      [
        '1>2 order, key k',
        '2>3 order + k + reply',
        '2x1 reply is lost',
        '1>2 order, key k',
        '3>2 stored reply',
      ],
      'One order, and the same reply.',
    ],
  ],
  outbox: [
    [
      'Commit, then publish',
      'Shop|Database|Kitchen',
      ['1>2 commit order', '1 crashes', '1x3 event is never sent', '3 waits'],
      'The order exists. Nobody cooks it.',
    ],
    [
      'With an outbox and inbox',
      'Shop|Database|Kitchen',
      ['1>2 order + event', '1 crashes', '2>3 event, at least once', '3>2 ticket + event id'],
      'One ticket. Duplicates are dropped.',
    ],
  ],
  saga: [
    [
      'Calls in a row',
      'Stock|Checkout|Payments',
      ['2>1 reserve', '2 crashes', '2x3 never charged', '2x1 never released'],
      'The stock stays reserved.',
    ],
    [
      'With a saga',
      'Stock|Checkout|Payments',
      ['2>1 reserve', '2 crash, restart', '2x3 charge: declined', '2>1 compensate'],
      'The stock is released.',
    ],
  ],
  'two-phase': [
    [
      'Two commits',
      'Orders|Application|Payments',
      ['2>1 write', '2>3 write', '2>1 commit', '2 crashes', '2x3 rolled back'],
      'An order without a payment.',
    ],
    [
      'With two-phase commit',
      'Orders|Application|Payments',
      ['2>1 write', '2>3 write, prepare', '2>1 commit + decision', '2 crashes', '2>3 recovery commits'],
      'Both databases commit.',
    ],
  ],
  fence: [
    [
      'A lock that expires',
      'Holder A|Database|Holder B',
      ['1 locks, pauses', '3 takes over', '3>2 write', '1>2 resumes, writes'],
      'The stale holder overwrites the new one.',
    ],
    [
      'With a fencing token',
      'Holder A|Database|Holder B',
      ['1 token 33, pauses', '3 token 34', '3>2 write with 34', '1x2 write with 33'],
      'The database refuses the stale holder.',
    ],
  ],
  replica: [
    [
      'The newer timestamp wins',
      'Berlin|Network|Paris',
      ['2 is down', '1 adds milk', '3 adds bread', '3>1 cart, 12:01'],
      'The milk is lost, and nobody knows.',
    ],
    [
      'With version vectors',
      'Berlin|Network|Paris',
      ['2 is down', '1 adds milk', '3 adds bread', '3>1 cart, has not seen the milk'],
      'The conflict is detected and merged.',
    ],
  ],
  id: [
    [
      'Ids from a sequence',
      'Competitor|Shop|Database',
      ['3>2 1041', '2>1 Monday: 1041', '3>2 1587', '2>1 Friday: 1587'],
      'The ids reveal 546 orders.',
    ],
    [
      'With permuted ids',
      'Competitor|Shop|Database',
      ['3>2 1041', '2>1 ORD_7hQ2…', '3>2 1587', '2>1 ORD_Bx9k…'],
      'The ids look unrelated.',
    ],
  ],
}

const [WIDTH, TOP, ROW, LANES] = [336, 92, 30, [56, 168, 280]]
const [RED, GREEN, INK] = ['#cf222e', '#0f766e', '#1f2328']

const folder = join(root, 'docs/images/diagrams')
mkdirSync(folder, { recursive: true })
for (const [name, [failure, remedy]] of Object.entries(DIAGRAMS)) {
  writeFileSync(join(folder, `${name}-failure.svg`), draw(failure, RED, '#ffebe9'))
  writeFileSync(join(folder, `${name}-remedy.svg`), draw(remedy, GREEN, '#dff5f1'))
}

function draw([title, participants, steps, result], color, fill) {
  const bottom = TOP + steps.length * ROW - 10
  const lanes = participants
    .split('|')
    .flatMap((name, index) => [
      `<path d="M${LANES[index]} 62V${bottom}" stroke="#d1d9e0"/>`,
      `<text x="${LANES[index]}" y="55" font-weight="bold">${name}</text>`,
    ])
  return `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${WIDTH} ${bottom + 46}" width="${WIDTH}" height="${bottom + 46}"
  font-family="Helvetica, Arial, sans-serif" font-size="12" text-anchor="middle" fill="${INK}">
<title>${title}. ${result}</title>
<rect x=".5" y=".5" width="${WIDTH - 1}" height="${bottom + 45}" rx="8" fill="#fff" stroke="#d1d9e0"/>
<text x="${WIDTH / 2}" y="26" font-size="14" font-weight="bold" fill="${color}">${title}</text>
${[...lanes, ...steps.flatMap((step, index) => drawStep(step, TOP + index * ROW))].join('\n')}
<rect x="10" y="${bottom + 8}" width="${WIDTH - 20}" height="28" rx="5" fill="${fill}"/>
<text x="${WIDTH / 2}" y="${bottom + 26}" font-size="13" fill="${color}">${result}</text>
</svg>
`
}

function drawStep(step, y) {
  const [, from, kind, to, text] = /^(\d)(?:([>x])(\d))? (.*)$/.exec(step)
  const x = LANES[from - 1]
  if (kind === undefined)
    return [
      `<rect x="${x - 51}" y="${y - 17}" width="102" height="21" rx="4" fill="#fff8c5"/>`,
      `<text x="${x}" y="${y - 2}">${text}</text>`,
    ]
  const sign = Math.sign(to - from)
  const end = LANES[to - 1] - sign * (kind === 'x' ? 9 : 1)
  const head =
    kind === 'x'
      ? `m-4 -4l8 8m0 -8l-8 8" stroke="${RED}`
      : `m${-sign * 7} -4l${sign * 7} 4l${-sign * 7} 4" stroke="${INK}`
  return [
    `<path d="M${x} ${y}H${end}${head}" fill="none" stroke-width="1.3"/>`,
    `<text x="${(x + LANES[to - 1]) / 2}" y="${y - 7}">${text}</text>`,
  ]
}
