#!/bin/sh
# Written by `vicinal deploy`. Runs the deployment to completion in kubectl's current context, copies the run
# directory into ./runs and deletes the deployment, also after Ctrl-C.
#
# The exit code is the recorder's, or 2 if the cluster cannot run the deployment.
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

command -v kubectl > /dev/null || refuse "kubectl: not found; install it and configure it for a cluster"
said=$(kubectl get --raw /api --request-timeout 10s 2>&1) ||
    refuse "kubectl cannot access a cluster ($(last "$said")); select one with \`kubectl config use-context\`"
objects=$(kubectl kustomize .) || exit 2
kinds="secrets configmaps services persistentvolumeclaims jobs networkpolicies pods"
if [ -f nats-values.yaml ]; then
    command -v helm > /dev/null || refuse "helm: not found; install it to render the NATS chart"
    set -- nats --repo https://nats-io.github.io/k8s/helm/charts/ --version 2.14.2
    [ -z "${NATS_CHART-}" ] || set -- "$NATS_CHART"
    objects="$objects
$(helm template broker "$@" --set-string "namespaceOverride=$namespace" --values nats-values.yaml --skip-tests)" ||
        refuse "cannot render the NATS chart; if it cannot be fetched, set NATS_CHART to the full path of a copy"
    kinds="$kinds statefulsets poddisruptionbudgets"
else
    kinds="$kinds deployments"
fi

# Check permissions first: a partial deployment would hang, or could not be deleted.
may() { k auth can-i --quiet "$@" 2> /dev/null; }
if [ -f namespace.yaml ] && ! { may create namespaces && may delete namespaces; }; then
    refuse "the cluster does not let you create and delete namespaces; use \`vicinal deploy --namespace NS\`" \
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
    refuse "in the namespace $namespace you may not ${lacking#, }; ask its administrator for the role \`edit\`"
there=$(all get --ignore-not-found --output name) || exit 2
[ -z "$there" ] || refuse "$(echo "$there" | head -n 1) exists already; choose another" \
    "--namespace or, if it is left from an earlier run, run \`kubectl delete -k $PWD\` first"

# Copy the run directory through a separate pod, because the recorder's pod has already ended.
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
        # Stop the recorder so that it closes its files, and the agents to free resources for the reader pod.
        k delete job recorder agents --cascade=foreground > /dev/null
        copy || { say "copying failed, so the volume runs was kept; clean up with: kubectl delete -k $PWD"; exit 1; }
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
# End the run when a pod exceeds its memory limit, because a replacement would reach the same limit.
check_memory() {
    killed=$(k get pods --selector $ours --no-headers --output "custom-columns=$columns" 2> /dev/null |
        grep OOMKilled) || return 0
    # shellcheck disable=SC2086  # a list of words
    set -- $killed
    case $1 in broker*) kind=broker= ;; recorder*) kind=recorder= ;; *) kind= ;; esac
    say "pod $1 ran out of memory at its limit of $2; raise the limit with \`vicinal deploy --memory ${kind}SIZE\`"
    exit 1
}
columns='NAME:.metadata.name,LIMIT:.spec.containers[0].resources.limits.memory'
columns="$columns,NOW:.status.containerStatuses[*].state.terminated.reason"
columns="$columns,BEFORE:.status.containerStatuses[*].lastState.terminated.reason"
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
    [ -z "$image" ] || refuse "the cluster cannot fetch $image; push the images to a registry that it can read, and" \
        "pass --images and --broker-image to \`vicinal deploy\`"
    # Detect pods rejected by a quota or policy. Ignore the service account, which a new namespace briefly lacks.
    said=$(k get events --field-selector reason=FailedCreate \
        --output 'jsonpath={range .items[*]}{.involvedObject.uid} {.message}{"\n"}{end}' |
        grep -F "$made" | grep -v serviceaccount | head -n 1)
    [ -z "$said" ] || refuse "the cluster refuses a pod (${said#* }); use fewer --hosts, or another --namespace"
    failed=$(k get job agents --output 'jsonpath={.status.failedIndexes}')
    check_memory
    if [ -n "$failed" ]; then
        say "an agent pod has failed permanently (recovery.restart = true replaces lost ones). End of the logs:"
        k logs --selector "$ours,job-name=agents" --container agent --tail 1 --ignore-errors | head -n 3 >&2
        exit 1
    fi
    # An unschedulable pod is not an error, because the cluster may scale up.
    said=$(echo "$pods" | sed -n 's/^Unschedulable //p' | head -n 1)
    [ "${said:-$waiting}" = "$waiting" ] || { waiting=$said; say "waiting for the cluster: $said"; }
    sleep 2
done
wait "$following"
code=$(recorder 'containerStatuses[*].state.terminated.exitCode')
[ "$code" = 0 ] || check_memory
[ -n "$code" ] || say "the recorder's pod was lost before its verdict"
exit "${code:-1}"
