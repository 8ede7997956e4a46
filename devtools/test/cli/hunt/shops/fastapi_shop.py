"""FastAPI, SQLAlchemy and asyncpg, with a pool that pings, a poller that writes, and a write after the response."""
import asyncio, contextlib, datetime, os, uuid
from fastapi import BackgroundTasks, Depends, FastAPI, HTTPException
from sqlalchemy import Column, Integer, text
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from sqlalchemy.orm import declarative_base

FIXED = bool(os.environ.get("FIXED"))
engine = create_async_engine("postgresql+asyncpg:" + os.environ["DATABASE_URL"].split(":", 1)[1], pool_pre_ping=True)
begin, Base, mutex = async_sessionmaker(engine).begin, declarative_base(), asyncio.Lock()
Account, Stock, Page = (
    type(table, (Base,), {"__tablename__": table, "id": Column(Integer, primary_key=True), column: Column(Integer)})
    for table, column in [("account", "balance"), ("stock", "units"), ("page", "views")]
)


async def poll():
    while True:
        async with begin() as db:
            await db.execute(text("update heartbeat set beats = beats + 1"))
        await asyncio.sleep(float(os.environ.get("POLL_S", 0.1)))


@contextlib.asynccontextmanager
async def lifespan(_):
    poller = asyncio.create_task(poll())
    yield
    poller.cancel()


# A dependency that is not a coroutine makes each request use one of AnyIO's worker threads.
app = FastAPI(lifespan=lifespan, dependencies=[Depends(lambda: None)])


async def note(reference):
    async with begin() as db:
        await db.execute(text("insert into ledger (reference, amount, at) values (:r, 30, :at)"), {"r": reference, "at": datetime.datetime.now(datetime.UTC)})


@app.post("/withdraw")
async def withdraw(later: BackgroundTasks):
    async with begin() as db:
        (await db.get(Account, 1, with_for_update=FIXED or None)).balance -= 30
    later.add_task(note, reference := str(uuid.uuid4()))
    return {"reference": reference}


@app.post("/signup")
async def signup(email="ada@example.com"):
    async with begin() as db:
        if FIXED:
            await db.execute(text("select pg_advisory_xact_lock(7)"))
        if await db.scalar(text("select id from member where email = :e"), {"e": email}):
            raise HTTPException(422)
        return {"id": await db.scalar(text("insert into member (email) values (:e) returning id"), {"e": email})}


@app.post("/reserve")
async def reserve():
    async with mutex, begin() as db:
        (await db.get(Stock, 1, with_for_update=FIXED or None)).units -= 1


@app.post("/transfer/{source}/{target}")
async def transfer(source: int, target: int):
    changes = [{"id": key, "n": 5 if key == target else -5} for key in (sorted if FIXED else list)([source, target])]
    async with begin() as db:  # executemany: two statements before one Sync
        await db.execute(text("update wallet set coins = coins + :n where id = :id"), changes)


@app.post("/view")
async def view():
    async with begin() as db:
        page = await db.get(Page, 1, with_for_update=True)
        page.views += 1
        return {"views": page.views, "at": datetime.datetime.now(datetime.UTC), "trace": uuid.uuid4()}


def test_shop():
    from fastapi.testclient import TestClient

    async def reset():
        async with begin() as db:
            await db.execute(text("delete from member"))

    with TestClient(app) as client:
        client.portal.call(reset)
        for path in ("/withdraw", "/signup", "/reserve", "/transfer/1/2", "/transfer/2/1", "/view"):
            assert client.post(path).is_success
