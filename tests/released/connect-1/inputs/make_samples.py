"""Write the samples of a connected node's messages and store into the current folder."""

import asyncio
import datetime
import json
from dataclasses import dataclass, replace
from pathlib import Path

import numpy as np

import vicinal
from vicinal.agents import live_average
from vicinal.broker import access, mqtt
from vicinal.broker.embedded import EmbeddedBroker


@dataclass
class Valve:
    name: str
    opening: float


async def main():
    grant = access.Grant("nodes", access.new_password(), ("#",), ("#",))
    published = []
    async with EmbeddedBroker([grant]) as broker:
        address = replace(broker.address, user=grant.user, password=grant.password)
        listener = mqtt.make_transport("builtin", address, "listener", lambda *both: published.append(both))
        await listener.open()
        await listener.subscribe(["plant/#"])
        url = f"mqtt://nodes:{grant.password}@127.0.0.1:{address.port}"
        place = {"network": "plant", "neighbours": ["Kessel süd", "b"], "rules": {"period": 100}}
        async with (
            vicinal.connect(url, id="Kessel süd", store="state", private=18, **place) as boiler,
            vicinal.connect(url, id="b", **place) as b,
        ):
            boiler.store.update({"term": 3, (1, 2): [Valve("inlet", 0.25)], "weights": np.array([0.1, 0.2])})
            boiler.broadcast({"day": datetime.date(2027, 1, 9), "levels": [1, (2.5, None)]})
            boiler.send("b", Valve("inlet", 0.25))
            boiler.send("b", np.array([[1, 2]], np.int16))
            call = asyncio.create_task(boiler.call("b", "ping"))
            while (message := await b.receive()).body.__class__ is not str:
                pass
            b.reply(message, "pong")
            await call
            boiler.rules["period"] = 0.2
            averaging = asyncio.create_task(live_average(boiler))
            b.send("Kessel süd", None)
            while (await b.receive()).body is None:
                pass
            averaging.cancel()
        await listener.subscribe(["plant/#"])
        await listener.close()
    lines = [[topic, payload.hex()] for topic, payload in published]
    Path("messages.json").write_text(json.dumps(lines, indent=1) + "\n")


asyncio.run(main())
