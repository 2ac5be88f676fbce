"""Test that generated manifests match the Kubernetes schemas and isolate each pod's configuration."""

import json
import shutil
import socket
import stat
import subprocess

import kubernetes_validate
import pytest
import yaml

from tests.deploy.conftest import TREE
from vicinal._cli import entry_point
from vicinal._deploy.kubernetes import project
from vicinal._deploy.kubernetes.project import DeployOptions
from vicinal._deploy.kubernetes.project import write_deployment as write
from vicinal.errors import UserError
from vicinal.topologies import load_scenario

KINDS = {
    "a pod an agent": ((), {}),
    "hosts": ((), {"hosts": 2}),
    "not started again": (("recovery.restart=false",), {}),
    "a namespace that exists": ((), {"namespace": "lab"}),
    "images of a registry": (
        (),
        {"images": "registry.example/team/vicinal", "broker_image": "own/mosquitto:2"},
    ),
}


def write_deployment(tmp_path, overrides=(), **wishes):
    """Generate a Kubernetes deployment. Return the deployment, its parsed kustomization.yaml, and its
    Kubernetes objects keyed by (kind, name).
    """
    made = write(load_scenario(str(TREE), overrides), DeployOptions(tmp_path / "out", **wishes), pytest.fail)
    first = yaml.safe_load((made.out / project.KUSTOMIZATION_FILE).read_text())
    objects = [
        one for name in first["resources"] for one in yaml.safe_load_all((made.out / name).read_text())
    ]
    return made, first, {(one["kind"], one["metadata"]["name"]): one for one in objects}


@pytest.mark.extended(but=["hosts"])
@pytest.mark.parametrize(("overrides", "wishes"), KINDS.values(), ids=KINDS)
def test_every_object_is_valid_and_its_references_resolve(tmp_path, overrides, wishes):
    made, first, objects = write_deployment(tmp_path, overrides, **wishes)
    for one in objects.values():
        kubernetes_validate.validate(one, "1.31", strict=True)
    there = {entry["name"] for entry in first["secretGenerator"]}
    for entry in first["secretGenerator"]:
        for _, _, file in (line.partition("=") for line in entry["files"]):
            assert stat.S_IMODE((made.out / file).stat().st_mode) == 0o400
    for kind, name in (("Job", "agents"), ("Job", "recorder"), ("Deployment", "broker")):
        pod = objects[kind, name]["spec"]["template"]["spec"]
        volumes = {volume["name"]: volume for volume in pod["volumes"]}
        used = {volume["secret"]["secretName"] for volume in volumes.values() if "secret" in volume}
        used |= {
            one["secret"]["name"] for one in volumes.get("parts", {}).get("projected", {}).get("sources", ())
        }
        assert used <= there
        assert {mount["name"] for mount in pod["containers"][0]["volumeMounts"]} == set(volumes)
    assert (("Namespace", "vicinal-tree-7") in objects) == ("namespace" not in wishes)


def test_each_pod_sees_only_its_own_configuration(tmp_path, monkeypatch):
    # Lower the size limit, so that even seven agents' configurations need several Secrets.
    monkeypatch.setattr(project, "MAX_SECRET_BYTES", 8_000)
    made, first, objects = write_deployment(tmp_path)
    shares = [entry for entry in first["secretGenerator"] if entry["name"].startswith("parts-")]
    assert len(shares) > 1
    files = dict(line.split("=") for entry in shares for line in entry["files"])
    job = objects["Job", "agents"]["spec"]
    assert job["completions"] == len(files) == 7
    for index, seat in enumerate(made.plan.seats):
        part = json.loads((made.out / files[f"{index}.json"]).read_text())
        assert [entry["part"]["agent"] for entry in part["agents"]] == list(seat.agents)
    (mount,) = [
        one for one in job["template"]["spec"]["containers"][0]["volumeMounts"] if one["name"] == "parts"
    ]
    assert mount["subPathExpr"] == "$(SEAT).json"


def test_configuration_too_large_for_a_secret_is_refused(tmp_path, monkeypatch):
    monkeypatch.setattr(project, "MAX_SECRET_BYTES", 6_000)
    with pytest.raises(UserError, match=r"broker-acl, .* bytes, and the Secret broker holds 6,000"):
        write_deployment(tmp_path, hosts=1)
    assert not (tmp_path / "out").exists()


def test_somebody_else_s_folder_is_left_as_it_is(tmp_path, capsys):
    (tmp_path / project.KUSTOMIZATION_FILE).write_text("resources: []\n")
    assert entry_point.main(["deploy", "kubernetes", str(TREE), "--out", str(tmp_path)]) == 2
    assert "was not written by vicinal deploy" in capsys.readouterr().err
    assert (tmp_path / project.KUSTOMIZATION_FILE).read_text() == "resources: []\n"


@pytest.mark.extended(but=["True"])
@pytest.mark.parametrize("nats", [False, True])
def test_no_policy_and_no_service_selects_pods_of_others(tmp_path, nats):
    _, _, objects = write_deployment(tmp_path, namespace="lab", nats=nats)
    specs = {key: one["spec"] for key, one in objects.items()}
    selectors = [spec["selector"] for (kind, _), spec in specs.items() if kind == "Service"]
    selectors += [spec["podSelector"]["matchLabels"] for spec in specs.values() if "podSelector" in spec]
    assert len(selectors) == 5
    assert {selector["app.kubernetes.io/name"] for selector in selectors} == {"vicinal"}


def test_no_pod_serves_a_page_and_only_the_broker_accepts_connections(tmp_path):
    _, _, objects = write_deployment(tmp_path)
    pods = [one["spec"]["template"] for one in objects.values() if "template" in one.get("spec", {})]
    policies = {name: one["spec"] for (kind, name), one in objects.items() if kind == "NetworkPolicy"}
    assert len(pods) == 3
    for pod in pods:
        assert policies["nobody"]["podSelector"]["matchLabels"].items() <= pod["metadata"]["labels"].items()
        for container in pod["spec"]["containers"]:
            assert {"page", "--page"}.isdisjoint(container.get("command", ()))
    assert "Ingress" in policies["nobody"]["policyTypes"]
    assert [name for name, policy in policies.items() if "ingress" in policy] == ["broker"]


def test_rewriting_for_nats_leaves_no_old_files_and_hides_passwords(tmp_path):
    write_deployment(tmp_path)
    made, _, objects = write_deployment(tmp_path, namespace="lab", nats=True)
    for one in [*objects.values(), yaml.safe_load((made.out / "reader.yaml").read_text())]:
        kubernetes_validate.validate(one, "1.31", strict=True)
    public = {file.name: file.read_text() for file in made.out.iterdir() if file.is_file()}
    assert not {"namespace.yaml", "broker.yaml", "mosquitto.conf"} & set(public)
    password = json.loads((made.out / "secrets/recorder.json").read_text())["judge"]["password"]
    assert password in (made.out / "secrets/broker-users.conf").read_text()
    assert password not in "".join(public.values())


def test_a_namespace_has_a_name_that_kubernetes_takes(tmp_path):
    assert write_deployment(tmp_path, ["name=My_Tree_"])[0].namespace == "vicinal-my-tree"
    with pytest.raises(UserError, match="--namespace My Lab: expected"):
        write_deployment(tmp_path, namespace="My Lab")


def test_recorder_waits_for_its_broker_until_the_stall_timeout(tmp_path, capsys):
    secrets = write_deployment(tmp_path)[0].out / "secrets"
    access = json.loads((secrets / "recorder.json").read_text())
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        access["broker"] |= {
            "host": "127.0.0.1",
            "port": closed.getsockname()[1],
            "ca": str(secrets / "ca.pem"),
        }
        (tmp_path / "access").write_text(json.dumps(access))
        options = ["--access", str(tmp_path / "access"), "--runs", str(tmp_path), "--patience", "0.2"]
        assert entry_point.main(["record", str(secrets / "scenario.json"), *options]) == 2
    assert "not reached within 0.2 s" in capsys.readouterr().err


def test_memory_limits_can_be_set(tmp_path):
    _, _, objects = write_deployment(tmp_path, memory=["1.5G", "recorder=3GiB", "broker=300m"])
    pods = {
        name: one["spec"]["template"]["spec"]
        for (kind, name), one in objects.items()
        if kind in ("Job", "Deployment")
    }
    found = {name: pod["containers"][0]["resources"]["limits"]["memory"] for name, pod in pods.items()}
    assert found == {"agents": "1536Mi", "recorder": "3072Mi", "broker": "300Mi"}


def test_the_memory_option_reaches_the_init_container_and_the_reader(tmp_path):
    made, _, objects = write_deployment(tmp_path, memory=["300M", "recorder=400M"])
    (waiting,) = objects["Job", "agents"]["spec"]["template"]["spec"]["initContainers"]
    (reader,) = yaml.safe_load((made.out / "reader.yaml").read_text())["spec"]["containers"]
    assert [one["resources"]["requests"]["memory"] for one in (waiting, reader)] == ["300Mi", "400Mi"]


def test_every_object_is_marked_with_its_run(tmp_path):
    made, first, _ = write_deployment(tmp_path)
    assert first["commonAnnotations"] == {"vicinal/run": made.run}


@pytest.mark.skipif(shutil.which("shellcheck") is None, reason="needs shellcheck")
@pytest.mark.extended("starts a linter")
def test_the_script_passes_shellcheck(tmp_path):
    script = write_deployment(tmp_path)[0].out / "play.sh"
    done = subprocess.run(["shellcheck", script], capture_output=True, text=True)
    assert done.returncode == 0, done.stdout


def test_every_file_that_mosquitto_opens_is_mounted_without_a_symbolic_link(tmp_path):
    made, _, objects = write_deployment(tmp_path)
    (broker,) = objects["Deployment", "broker"]["spec"]["template"]["spec"]["containers"]
    opened = {word for word in (made.out / "mosquitto.conf").read_text().split() if word.startswith("/run/")}
    assert len(opened) == 4
    assert opened <= {mount["mountPath"] for mount in broker["volumeMounts"] if "subPath" in mount}


def test_the_printed_memory_is_what_the_pods_request(tmp_path):
    deployment, _, objects = write_deployment(tmp_path, hosts=2, memory=["3G", "broker=512M"])
    requested = 0
    for key in (("Job", "agents"), ("Job", "recorder"), ("Deployment", "broker")):
        (container,) = objects[key]["spec"]["template"]["spec"]["containers"]
        mebibytes = int(container["resources"]["requests"]["memory"].removesuffix("Mi"))
        requested += mebibytes * objects[key]["spec"].get("parallelism", 1)
    assert requested == 7.5 * 1024
    assert deployment.describe_reserved_memory() == (
        "reserves 7.5 GiB of memory: 3.0 GiB for each pod of agents, 1.0 GiB for the recorder, "
        "512 MiB for the broker; --memory changes that"
    )
