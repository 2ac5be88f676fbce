"""Run a scenario on Dask workers, and record and evaluate it locally.

As in a Compose project, the agents stop by themselves and publish their final reports. This process collects
the reports as ``vicinal record`` does.
"""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import AsyncExitStack
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from vicinal._base.tasks import cancel_and_wait
from vicinal._base.user_errors import as_user_error
from vicinal._caller.request import limits as _limits
from vicinal._caller.request.masked_runs import refuse_masked_sums
from vicinal._caller.request.notices import NoticeCollector
from vicinal._deploy import observe
from vicinal._deploy.dask import brokers
from vicinal._deploy.dask.hosts import WorkerHosts
from vicinal._deploy.dask.scheduler import DaskScheduler, worker_host_name
from vicinal._deploy.hash_seed import choose_hash_seed
from vicinal._results.judge.world_report import hide_world
from vicinal._results.record.journal.events import RunEventLog
from vicinal._results.record.run_files import directory
from vicinal._results.record.run_files.stored_arrays import list_agents_arrays
from vicinal.broker import access
from vicinal.broker.transport import BrokerError
from vicinal.errors import UserError
from vicinal.node._user_code.imports import DEFAULT_PROTOCOL
from vicinal.node._user_code.scripts.secret_texts import read_code_with_secrets
from vicinal.node.protocol._rules.async_rules import INTERCEPT_NEEDS_SIMULATION
from vicinal.runner import api
from vicinal.runner._launch.broker_users import connection_credentials, create_broker_grants
from vicinal.runner._launch.external_broker import check_broker_features, delete_retained_messages
from vicinal.runner._launch.hosts.host_groups import plan_host_groups, uses_local_delivery, warn_of_fallback
from vicinal.runner._launch.hosts.host_layout import HostLayout
from vicinal.runner._launch.hosts.placement import place_agents, require_host_count
from vicinal.runner._launch.hosts.start_message import build_start_message, tag_with_launch_id
from vicinal.runner._launch.hosts.start_tree import plan_start_tree
from vicinal.runner._launch.launchers import open_files
from vicinal.runner._launch.launchers.platform_support import require_worker_support
from vicinal.runner._launch.restart_broker import supervise_broker
from vicinal.runner._launch.workload import workload_with_reports

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

    from vicinal._deploy.dask.brokers import BrokerEndpoints
    from vicinal._results.judge.result import Result
    from vicinal.broker.transport import Address
    from vicinal.node._process.start_message import TreePlace
    from vicinal.topologies import LoadedScenario


async def run_on_workers(
    loaded: LoadedScenario,
    url: str,
    listen: str | None,
    options: api.Options,
    show_status: Callable[[str], None] = lambda line: None,
) -> Result:
    """Run a scenario on a scheduler's workers. Cancellation stops all remote processes.

    Args:
        loaded: the scenario.
        url: the scheduler's address, ``dask://HOST:PORT``.
        listen: a local address for the embedded broker, "workers" for a server on each worker machine, or
            None for loopback.
        options: the common run options.
        show_status: gets a line on the progress of uploads.
    Raises:
        UserError: if the options are invalid or the workers cannot be used.
        RunFailed: if the run does not finish.
    """
    require_worker_support()
    refuse_masked_sums(loaded, "--workers", "keys and results would cross the network")
    options = replace(options, warn=NoticeCollector.for_run(loaded, options.warn))
    address = _validate_options(loaded, listen, options)
    _limits.require_within_limits(loaded, _limits.ExecutionMode("workers"), options.warn)
    run = directory.new_run_id(str(loaded.spec.name))
    async with AsyncExitStack() as stack:
        scheduler = await stack.enter_async_context(DaskScheduler(url, options.warn))
        threads_by_worker = await scheduler.threads_by_worker()
        if not threads_by_worker:
            raise UserError(f"--workers {url}: the scheduler has no workers; start some with `dask worker`")
        await scheduler.check_worker_versions(list(threads_by_worker))
        # Sort the workers by machine, so that consecutively numbered agent processes share a machine.
        threads = [
            worker
            for worker in sorted(threads_by_worker, key=worker_host_name)
            for _ in range(threads_by_worker[worker])
        ]
        count = options.hosts or min(len(threads), len(loaded.agents))
        shares = place_agents(loaded, count)
        configs = tag_with_launch_id(loaded.parts(run))
        shared = loaded.spec.broker.connections != "agent"
        host_groups = plan_host_groups(loaded, configs, shares) if shared else None
        if host_groups is None:
            warn_of_fallback(loaded, count, options.warn)
        layout = HostLayout(configs, shares, shared, host_groups)
        grants = _create_grants(run, layout)
        users = list(grants.values())
        if address is None:
            endpoints = await _start_broker(stack, loaded, run, users, listen, scheduler, threads_by_worker)
        else:
            connections = layout.connection_count + 1 + bool(loaded.spec.record.every)
            client = loaded.spec.broker.client
            with as_user_error(BrokerError):
                await check_broker_features(
                    address,
                    client,
                    run,
                    connections=connections,
                    processes=len(layout.shares),
                    wills=layout.uses_last_wills,
                    workload=workload_with_reports(loaded),
                    warn=options.warn,
                )
            endpoints = brokers.external_broker_endpoints(address)
            publishers = [*configs, *(host_group.seat.agent for host_group in host_groups or ())]
            stack.push_async_callback(
                delete_retained_messages, endpoints.address, client, publishers, run, options.warn
            )
        recovery = loaded.spec.recovery
        files = {**endpoints.files, **read_code_with_secrets(loaded._bundle)}
        start_tree = plan_start_tree(loaded, configs, shares)
        hosts = WorkerHosts(
            scheduler,
            run,
            shares,
            partial(_build_start_message, loaded, layout, grants, endpoints, start_tree),
            files,
            durable=recovery.durable != "none",
            restart=recovery.restart,
            arrays=[list_agents_arrays(loaded, share) for share in shares],
            warn=options.warn,
        )
        stack.push_async_callback(hosts.stop_all)
        initial_workers = [threads[host * len(threads) // len(shares)] for host in range(len(shares))]
        # Give the run's live web page a broker login ("observer") only if vicinal started the broker. The
        # page reads its login from a file. An external broker has only one login, which also allows
        # publishing and is therefore unsafe to store in a file.
        read_only_users = ("recorder", "judge", "observer") if endpoints.own else ("recorder", "judge")
        access_of = {
            name: connection_credentials(grants[name], endpoints.address, endpoints.own)
            for name in read_only_users
        }
        return await observe.record_external_run(
            loaded,
            observe.RecorderAccess(
                run,
                loaded.spec.broker.client,
                endpoints.address.place(),
                **access_of,
                hosts=tuple(host_group.seat.agent for host_group in host_groups or ()),
                patient=False,
                start_wait=0.0,
                shares=shares,
            ),
            observe.ObserveOptions(
                options.out or None,
                watch=hide_world(loaded, options.watch),
                warn=options.warn,
                beside=partial(
                    _supervise_hosts_and_broker, loaded, hosts, initial_workers, endpoints, options
                ),
                mode="workers",
                prepare=partial(hosts.upload_inputs, initial_workers, show_status),
            ),
        )


def _validate_options(loaded: LoadedScenario, listen: str | None, options: api.Options) -> Address | None:
    """Validate the options. Return the external broker's address, or None for the embedded broker.

    Raises:
        UserError: if the options are incompatible.
    """
    if loaded.spec.faults is not None:
        raise UserError("[faults]: fault injection is not supported with --workers; remove the section")
    if loaded._has_async_agents and loaded.spec.mechanism.intercept:
        raise UserError(f"mechanism.intercept: {INTERCEPT_NEEDS_SIMULATION}; use --virtual")
    require_host_count(options.hosts, len(loaded.agents))
    address = api.select_broker_address(loaded, options)
    if address is not None and listen is not None:
        raise UserError(f"--listen {listen}: applies only to the embedded broker; omit --listen or --broker")
    return address


async def _start_broker(
    stack: AsyncExitStack,
    loaded: LoadedScenario,
    run: str,
    grants: Sequence[access.Grant],
    listen: str | None,
    scheduler: DaskScheduler,
    workers: Mapping[str, int],
) -> BrokerEndpoints:
    """Start the embedded broker on this machine, or on the workers' machines."""
    broker_section = loaded.spec.broker
    workload = workload_with_reports(loaded)
    if listen == brokers.LISTEN_ON_WORKERS:
        machines = {worker_host_name(worker): worker for worker in sorted(workers, reverse=True)}
        ordered, restart = dict(sorted(machines.items())), loaded.spec.recovery.restart
        return await brokers.start_broker_cluster(
            stack, run, grants, ordered, scheduler, restart=restart, workload=workload
        )
    open_files.raise_open_file_limit(len(grants), 1)
    return await brokers.start_local_broker(
        stack,
        run,
        grants,
        listen or brokers.LOOPBACK_HOST,
        broker_section.server,
        broker_section.port,
        workload,
    )


def _create_grants(run: str, layout: HostLayout) -> dict[str, access.Grant]:
    """Return the broker users for a run on Dask workers, with their permissions, by user name.

    Unlike in a local run, the agents send their final reports through the broker. They may therefore publish
    those reports, and an additional user ("judge") may read them.
    """
    grants = create_broker_grants(run, layout)
    reports = (
        {f"host-{host}": share for host, share in enumerate(layout.shares)}
        if layout.shared
        else {access.agent_user(agent): [agent] for agent in layout.configs}
    )
    judge = access.judge_grant(run)
    return {
        **grants,
        **{user: access.allow_reporting(grants[user], run, agents) for user, agents in reports.items()},
        judge.user: judge,
    }


def _build_start_message(
    loaded: LoadedScenario,
    layout: HostLayout,
    grants: Mapping[str, access.Grant],
    endpoints: BrokerEndpoints,
    start_tree: Mapping[int, TreePlace],
    host: int,
    incarnation: int,
    machine: str,
) -> dict[str, object]:
    """Build the configuration message for one start or restart of an agent process. The Dask worker later
    fills in the local paths, including the directories for the agents' saved state.
    """
    share, user = layout.shares[host], f"host-{host}"
    login = partial(connection_credentials, address=endpoints.address, own=endpoints.own)
    message = build_start_message(
        [layout.configs[agent] for agent in share],
        endpoints.connection_settings(machine),
        client=loaded.spec.broker.client,
        protocol=DEFAULT_PROTOCOL,
        access=None if layout.shared else {i: login(grants[access.agent_user(i)]) for i in share},
        shared=login(grants[user]) if layout.shared else None,
        stores={},
        sync=loaded.spec.recovery.durable == "round",
        import_path=[],
        # Let agents retry a failed connection to the broker. The worker has already checked that the broker
        # is reachable, so a failure only means that a machine is busy.
        patient=True,
        step_timeout=loaded.spec.synchrony.step_timeout,
    )
    message["environment"] = choose_hash_seed()  # Dask's nanny gives only some workers a seed
    if loaded._runs_function:
        message["arrays_in"] = "."  # the process starts in the folder of its files
    if loaded._has_async_agents:
        message |= {"start_tree": start_tree[host], "local_delivery": uses_local_delivery(loaded)}
    host_group = {"party": layout.groups[host].start} if layout.groups is not None else {}
    broker = {"embedded": endpoints.own, "external": not endpoints.own}
    return {**message, **host_group, **broker, "life": incarnation, "watched": True}


async def _supervise_hosts_and_broker(
    loaded: LoadedScenario,
    hosts: WorkerHosts,
    workers: Sequence[str],
    endpoints: BrokerEndpoints,
    options: api.Options,
    run_dir: Path,
) -> None:
    """Supervise the agent processes, and the local broker if any, until the run ends."""
    tasks = [asyncio.create_task(hosts.supervise(workers, run_dir), name="hosts")]
    if endpoints.embedded is not None:
        directory.add_to_meta(run_dir, broker=endpoints.embedded._describe_server())
        event_log, revive = RunEventLog(run_dir, options.warn), loaded.spec.recovery.restart
        supervision = supervise_broker(
            endpoints.embedded, options.warn, event_log, revive=revive, keeps_store=_keeps_store
        )
        tasks.append(asyncio.create_task(supervision, name="broker"))
    try:
        await asyncio.gather(*tasks)
    finally:
        await cancel_and_wait(tasks)


async def _keeps_store() -> bool:
    return True
