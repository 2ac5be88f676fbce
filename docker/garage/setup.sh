#!/bin/sh
# Create the network's logins and certificates once, and give each service its own files.
# The service `setup` runs this as root, with the project in /project and the volumes in /garage and /volumes.
set -eu
source=${GARAGE_FOLDER:-/project}  # holds garage.toml and inputs/

# Leave unchanged files alone, because this script also runs beside running agents.
copy() { cmp -s "$1" "$2" || install -m 600 -o 10001 -g 10001 "$1" "$2"; }

if [ ! -e /garage/source.toml ]; then
    find /garage -mindepth 1 -delete  # the remains of an interrupted setup
    vicinal network init "$source/garage.toml" --out /garage --listen 0.0.0.0 --no-keys >/dev/null
    cp /garage/broker/acl /garage/broker/acl.uncut
    cp "$source/garage.toml" /garage/source.toml
elif ! cmp -s "$source/garage.toml" /garage/source.toml; then
    echo "garage.toml has changed; run 'docker compose down --volumes' to start a new network" >&2
    exit 2
fi

install -m 755 /project/control.sh /garage/control
for login in /garage/logins/*.owner.login; do
    member=$(basename "$login" .owner.login)
    if [ ! -d "/volumes/$member" ]; then
        echo "compose.yaml has no service and volumes for the member $member; copy those of another" >&2
        exit 2
    fi
    copy /garage/network.toml "/volumes/$member/files/network.toml"
    copy /garage/ca.pem "/volumes/$member/files/ca.pem"
    copy "/garage/logins/$member.login" "/volumes/$member/files/agent.login"
    copy "$source/inputs/$member.toml" "/volumes/$member/files/input.toml"
    chown 10001:10001 "/volumes/$member/state"
done
chown -R 10001:10001 /garage
echo "The garage is set up."
