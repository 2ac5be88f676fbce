"""The two workloads of ``benchmarks.async_agents`` in SimPy and mango. Each returns its delivered messages.

Neither framework encodes or validates the messages. SimPy delays them as vicinal does. mango's simulation
world records them and has a constant delay. Its container, which is faster for tokens, does neither.
"""

import asyncio
import random

import mango
import simpy


def _with_simpy(graph, hops, seconds):
    env, rng, delivered = simpy.Environment(), random.Random(0), 0
    inboxes, neighbours = {i: simpy.Store(env) for i in graph}, {i: list(graph[i]) for i in graph}
    largest = {i: rng.random() for i in graph}

    def send(i, body):
        inbox = inboxes[rng.choice(neighbours[i])]
        env.timeout(rng.uniform(0.0005, 0.02)).callbacks.append(lambda _: inbox.put(body))

    def talk(i):
        while True:
            send(i, largest[i])
            yield env.timeout(0.1)

    def listen(i):
        nonlocal delivered
        while True:
            body = yield inboxes[i].get()
            delivered += 1
            if not hops:
                largest[i] = max(largest[i], body)
            elif body:
                send(i, body - 1)

    for i in graph:
        env.process(listen(i))
        if hops:
            send(i, hops - 1)
        else:
            env.process(talk(i))
    env.run(seconds)
    return delivered


def simpy_tokens(graph, hops):
    return _with_simpy(graph, hops, None)


def simpy_gossip(graph, seconds):
    return _with_simpy(graph, 0, seconds)


def mango_tokens(graph, hops):
    rng, done, delivered = random.Random(0), asyncio.Event(), 0

    class Walker(mango.Agent):
        def handle_message(self, content, meta):
            nonlocal delivered
            delivered += 1
            if content:
                self.schedule_instant_message(content - 1, rng.choice(self.peers))
            elif delivered == len(graph) * hops:
                done.set()

    async def main():
        container = mango.create_tcp_container(addr=("127.0.0.1", 0), auto_port=True)
        agents = [container.register(Walker()) for _ in graph]
        async with mango.activate(container), asyncio.timeout(120):
            for i, agent in enumerate(agents):
                agent.peers = [agents[j].addr for j in graph[i]]
                agent.schedule_instant_message(hops - 1, rng.choice(agent.peers))
            await done.wait()

    asyncio.run(main())
    return delivered


def mango_gossip(graph, seconds):
    rng, delivered = random.Random(0), 0

    class Gossiper(mango.Agent):
        def on_ready(self):
            self.largest = rng.random()
            self.schedule_periodic_task(self.talk, 0.1)

        async def talk(self):
            await self.send_message(self.largest, rng.choice(self.peers))

        def handle_message(self, content, meta):
            nonlocal delivered
            delivered += 1
            self.largest = max(self.largest, content)

    async def main():
        world = mango.create_world(
            communication_sim=mango.SimpleCommunicationSimulation(default_delay_s=0.01)
        )
        agents = [world.register(Gossiper()) for _ in graph]
        for i, agent in enumerate(agents):
            agent.peers = [agents[j].addr for j in graph[i]]
        async with world:
            await world.step_until(seconds)

    asyncio.run(main())
    return delivered
