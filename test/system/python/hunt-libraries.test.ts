/**
 * Runs `holdfast hunt` beside libraries in Python that start threads, that cannot be adapted, or that own the view.
 * @module-tag slow
 */
import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname } from 'node:path'
import { expect, it } from 'vitest'
import type { HuntFinding } from '../../../devtools/src/hunt/search/findings/finding.ts'
import { unwrapped } from '../../../devtools/test/cli/hunt/project.ts'
import { paymentStub, QUICK, shop } from '../../../devtools/test/cli/hunt/shops.ts'
import { python } from './python.ts'

/** A Flask application with its test. `withdraw` loses an update, and `handler` is the body of its only route. */
const application = (setup: string, handler = 'withdraw()') => `
import os, queue, sys, threading, time
sys.path.append(os.path.abspath("site-packages"))
import flask, psycopg2
app, db = flask.Flask(__name__), psycopg2.connect(os.environ["DATABASE_URL"])
db.autocommit = True
def withdraw():
    cursor = db.cursor()
    cursor.execute("select balance from account where id = 1")
    cursor.execute("update account set balance = %s where id = 1", [cursor.fetchone()[0] - 30])
IS_FORK = lambda test=os.getpid(): os.getpid() != test
${setup}
@app.post("/withdraw")
def route():
    ${handler}
    return {}
db.cursor().execute("update account set balance = 100")
assert app.test_client().post("/withdraw").status_code == 200
`

async function hunted(program: string, files: Record<string, string> = {}, options: string[] = []) {
  const { run, folder, rows } = await shop()
  for (const [name, text] of Object.entries({ 'app.py': program, ...files })) {
    mkdirSync(dirname(folder.file(name)), { recursive: true })
    writeFileSync(folder.file(name), text)
  }
  const result = await run([...QUICK, ...options, '--', python, 'app.py'])
  const { races = [], remarks = [] } = JSON.parse(result.out || '{}')
  return { ...result, rows, races: races as HuntFinding[], remarks: JSON.stringify(remarks) }
}

const LOST_UPDATE = [{ difference: expect.stringContaining('70 instead of 40') }]

const telemetry = (start: string) => ({
  'site-packages/telemetry.py': `
import os, threading, time
owner = None
def flush():
    while True:
        time.sleep(1)
def start():
    global owner
    if owner != os.getpid():
        owner = os.getpid()
        threading.Thread(target=flush, daemon=True).start()
def report():
    pass
${start}`,
})

const OPENTELEMETRY = `
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
provider = TracerProvider()
provider.add_span_processor(BatchSpanProcessor(InMemorySpanExporter()))`
const LISTENER = `
import logging, logging.handlers
records = queue.Queue()
logging.handlers.QueueListener(records, logging.NullHandler()).start()
logging.getLogger().addHandler(logging.handlers.QueueHandler(records))
time.sleep(0.1)`
const SENTRY = `
import http.server, sentry_sdk
class Collector(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        self.send_response(200)
        self.end_headers()
    def log_message(self, *_): pass
collector = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Collector)
threading.Thread(target=collector.serve_forever, daemon=True).start()
sentry_sdk.init(f"http://key@127.0.0.1:{collector.server_port}/1", release="1", auto_enabling_integrations=False)`
const CAPTURE = 'sentry_sdk.capture_message("paid")'

it.each([
  [
    'a hook of the fork',
    'telemetry',
    'import telemetry',
    'telemetry.report()',
    'start()\nos.register_at_fork(after_in_child=start)',
  ],
  ['the request', 'telemetry', 'import telemetry', 'telemetry.report()', '    start()'],
  ['OpenTelemetry', 'opentelemetry', OPENTELEMETRY, 'provider.get_tracer("").start_span("pay").end()', ''],
  ['a QueueListener', 'logging', LISTENER, 'logging.error("paid")', ''],
  ["Sentry's first event", 'sentry_sdk', SENTRY, CAPTURE, ''],
  ['an earlier event of Sentry', 'sentry_sdk', `${SENTRY}\n${CAPTURE}\nsentry_sdk.flush()`, CAPTURE, ''],
])('confirms a race beside a daemon thread that %s has started', async (_, library, setup, report, start) => {
  const options = library === 'sentry_sdk' ? ['--allow', 'localhost'] : []
  const program = application(setup, `${report}; withdraw()`)
  const { races, remarks, all } = await hunted(program, telemetry(start), options)
  expect(races, all).toMatchObject(LOST_UPDATE)
  expect(remarks).toContain(`did not wait for a daemon thread of ${library}`)
})

it('still refuses with --allow localhost a port that listened before the hunt', async () => {
  const tunnel = await paymentStub()
  const program = application(
    'import urllib.request',
    `urllib.request.urlopen("http://${tunnel.host}"); withdraw()`,
  )
  const { code, all } = await hunted(program, {}, ['--allow', 'localhost'])
  expect(code, all).toBe(2)
  expect(all).toContain(`--allow localhost,${tunnel.host} --`)
  expect(tunnel.calls).toBe(1)
})

const LATER = `
def later():
    time.sleep(0.5)
    withdraw()
def begin(thread):
    thread.daemon = True
    thread.start()
    if not IS_FORK():
        thread.join()`

it.each(['threading.Thread(target=later)', 'threading.Timer(0.5, withdraw)'])(
  "waits for the application's own daemon %s",
  async (thread) => {
    const { races, all } = await hunted(application(LATER, `begin(${thread})`))
    expect(races, all).toMatchObject(LOST_UPDATE)
  },
)

const WORKER = `
import queue, threading
tasks = queue.Queue()
def work():
    while True:
        tasks.get()()
        tasks.task_done()
threading.Thread(target=work, daemon=True).start()`

it.each([
  ['the application', WORKER],
  ['a library', 'from worker import tasks'],
])('has no verdict if a request awaits a worker of %s that the fork has lost', async (_, setup) => {
  const program = application(`${setup}\ntime.sleep(0.1)`, 'tasks.put(withdraw); tasks.join()')
  const { code, all } = await hunted(program, { 'site-packages/worker.py': WORKER })
  expect(code, all).toBe(2)
  expect(unwrapped(all)).toMatch(/hands work to another thread.*Threads do not survive a fork/)
})

it('names the thread of the application that never ends', async () => {
  const start = 'threading.Thread(target=lambda: time.sleep(3600), name="poller", daemon=True).start()'
  const { code, all } = await hunted(application('', `withdraw(); ${start}`))
  expect(code, all).toBe(2)
  expect(unwrapped(all)).toContain('the thread "poller"')
  expect(unwrapped(all)).not.toContain('survive a fork')
})

it("names the library if a fork cannot leave the test's transaction, and has no verdict", async () => {
  const { code, all } = await hunted(
    application('import sqlalchemy.orm\ndel sqlalchemy.orm.session._sessions'),
  )
  expect(code, all).toBe(2)
  expect(unwrapped(all)).toMatch(/NO VERDICT: cannot adapt to sqlalchemy \d+\.\d+.*ImportError.*_sessions/)
  expect(unwrapped(all)).not.toMatch(/does not respond|survive a fork/)
})

it('goes on without the clock and without a library that it cannot adapt', async () => {
  const { races, remarks, all } = await hunted(
    application('import cachelib.simple\nsys.modules["ctypes"] = None'),
    {
      'cachelib/__init__.py': '__version__ = "99.0"',
      'cachelib/simple.py': '',
    },
  )
  expect(races, all).toMatchObject(LOST_UPDATE)
  expect(all.match(/cannot adapt to cachelib 99\.0 \(AttributeError/g)).toHaveLength(1)
  expect(remarks).toMatch(/cannot adapt to Python 3\.\d+.*clock/)
})

it('stops if it cannot redirect a driver, even if the application catches the error', async () => {
  const program = `try:\n    import psycopg\nexcept Exception:\n    pass\n${application('')}`
  const { code, all, rows } = await hunted(program, { 'psycopg.py': '__version__ = "99.0"' })
  expect(code, all).toBe(2)
  expect(all.replace(/\s+/g, ' ')).toContain('cannot adapt to psycopg 99.0 (AttributeError')
  expect(await rows('select balance from account')).toEqual([{ balance: 100 }])
})

it('names the class and the file of each inherited view', async () => {
  const { races, err, all } = await hunted(
    `import os, django, psycopg
from django.conf import settings
given = psycopg.conninfo.conninfo_to_dict(os.environ["DATABASE_URL"])
names = {"NAME": "dbname", "USER": "user", "PASSWORD": "password", "HOST": "host", "PORT": "port"}
database = {"ENGINE": "django.db.backends.postgresql", **{name: given.get(key, "") for name, key in names.items()}}
settings.configure(ROOT_URLCONF="views", ALLOWED_HOSTS=["*"], SECRET_KEY="key", DATABASES={"default": database},
    REST_FRAMEWORK={"UNAUTHENTICATED_USER": None, "DEFAULT_AUTHENTICATION_CLASSES": []})
django.setup()
from django.db import connection
from django.test import Client
connection.cursor().execute("""drop table if exists note, card; create table note (id int primary key, title text, body text);
    insert into note values (1, 'old', 'old'); create table card as table note""")
for path in ("/notes/1", "/cards/1"):
    for field in ("title", "body"):
        assert Client().patch(path, {field: "new"}, content_type="application/json").status_code == 200
`,
    {
      'views.py': `from django.db import models
from django.urls import path
from rest_framework import serializers, viewsets
${['Note', 'Card']
  .map(
    (name) => `class ${name}(models.Model):
    title, body = models.TextField(), models.TextField()
    class Meta:
        app_label, db_table = "shop", "${name.toLowerCase()}"
class ${name}Serializer(serializers.ModelSerializer):
    class Meta:
        model, fields = ${name}, "__all__"
class ${name}ViewSet(viewsets.ModelViewSet):
    queryset, serializer_class = ${name}.objects.all(), ${name}Serializer`,
  )
  .join('\n')}
urlpatterns = [path(f"{name}/<int:pk>", view.as_view({"patch": "partial_update"})) for name, view in (("notes", NoteViewSet), ("cards", CardViewSet))]
`,
    },
  )
  const places = races.map(({ remedy }) => / at (.*?) \(/.exec(remedy)?.[1]).sort()
  expect(places, all).toEqual(['views.py:11 in NoteViewSet', 'views.py:20 in CardViewSet'])
  expect(err).toContain('at views.py:11 in NoteViewSet')
  expect(all).not.toContain('rest_framework')
})
