#!/bin/sh
# Act as an owner, or break a link. Run it in the broker's container:
#
#     docker compose exec broker ./control set MEMBER JSON    change a member's input
#     docker compose exec broker ./control watch MEMBER       print its decisions, until Ctrl-C
#     docker compose exec broker ./control cut MEMBER MEMBER  drop all messages between two neighbours
#     docker compose exec broker ./control heal               restore all links
set -eu
cd /garage

fail() { printf 'control: %s\n' "$*" >&2; exit 2; }

require_member() {
    [ -f "logins/$1.owner.login" ] ||
        fail "no member '$1'; expected one of: $(sed -n 's/^user owner-//p' broker/acl.uncut | tr '\n' ' ')"
}

# Replace this shell with an MQTT client that logs in as an owner: as_owner MEMBER PROGRAM ARGUMENT...
as_owner() {
    password=$(sed -n 's/^password = "\(.*\)"$/\1/p' "logins/$1.owner.login")
    user=owner-$1 program=$2
    shift 2
    exec "$program" -h localhost -p 8883 --cafile ca.pem -u "$user" -P "$password" "$@"
}

# Replace the broker's permissions with standard input. Process 1 passes SIGHUP on to the broker.
replace_permissions() {
    (umask 077 && cat >broker/acl.new)
    mv broker/acl.new broker/acl
    kill -HUP 1
}

case ${1:-}/$# in
set/3)
    require_member "$2"
    # The agent's availability is retained. Its arrival shows that the subscriptions are ready.
    {
        as_owner "$2" mosquitto_sub -t "garage/$2/input" -t "garage/$2/availability" -W 10 -F '%r %t %p' 2>/dev/null &
        echo $!
    } | {
        read -r subscriber
        trap 'kill "$subscriber" 2>/dev/null || true' EXIT
        while read -r retained topic text; do
            case $retained/$topic/$text in
            1/*/availability/online) (as_owner "$2" mosquitto_pub -t "garage/$2/input/set" -m "$3") ;;
            */availability/offline) break ;;
            0/*/input/*'"accepted": true'*) printf '%s\n' "$text" && exit 0 ;;
            0/*/input/*) fail "$text" ;;
            esac
        done
        fail "$2 does not answer; start it with: docker compose start $2"
    }
    ;;
watch/2)
    require_member "$2"
    as_owner "$2" mosquitto_sub -t "garage/$2/decision"
    ;;
cut/3)
    require_member "$2"
    require_member "$3"
    grep -qx "topic write garage/$2/to/$3" broker/acl.uncut || fail "$2 and $3 are not neighbours"
    # Neither agent may read the other's topics any longer. The broker drops the messages silently.
    awk -v a="$2" -v b="$3" '
        $1 == "user" { other = $2 == "agent-" a ? b : $2 == "agent-" b ? a : "" }
        !($2 == "read" && other != "" && index($3, "garage/" other "/") == 1)
    ' broker/acl | replace_permissions
    echo "The link between $2 and $3 is cut."
    ;;
heal/1)
    replace_permissions <broker/acl.uncut
    echo "All links work."
    ;;
*)
    sed -n 's/^#     //p' "$0" >&2
    exit 2
    ;;
esac
