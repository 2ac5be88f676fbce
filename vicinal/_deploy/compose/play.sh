#!/bin/sh
# Written by `vicinal compose`. Runs the project to completion and shuts it down, also after Ctrl-C.
#
# Progress and the agents' output are on standard error, the result on standard output.
# The exit code is the recorder's.
set -u
cd "$(dirname "$0")" || exit 1

say() { echo "$*" >&2; }
compose() { docker compose --progress "$progress" "$@"; }

needs() { say "$1; expected Docker with Compose 2.21 or newer"; exit 1; }
command -v docker > /dev/null || needs "docker: not found"
docker version > /dev/null || exit 1
found=$(docker compose version --short 2> /dev/null) || needs "docker compose: not found"
found=${found#v}
# Refuse only what is known to be too old. Some builds call their version "dev".
case $found in
[01].* | 2.[0-9].* | 2.1[0-9].* | 2.20.*) needs "Docker Compose is $found" ;;
esac
if ! images=$(docker compose config --images 2> /dev/null); then
    docker compose config --quiet 2>&1 | head -n 1 >&2  # the error is repeated for every service
    exit 1
fi

# Compose takes its files and the project's name from .env and the environment, which may serve another project.
refuse() { say "$*"; exit 2; }
has_line() { printf '%s\n' "$1" | grep -qxF -e "$2"; }
read_name() { sed -n 's/^name: //p' | tr -d '"\r'; }
list_paths() { docker compose "$@" config --format json | sed -nE 's,^ *"(file|source)": "(.*[/\\].*)".*,\2,p'; }
project=$(docker compose config | read_name)
services=$(docker compose config --services) || exit 1
own_name=$(read_name < compose.yaml)
own_services=$(docker compose --file compose.yaml config --services) || exit 1
own_volumes=$(docker compose --file compose.yaml config --volumes) || exit 1
added_services=$(echo "$services" | grep -vxF -e "$own_services")

# Test whether the selected files have our services, and mount them from this folder.
extends_own_file() {
    echo "$own_services" | grep -qvxF -e "$services" && return 1
    own_paths=$(list_paths --file compose.yaml)
    list_paths | while read -r path; do
        # shellcheck disable=SC3013  # every sh has -ef
        if has_line "$own_paths" "$path" || [ "$path" -ef mosquitto.conf ] || [ "$path" -ef . ]; then echo yes; fi
    done | grep -q yes
}

refuse_name() {
    refuse "the name $project belongs to another Compose project, which has the $1; set COMPOSE_PROJECT_NAME to" \
        "an unused name, or remove it from .env and the environment"
}

# Refuse if another project has containers under this name. Set $kept to the added services that already have one.
check_containers() {
    format='{{.Names}}|{{.State}}|{{.Label "com.docker.compose.service"}}|{{.Label "vicinal.run"}}'
    format=$format'|{{.Label "com.docker.compose.project.working_dir"}}|{{.Mounts}}|{{.Command}}'
    containers=$(docker ps --all --no-trunc --filter "label=com.docker.compose.project=$project" --format "$format") || exit 1
    kept=
    while IFS='|' read -r name state service run folder mounts command; do
        [ -n "$name" ] || continue
        # The setup has no label, nor has any container of version 0.5 or earlier.
        case $service:$command in
        setup:*vicinal.*.entrypoints* | recorder:*'vicinal record /run/secrets/'* | page:*'vicinal page /runs'*) run=yes ;;
        *'node --part /run/secrets/part.json'* | broker:*'/run/state/supervise.sh mosquitto'*) run=yes ;;
        broker:*) case $mounts in *"$PWD/secrets/broker-acl"*) run=yes ;; esac ;;
        esac
        # shellcheck disable=SC3013
        if has_line "$added_services" "$service"; then
            kept=$(printf '%s\n' "$kept" "$service")
        elif [ -z "$run" ] && [ "$project" != "$own_name" ]; then
            refuse_name "container $name"
        elif [ "$state" != exited ] && [ ! "$folder" -ef . ]; then
            refuse "the project $project is running from $folder; wait for it, end it with" \
                "\`docker compose -p $project down\`, or set COMPOSE_PROJECT_NAME to an unused name"
        fi
    done << END
$containers
END
}

# A project that is down has only its volumes.
check_volumes() {
    [ "$project" != "$own_name" ] || return 0
    added_volumes=$(docker compose config --volumes | grep -vxF -e "$own_volumes")
    volumes=$(docker volume ls --filter "label=com.docker.compose.project=$project" \
        --format '{{.Label "com.docker.compose.volume"}}') || exit 1
    for volume in $volumes; do
        case $volume in
        agent-*-store | host-*-store | agent-*-secrets | host-*-secrets | recorder-secrets) ;;
        state | broker-secrets | page-secrets) has_line "$volumes" recorder-secrets ;;  # anyone might use these names
        *) false ;;
        esac || has_line "$added_volumes" "$volume" || refuse_name "volume $volume"
    done
}

# A script that has started no container yet is visible only by its lock.
take_lock() {
    engine=$(echo "${DOCKER_HOST-} ${DOCKER_CONTEXT-}" | cksum | cut -d ' ' -f 1)
    lock=${TMPDIR:-/tmp}/vicinal-play-$(id -u)-$engine-$project
    holder=$(cat "$lock" 2> /dev/null)
    [ -z "$holder" ] || kill -0 "$holder" 2> /dev/null || rm -f "$lock"
    if ! (set -C && echo $$ > "$lock") 2> /dev/null; then
        [ -e "$lock" ] || refuse "cannot create $lock; set TMPDIR to a folder that you can write"
        refuse "the project $project is running in another play.sh, which holds $lock; wait for it, or set" \
            "COMPOSE_PROJECT_NAME to an unused name"
    fi
    trap 'rm -f "$lock"' EXIT
}

# `down --volumes` would also delete the volumes that the user's files add.
remove_project() {
    # shellcheck disable=SC2046  # a list of words
    if ! output=$(compose rm --stop --force --volumes $(echo "$services" | grep -vxF -e "$kept") 2>&1); then
        say "$output"
        return 1
    fi
    [ -n "$kept" ] || compose down >&2 || return
    [ -z "$own_volumes" ] || echo "$own_volumes" | sed "s/^/${project}_/" | xargs docker volume rm --force > /dev/null
}

extends_own_file || refuse "COMPOSE_FILE selects another project than $PWD/compose.yaml; remove it from .env and" \
    "the environment, or run \`COMPOSE_FILE=compose.yaml sh $0\`"
take_lock
check_containers
check_volumes

# Pulling or building a missing image can take minutes, so show progress in that case.
progress=quiet
# shellcheck disable=SC2086  # a list of words
docker image inspect $images > /dev/null 2>&1 || progress=auto

end() {
    code=$?
    trap '' INT TERM HUP
    [ -z "$events" ] || kill "$events" 2> /dev/null
    progress=quiet  # keep the last message visible
    # Retry once, because a second Ctrl-C still interrupts docker.
    remove_project || remove_project
    [ -z "$logs" ] || kill "$logs" 2> /dev/null
    wait
    [ ! -e "$scratch/out-of-memory" ] || [ $code = 0 ] || code=1
    rm -rf "$scratch" "$lock"
    exit $code
}
scratch=$(mktemp -d) || exit 1
events=
logs=
trap end EXIT
trap 'exit 130' INT
trap 'exit 143' TERM
trap 'exit 129' HUP

# Make the recorder print the run directory's path outside the container.
VICINAL_RUNS=$PWD/runs
export VICINAL_RUNS

# End the run when a container exceeds its memory limit, because a restart would reach the same limit.
report_memory() {
    read -r container service || return
    if [ "$service" = page ]; then
        say "the page ran out of memory; the run continues"
        report_memory
        return
    fi
    : > "$scratch/out-of-memory"
    bytes=$(docker inspect --format '{{.HostConfig.Memory}}' "$container" 2> /dev/null)
    case $service in broker) kind=broker= ;; recorder | setup) kind=recorder= ;; *) kind= ;; esac
    say "$service ran out of memory${bytes:+ at its limit of $((bytes / 1048576)) MiB};" \
        "raise the limit with \`vicinal compose --memory ${kind}SIZE\`"
    compose kill --signal TERM recorder > /dev/null 2>&1
}
mkfifo "$scratch/events"
docker events --filter event=oom --filter "label=com.docker.compose.project=$project" \
    --format '{{.Actor.ID}} {{index .Actor.Attributes "com.docker.compose.service"}}' > "$scratch/events" &
events=$!
report_memory < "$scratch/events" &

if [ $progress = auto ] && [ -f build-context/Dockerfile ]; then
    say "building the images"  # both at once, or the recorder would have to wait for that of the agents
    compose build >&2 || exit 1
fi
say "starting the broker and the recorder"
remove_project || exit 1  # containers left by an earlier run have outdated secrets
if compose up --detach --no-recreate --wait recorder; then begun=yes; else begun=; fi
recorder=$(docker compose ps --all --quiet recorder)
if [ -z "$begun" ]; then
    who=broker code=1
    for service in recorder setup; do
        container=$(docker compose ps --all --quiet $service 2> /dev/null)
        status=$(docker inspect --format '{{.State.ExitCode}}' "$container" 2> /dev/null)
        [ "${status:-0}" = 0 ] || who=$service code=$status
    done
    words=$(docker compose logs --no-log-prefix --tail 10 $who 2> /dev/null)
    [ -z "$words" ] || say "the $who has not started. End of its log:
$words"
    for image in $(echo "$images" | sort -u); do
        docker image inspect "$image" > /dev/null 2>&1 || lacking="${lacking-}, $image"
    done
    [ -z "${lacking-}" ] || say "missing: ${lacking#, }; generate the project again with" \
        "\`vicinal compose --with-dockerfile\`, so that it builds its images; or run \`make images\` in a checkout," \
        "or pass --images and --broker-image"
    exit "$code"
fi
say "starting the agents"
docker logs --follow "$recorder" &
result=$!
others=$(echo "$services" | grep -vxE 'setup|broker|recorder')
# shellcheck disable=SC2086  # a list of words
if ! compose up --detach --no-recreate --no-deps $others; then
    # If the recorder has exited, continue so that its error and exit code are reported.
    [ "$(docker inspect --format '{{.State.Running}}' "$recorder")" = false ] || exit 1
fi
# The page logs its address. Agents log only errors, and what the user's code prints. Their last words after a failed
# run would bury its error.
mkfifo "$scratch/logs"
while IFS= read -r line; do
    case $line in *'vicinal agent: ended by a signal'* | *-1' exited with code 0'* | *-1' exited with code 1' | *'page-1 exited with code 143'*) ;; *) printf '%s\n' "$line" >&2 ;; esac
done < "$scratch/logs" &
# shellcheck disable=SC2046  # a list of words
docker compose logs --follow $(echo "$own_services" | grep -E '^(agent-|host-|page$)') > "$scratch/logs" 2>&1 &
logs=$!
wait $result
exit "$(docker wait "$recorder")"
