#!/bin/sh
# Written by `vicinal deploy`: plays the deployment to its end on the cluster that kubectl is set to, copies the record
# into ./runs and takes everything down, also after Ctrl-C.
#
# The exit code is the recorder's; 2 if the cluster cannot play it.
set -u
cd "$(dirname "$0")" || exit 2
namespace=$(sed -n 's/^namespace: *//p' kustomization.yaml | tr -d "\"'")
ours=app.kubernetes.io/name=vicinal

say() { printf '%s\n' "$*" >&2; }
refuse() { say "$*"; exit 2; }
last() { printf '%s\n' "$1" | tail -n 1; }
k() { kubectl --namespace "$namespace" "$@"; }
all() { printf '%s\n' "$objects" | kubectl "$@" --filename -; }
recorder() { k get pods --selector "$ours,job-name=recorder" --output "jsonpath={.items[*].status.$1}"; }

command -v kubectl > /dev/null || refuse "kubectl: not found; expected it on PATH, set to a cluster"
said=$(kubectl get --raw /api --request-timeout 10s 2>&1) ||
    refuse "no cluster lets kubectl in ($(last "$said")); expected one, as \`kubectl config use-context\` chooses it"
objects=$(kubectl kustomize .) || exit 2
kinds="secrets configmaps services persistentvolumeclaims jobs networkpolicies pods"
if [ -f nats-values.yaml ]; then
    command -v helm > /dev/null || refuse "helm: not found; expected it on PATH, for the chart of NATS"
    set -- nats --repo https://nats-io.github.io/k8s/helm/charts/ --version 2.14.2
    [ -z "${NATS_CHART-}" ] || set -- "$NATS_CHART"
    objects="$objects
$(helm template broker "$@" --set-string "namespaceOverride=$namespace" --values nats-values.yaml --skip-tests)" ||
        refuse "no chart of NATS; where it cannot be fetched, NATS_CHART is the full path of a copy"
    kinds="$kinds statefulsets poddisruptionbudgets"
else
    kinds="$kinds deployments"
fi

# Before anything is made: half a deployment would wait for ever, or could not be taken down.
may() { k auth can-i --quiet "$@" 2> /dev/null; }
if [ -f namespace.yaml ] && ! { may create namespaces && may delete namespaces; }; then
    refuse "the cluster does not let you create and delete namespaces; expected \`vicinal deploy --namespace NS\`" \
        "with one of yours"
fi
lacking=
if ! may '*' '*'; then
    for kind in $kinds; do
        for verb in create get delete; do
            may $verb "$kind" || { lacking="$lacking, $verb $kind"; break; }
        done
    done
    for kind in pods events; do may list $kind || lacking="$lacking, list $kind"; done
    may get pods --subresource log || lacking="$lacking, get pods/log"
    may create pods --subresource exec || lacking="$lacking, create pods/exec"
fi
[ -z "$lacking" ] ||
    refuse "in the namespace $namespace you may not ${lacking#, }; expected the role \`edit\` there: ask its administrator"
there=$(all get --ignore-not-found --output name) || exit 2
[ -z "$there" ] || refuse "$(echo "$there" | head -n 1) exists already; expected another" \
    "--namespace or, if it is of an earlier run, \`kubectl delete -k $PWD\` first"

# The recorder's pod has ended by then, so another one reads its volume.
copy() {
    reader=$(k create --filename reader.yaml --output name) || return
    k wait --for condition=Ready --timeout 300s "$reader" > /dev/null &&
        run=$(k exec "$reader" -- find /runs -mindepth 1 -maxdepth 1 ! -name lost+found) &&
        if [ -n "$run" ]; then
            place=runs/${run##*/}
            [ ! -e "$place" ] || place=$place-$(date +%Y%m%d-%H%M%S)
            (umask 077 && mkdir -p runs && k cp --retries 3 "${reader#*/}:$run" "$place" > /dev/null) &&
                printf 'copied to: %s\n' "$PWD/$place"
        fi
    copied=$?
    k delete "$reader" --wait=false > /dev/null
    return $copied
}
end() {
    code=$?
    trap '' INT TERM HUP
    if [ -n "$following" ]; then
        # The recorder closes its record, and agents make room for the pod that reads it.
        k delete job recorder agents --cascade=foreground > /dev/null
        copy || { say "the record is still on the volume runs, and nothing is taken down: kubectl delete -k $PWD"; exit 1; }
    fi
    all delete --ignore-not-found --cascade=foreground > /dev/null
    wait
    exit $code
}
following=
trap end EXIT
trap 'exit 130' INT
trap 'exit 143' TERM
trap 'exit 129' HUP

say "starting in the namespace $namespace"
said=$(all create 2>&1 > /dev/null) || refuse "the cluster refuses the deployment: $(last "$said")"
made=$(all get --output 'jsonpath={range .items[*]}{.metadata.uid}{"\n"}{end}')
states='{range .items[*]}{range .status.initContainerStatuses[*]}{.state.waiting.reason} {.image}{"\n"}{end}
{range .status.containerStatuses[*]}{.state.waiting.reason} {.image}{"\n"}{end}
{range .status.conditions[*]}{.reason} {.message}{"\n"}{end}{end}'
waiting=
while :; do
    case $(recorder phase) in
    Pending) ;;
    '') [ -z "$following" ] || [ -z "$(k get job recorder --output 'jsonpath={.status.failed}')" ] || break ;;
    Running) [ -n "$following" ] || { k logs --follow job/recorder & following=$!; } ;;
    *) [ -n "$following" ] || { k logs job/recorder & following=$!; }; break ;;
    esac
    pods=$(k get pods --selector $ours --output "jsonpath=$states")
    image=$(echo "$pods" | sed -En 's/^(ImagePullBackOff|InvalidImageName) //p' | head -n 1)
    [ -z "$image" ] || refuse "the cluster cannot fetch $image; expected images in a registry that it reads, as" \
        "\`vicinal deploy\` is told with --images and --broker-image"
    # A quota or a policy. A new namespace lacks its service account for a moment.
    said=$(k get events --field-selector reason=FailedCreate \
        --output 'jsonpath={range .items[*]}{.involvedObject.uid} {.message}{"\n"}{end}' |
        grep -F "$made" | grep -v serviceaccount | head -n 1)
    [ -z "$said" ] || refuse "the cluster refuses a pod (${said#* }); expected fewer --hosts, or another --namespace"
    if [ -n "$(k get job agents --output 'jsonpath={.status.failedIndexes}')" ]; then
        say "a pod of agents has failed for good (recovery.restart = true replaces lost ones). Their last words:"
        k logs --selector "$ours,job-name=agents" --container agent --tail 1 --ignore-errors | head -n 3 >&2
        exit 1
    fi
    # No refusal: a cluster may be about to grow.
    said=$(echo "$pods" | sed -n 's/^Unschedulable //p' | head -n 1)
    [ "${said:-$waiting}" = "$waiting" ] || { waiting=$said; say "waiting for the cluster: $said"; }
    sleep 2
done
wait "$following"
code=$(recorder 'containerStatuses[*].state.terminated.exitCode')
[ -n "$code" ] || say "the recorder's pod was lost before its verdict"
exit "${code:-1}"
