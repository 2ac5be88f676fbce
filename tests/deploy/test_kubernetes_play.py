"""Run the play.sh for Kubernetes against a stand-in for kubectl, which needs no cluster."""

import os
import shutil
import subprocess

import pytest

from vicinal._deploy.kubernetes import project

# It reports a run that has passed. $FAILS is a part of the one call that fails. Once the deployment has been
# created, somebody selects the context $LATER, whose cluster knows nothing of the run.
KUBECTL = r"""#!/bin/sh
read -r context < context
if [ "$*" = "config current-context" ]; then [ -n "$context" ] && echo "$context"; exit; fi
if [ "$1" = --context ]; then context=$2; shift 2; fi
printf '%s\n' "$context: $*" >> calls
case "$*" in *"--filename -"*) cat > /dev/null ;; esac
[ "$context" = "$FIRST" ] || exit 0
case "$*" in
*" cp "*) for target; do :; done; mkdir "$target"; echo "a part" > "$target/record" ;;
"create --filename -") echo "$LATER" > context ;;
esac
case "$*" in
*"$FAILS"*) exit 1 ;;
kustomize*) echo "kind: Job" ;;
*'{.kind}/{.metadata.name}'*) ;;
*'{.kind}'*) echo PersistentVolumeClaim ;;
*'{@}'*) echo '{}' ;;
*"get job recorder"*) echo "r1 Complete" ;;
*"job-name=recorder"*) echo "Succeeded 0" ;;
*reader.yaml*) echo pod/reader ;;
*" exec "*) echo /runs/r1 ;;
*" cp "*) echo whole > "$target/record" ;;
esac
"""


def play(folder, *, fails="no call", first="lab", later=None):
    """Return the ended script, and whether it asked the run's cluster to delete the run."""
    shutil.copy(project._PLAY_SCRIPT, folder)
    (folder / "kustomization.yaml").write_text("namespace: lab\ncommonAnnotations:\n  vicinal/run: r1\n")
    (folder / "context").write_text(f"{first}\n")
    (folder / "kubectl").write_text(KUBECTL)
    (folder / "kubectl").chmod(0o755)
    variables = {"FAILS": fails, "FIRST": first, "LATER": later or first}
    variables["PATH"] = f"{folder}{os.pathsep}{os.environ['PATH']}"
    done = subprocess.run(["sh", folder / "play.sh"], env=variables, capture_output=True, text=True)
    return done, f"{first}: delete --filename" in (folder / "calls").read_text()


@pytest.mark.parametrize("context", ["lab", ""], ids=["a context", "inside a pod"])
def test_a_run_is_copied_and_then_deleted(tmp_path, context):
    done, is_deleted = play(tmp_path, first=context)
    assert (done.returncode, is_deleted) == (0, True), done.stderr
    assert (tmp_path / "runs" / "r1" / "record").read_text() == "whole\n"


@pytest.mark.parametrize("step", ["reader.yaml", " wait ", " exec ", " cp "])
def test_a_run_whose_copy_has_failed_is_not_deleted(tmp_path, step):
    done, is_deleted = play(tmp_path, fails=step)
    assert (done.returncode, is_deleted) == (1, False)
    assert "stays on the cluster" in done.stderr
    assert "use-context" not in done.stderr
    assert not list(tmp_path.glob("runs/*"))


def test_the_script_stays_with_the_context_in_which_it_began(tmp_path):
    done, is_deleted = play(tmp_path, first="the lab", later="other")
    assert (done.returncode, is_deleted) == (0, True), done.stderr
    assert (tmp_path / "context").read_text() == "other\n"
    assert {call.partition(":")[0] for call in (tmp_path / "calls").read_text().splitlines()} == {"the lab"}


@pytest.mark.parametrize("step", [" cp ", "delete --filename"])
def test_the_advice_to_try_again_leads_back_to_the_runs_context(tmp_path, step):
    done, _ = play(tmp_path, fails=step, first="the lab", later="other")
    assert r"`kubectl config use-context the\ lab`" in done.stderr


def test_a_missing_kubectl_is_named(tmp_path):
    shutil.copy(project._PLAY_SCRIPT, tmp_path)
    (tmp_path / "kustomization.yaml").touch()
    for program in ("dirname", "sed", "tr"):
        (tmp_path / program).symlink_to(shutil.which(program))
    command = ["/bin/sh", tmp_path / "play.sh"]
    done = subprocess.run(command, env={"PATH": str(tmp_path)}, capture_output=True, text=True)
    assert (done.returncode, done.stderr.partition(";")[0]) == (2, "kubectl: not found")
