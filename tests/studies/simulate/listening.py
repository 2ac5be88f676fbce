"""An agent that notices faults, in a module that its process can import quickly."""

import asyncio


async def measure_silence(node):
    """Keep sending, and store the longest time in which nothing arrived."""
    last_heard = node.time()

    async def talk():
        while True:
            node.broadcast("hello")
            silence = node.time() - last_heard
            node.state["longest_silence"] = max(silence, node.state.get("longest_silence", 0.0))
            await asyncio.sleep(0.05)

    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(talk())
        async for _ in node:
            last_heard = node.time()
