"""A job queue that hands a job out again if its worker stops reporting progress.

- ``late-progress-reopens``: a report of progress marks its job as running, even if the job is done.
- ``timers-not-restored``: a restarted broker loads the running jobs, but sets no timers for them.
"""

import asyncio

from ._common import ask, crash, delay

TIMEOUT = 3
LAST_JOB = 40  # no job is submitted after this time


async def broker(node):
    bug = node.rules.get("bug")
    jobs = node.state["jobs"] = list(node.store.get("jobs", ()))  # the status of each
    timers = {}

    def mark(job, status):
        jobs[job] = status
        node.store["jobs"] = jobs
        if job in timers:
            timers.pop(job).cancel()
        if status == "running":
            timers[job] = asyncio.get_running_loop().call_later(TIMEOUT, mark, job, "ready")

    async def submit():
        await asyncio.sleep(2)
        while node.time() < LAST_JOB:
            jobs.append("ready")
            node.store["jobs"] = jobs
            await asyncio.sleep(2)

    for job, status in enumerate(jobs):
        if status == "running" and bug != "timers-not-restored":
            mark(job, "running")

    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(submit())
        async for message in node:
            match message.body:
                case ["take"] if "ready" in jobs:
                    job = jobs.index("ready")
                    mark(job, "running")
                    node.reply(message, job)
                case ["take"]:
                    node.reply(message, None)
                case ["progress", job] if jobs[job] != "done" or bug == "late-progress-reopens":
                    mark(job, "running")
                case ["finish", job]:
                    mark(job, "done")
                    node.reply(message, True)


async def worker(node):
    if node.id == "w1":
        await asyncio.sleep(0.5)  # the workers poll in turns
    while True:
        job = await ask(node, "broker", "take")
        if job is None:
            await asyncio.sleep(1)
            continue
        for _ in range(2):
            await asyncio.sleep(0.5)
            node.send("broker", ("progress", job))
        await asyncio.sleep(0.5)
        await ask(node, "broker", "finish", job)


async def agent(node):
    await (broker if node.id == "broker" else worker)(node)


def done_jobs_are_not_queued(net):
    done = net.memory.setdefault("done", set())
    for job, status in enumerate(net.states.get("broker", {}).get("jobs", ())):
        if status == "done":
            done.add(job)
        assert not (status == "ready" and job in done), f"job {job} was done, and is queued again"


def all_jobs_are_done(net):
    jobs = net.states["broker"]["jobs"]
    assert set(jobs) == {"done"}, jobs


GRAPH = {"broker": ["w0", "w1"]}
CHECKS = {"always": [done_jobs_are_not_queued], "eventually": [all_jobs_are_done]}
FAULTS = {
    "late-progress-reopens": [delay("w0", "broker", "progress", at=2.4, lasts=1.5)],
    "timers-not-restored": [crash("w0", at=2.3, down=1), crash("broker", at=3.2, down=1)],
}
