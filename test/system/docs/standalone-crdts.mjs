/** The door and the bar of a pub merge their states without a database. replicas-guide.e2e.test.ts runs this. */
import { createHybridClock, gCounter, lastWriterWins, pnCounter } from 'holdfast/replica'

const status = lastWriterWins()
const kinds = { status, visits: gCounter, guests: pnCounter }

// 1. Each writer needs a name that no other writer has, also after a restart that loses its state.
function open(place) {
  const name = `${place}-${crypto.randomUUID()}`
  const state = { status: status.empty, visits: gCounter.empty, guests: pnCounter.empty }
  return { name, clock: createHybridClock({ replica: name }), state }
}
const [door, bar] = [open('door'), open('bar')]

// 2. States are immutable. Each change returns a new state.
function setStatus({ state, clock }, value) {
  state.status = status.write(state.status, clock.tick(), value)
}
function arrive({ state, name }, people) {
  state.visits = gCounter.increment(state.visits, name, people)
  state.guests = pnCounter.add(state.guests, name, people)
}
function leave({ state, name }, people) {
  state.guests = pnCounter.add(state.guests, name, -people)
}

// 3. Send whole states as JSON. They may arrive late, twice, or out of order.
function send(from, to) {
  for (const [field, kind] of Object.entries(kinds)) {
    const json = JSON.stringify(kind.encode(from.state[field]))
    to.state[field] = kind.merge(to.state[field], kind.decode(JSON.parse(json)))
  }
  // The next write must be later than the received one, even if this machine's clock is behind.
  if (to.state.status !== null) to.clock.observe(to.state.status.stamp)
}

setStatus(door, 'open')
arrive(door, 4)
arrive(bar, 2)
send(door, bar)
setStatus(bar, 'last orders')
leave(bar, 3)
send(door, bar)
send(bar, door)
for (const { state } of [door, bar])
  console.log(
    `${state.status.value}: ${gCounter.total(state.visits)} visits, ${pnCounter.total(state.guests)} guests`,
  )
