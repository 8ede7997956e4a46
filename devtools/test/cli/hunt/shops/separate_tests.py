"""Each test has its own row and token, and calls one route. FRAMEWORK selects the web framework."""
import datetime, json, os, secrets, time
import psycopg2, pytest

db = psycopg2.connect(os.environ["DATABASE_URL"])
db.autocommit = True
TEST_PID = os.getpid()


def query(sql, *values):
    with db.cursor() as cursor:
        cursor.execute(sql, values)
        return cursor.fetchone()


def handle(action, key, token, body):
    if action == "login":
        return 200 if query("select token from monitor where id = %s", key) else 404
    if action == "ping":
        return 200 if query("update monitor set pings = pings + 1 where id = %s and token = %s returning 1", key, token) else 404
    if action == "expiring" and max(time.time(), datetime.datetime.now().timestamp()) > body["until"]:
        return 410
    if action == "locked" and not cache.add(key, True):
        return 409
    owner = secrets.token_hex()
    if action == "owned" and cache.get_or_set(key, owner) != owner:
        return 409
    if action == "memoized":
        cache.get_or_set(key, lambda: owner)
    row = query("select pings from monitor where id = %s and token = %s", key, token)
    if row:
        query("update monitor set name = %s, pings = %s where id = %s returning 1", body["name"], row[0] + (action != "rename"), key)
    if action in ("locked", "owned"):
        cache.delete(key)
    if action == "expiring" and os.getpid() == TEST_PID and os.path.exists("recorded"):
        time.sleep(30)  # Lets the request expire after hunt has captured the process, but before it is replayed.
    return 200 if row else 404


if os.environ["FRAMEWORK"] == "django":
    import django.conf, django.http, django.test, django.urls
    from django.core.cache import cache

    def view(request, action, key):
        return django.http.JsonResponse({}, status=handle(action, key, request.headers["authorization"], json.loads(request.body)))

    django.conf.settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"])
    django.setup()
    urlpatterns = [django.urls.path("<action>/<key>", view)]
    post = lambda path, json, headers: django.test.Client().post(path, json, "application/json", headers=headers)
elif os.environ["FRAMEWORK"] == "ninja":
    import django.conf

    django.conf.settings.configure(ROOT_URLCONF=__name__)
    django.setup()
    import ninja.testing

    def router_of(action):
        router = ninja.Router()

        @router.post("/{key}")
        def view(request, key):
            return django.http.JsonResponse({}, status=handle(action, key, request.headers["authorization"], json.loads(request.body)))

        return router

    # Each action has its own router, and both routers use the same path.
    routers = {action: router_of(action) for action in ("ping", "rename")}

    def post(path, json, headers):
        _, action, key = path.split("/")
        return ninja.testing.TestClient(routers[action]).post(f"/{key}", json=json, headers=headers)
elif os.environ["FRAMEWORK"] == "flask":
    import flask, flask_caching

    app = flask.Flask(__name__)
    cache, post = flask_caching.Cache(app, config={"CACHE_TYPE": "SimpleCache"}), app.test_client().post

    @app.post("/<action>/<key>")
    def view(action, key):
        return {}, handle(action, key, flask.request.headers["authorization"], flask.request.json)
else:
    import asyncio, fastapi.testclient

    app = fastapi.FastAPI()
    post = fastapi.testclient.TestClient(app).post

    @app.post("/{action}/{key}")
    async def view(action, key, request: fastapi.Request):
        body = await asyncio.wait_for(request.json(), 60)  # wait_for requires a current asyncio task.
        return fastapi.Response(status_code=handle(action, key, request.headers["authorization"], body))


def send(action, **body):
    key, token = query("insert into monitor (token) values (%s) returning id, token", secrets.token_hex())
    assert post(f"/{action}/{key}", json=body, headers={"authorization": token}).status_code == 200


def test_ping():
    send("ping")


def test_rename():
    send("rename", name="new")


@pytest.fixture(scope="module")
def login():
    send("login")


def test_logged_in(login):
    pass


def test_logged_in_again(login):
    send("count", name="new")


def test_locked():
    send("locked", name="new")


def test_owned():
    send("owned", name="new")


def test_memoized():
    send("memoized", name="new")


def test_expiring():
    send("expiring", name="new", until=time.time() + 30)
    open("recorded", "w").close()
