"""``saved()`` confirms no change that the calling task has made only to a copy."""

import asyncio
import weakref

import numpy as np
import pytest

from vicinal import Failure, Simulation


def simulate(agent):
    return Simulation([("a", "b")], agent).run().results["a"]


async def appends_to_a_default(node):
    node.store.get("orders", []).append(7)


async def appends_to_a_new_key(node):
    node.store.setdefault("orders", []).append(7)


async def reads_again_and_again(node):
    node.store["orders"] = []
    node.store["orders"].append(7)
    for _ in range(50):
        assert not node.store["orders"]


async def changes_an_array(node):
    node.store["orders"] = np.zeros(3)
    node.store["orders"][1] = 7


async def changes_what_it_has_read_before_an_earlier_call(node):
    orders = node.store.setdefault("orders", [])
    await node.saved()
    orders.append(7)


async def changes_what_it_has_stored(node):
    orders = node.store.get("orders", [])
    node.store["orders"] = orders
    orders.append(7)


async def is_overwritten_by_another_task(node):
    async def reset():
        node.store["orders"] = [1]

    node.store.setdefault("orders", []).append(7)
    await asyncio.create_task(reset())


async def has_asked_for_many_missing_keys(node):
    for customer in range(1100):
        node.store.get(customer, [])
    node.store.get("orders", []).append(7)


@pytest.mark.parametrize(
    "lose",
    [
        appends_to_a_default,
        appends_to_a_new_key,
        reads_again_and_again,
        changes_an_array,
        changes_what_it_has_read_before_an_earlier_call,
        changes_what_it_has_stored,
        is_overwritten_by_another_task,
        has_asked_for_many_missing_keys,
    ],
)
def test_saved_raises_for_a_change_that_is_not_stored(lose):
    async def agent(node):
        await lose(node)
        await asyncio.shield(node.saved())

    with pytest.raises(Failure, match=r"RuntimeError.*store\['orders'\] was changed, but not saved"):
        simulate(agent)


def test_saved_raises_once_for_a_change_and_keeps_the_writes():
    async def agent(node):
        orders = node.store.setdefault("orders", [])
        node.store["count"] = 0
        for order in (7, 8):
            orders.append(order)
            node.store["count"] += 1
            with pytest.raises(RuntimeError, match="assign it again"):
                await node.saved()
            await node.saved()
        node.store["orders"] = orders
        await node.saved()
        return dict(node.store)

    assert simulate(agent) == {"orders": [7, 8], "count": 2}


def test_a_draft_is_fine_in_another_task_or_in_a_copy_of_its_own():
    async def draft(node):
        orders = node.store["orders"]
        orders.append(9)
        await asyncio.sleep(2)
        node.store["orders"] = orders

    async def agent(node):
        node.store["orders"] = [8, 7]
        drafting = asyncio.create_task(draft(node))
        await asyncio.sleep(1)
        shown = list(node.store["orders"])
        shown.sort()
        await node.saved()
        await drafting
        return shown, node.store["orders"]

    assert simulate(agent) == ([7, 8], [8, 7, 9])


def test_a_change_may_be_stored_by_another_task_or_deleted():
    async def agent(node):
        async def write():
            node.store["orders"] = orders

        orders = node.store.get("orders", [])
        orders.append(7)
        await asyncio.create_task(write())
        node.store.setdefault("basket", []).append(8)
        del node.store["basket"]
        await node.saved()
        return dict(node.store)

    assert simulate(agent) == {"orders": [7]}


def test_a_task_that_never_calls_saved_does_not_pile_up_its_copies():
    async def agent(node):
        node.store["model"] = np.zeros(3)
        copies = [weakref.ref(node.store["model"]) for _ in range(200)]
        return sum(copy() is not None for copy in copies)

    assert simulate(agent) < 40
