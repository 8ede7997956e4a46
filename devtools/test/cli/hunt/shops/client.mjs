// Calls each endpoint of the shop. With the argument "login", it first signs in as a browser would.
const jar = {}
async function call(method, path) {
  const headers = {
    cookie: Object.entries(jar)
      .map((pair) => pair.join('='))
      .join('; '),
    'x-csrftoken': jar.csrftoken ?? '',
  }
  const response = await fetch(process.env.APP_URL + path, { method, headers })
  for (const line of response.headers.getSetCookie()) jar[line.split('=')[0]] = line.split(/[=;]/)[1]
  if (!response.ok) throw new Error(`${path}: ${response.status} ${await response.text()}`)
}
if (process.argv[2] === 'login') for (const method of ['GET', 'POST']) await call(method, '/login')
for (const path of ['/withdraw', '/signup', '/reserve', '/transfer/1/2', '/transfer/2/1', '/view'])
  await call('POST', path)
