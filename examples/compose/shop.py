"""A shop with a cache of prices, a total of all users, and a configuration that one command reloads everywhere."""

import asyncio
import os
import sqlite3
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing
from pathlib import Path

from fastapi import FastAPI, HTTPException
from starlingmesh import Error, Request, aio

mesh = aio.App("shop")  # each worker gets its own connection to the sidecar
config: dict[str, int] = {}
users: set[str] = set()  # it stands for this worker's open WebSockets


def query(sql: str, *values: str | int) -> list[tuple[int]]:
    with closing(sqlite3.connect(os.environ["DATABASE"], autocommit=True)) as database:
        return database.execute(sql, values).fetchall()


async def load_price(item: str) -> int | None:
    rows = await asyncio.to_thread(query, "SELECT cents FROM prices WHERE item = ?", item)
    return rows[0][0] if rows else None


prices = mesh.cache("prices", load_price)


@mesh.handle("users.count")
async def count(request: Request) -> int:
    return len(users)


def load_config() -> int:
    config["discount"] = int(Path(os.environ["CONFIG"]).read_text())
    return config["discount"]


@mesh.handle("config.reload", recover="config.reload")  # a worker that has missed a reload runs it later
async def reload(request: Request) -> int:
    return load_config()  # it has no await, so an older read cannot overwrite a newer one


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    query("CREATE TABLE IF NOT EXISTS prices (item TEXT PRIMARY KEY, cents INTEGER)")
    await mesh.start(required=False)  # without a sidecar, it connects later
    load_config()  # only now, or the worker could miss a reload in between
    yield
    await mesh.close()


app = FastAPI(lifespan=lifespan)


@app.get("/prices/{item}")
async def get_price(item: str) -> dict[str, int]:
    cents = await prices.get(item)
    if cents is None:
        raise HTTPException(404, "there is no such item")
    return {"cents": cents, "discount": config["discount"]}


@app.put("/prices/{item}", status_code=204)
async def set_price(item: str, cents: int) -> None:
    await asyncio.to_thread(query, "REPLACE INTO prices VALUES (?, ?)", item, cents)
    await prices.invalidate(item)  # after the commit


@app.put("/users/{name}", status_code=204)
async def add_user(name: str) -> None:
    users.add(name)


@app.get("/users")
async def total() -> dict[str, int | bool]:
    try:
        results = await mesh.multicall("users.count", require="serving")  # an instance that starts has no users
    except Error:  # for example, this instance has no sidecar
        return {"total": 0, "complete": False}
    return {"total": sum(result.value for result in results if result.ok), "complete": results.outcome == "all"}


@app.get("/health", status_code=204)
async def health() -> None:
    pass
