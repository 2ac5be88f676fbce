"""Write the samples of messages, a store and a history with channels into the current folder."""

import asyncio
import datetime
import json
from dataclasses import replace
from pathlib import Path

import vicinal
from vicinal._results.record.run_files.history_file import write_history
from vicinal.broker import access, mqtt
from vicinal.broker.embedded import EmbeddedBroker


async def main():
    grant = access.Grant("nodes", access.new_password(), ("#",), ("#",))
    published = []
    async with EmbeddedBroker([grant]) as broker:
        address = replace(broker.address, user=grant.user, password=grant.password)
        listener = mqtt.make_transport("builtin", address, "listener", lambda *both: published.append(both))
        await listener.open()
        await listener.subscribe(["plant/+/say", "plant/+/to/+"])
        url = f"mqtt://nodes:{grant.password}@127.0.0.1:{address.port}"
        place = {"network": "plant", "neighbours": ["a", "b"]}
        async with (
            vicinal.connect(url, id="a", store="state", **place) as a,
            vicinal.connect(url, id="b", **place) as b,
        ):
            a.store["term"] = 1
            a.channel("vote").store.update({"term": 2, (1, 2): [3], datetime.date(2027, 1, 9): "day"})
            a.channel("vote").channel("süd").store["term"] = 3
            a.channel("vote").broadcast([1, 2])
            a.channel("vote").channel("süd").send("b", "inner")
            call = asyncio.create_task(a.channel("vote").call("b", "ping"))
            await b.channel("vote").receive()
            b.channel("vote").reply(await b.channel("vote").receive(), "pong")
            await call
        await listener.subscribe(["plant/+/say"])
        await listener.close()
    lines = [[topic, payload.hex()] for topic, payload in published]
    Path("messages.json").write_text(json.dumps(lines, indent=1) + "\n")


async def client(node):
    with node.operation("write", 1):
        pass
    with node.channel("vote").operation("read"):
        pass


asyncio.run(main())
write_history(Path(), vicinal.Simulation({"a": []}, client).run().history)
