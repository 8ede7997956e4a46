/** Lowers the 300 s after which Node's `fetch` gives up to half a second, for the whole process. */
await fetch('data:,') // creates the global dispatcher
for (const name of ['undici.globalDispatcher.1', 'undici.globalDispatcher.2'].map(Symbol.for)) {
  const Agent = globalThis[name]?.constructor
  if (Agent?.name === 'Agent') globalThis[name] = new Agent({ headersTimeout: 500, bodyTimeout: 500 })
}
