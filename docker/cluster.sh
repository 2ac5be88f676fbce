#!/usr/bin/env bash
# Run a command against a temporary single-node Kubernetes cluster, where kind and minikube are unavailable:
#
#     docker/cluster.sh IMAGES.tar COMMAND...
#
# IMAGES.tar comes from `docker save` and must include an image vicinal-pause that only sleeps. The cluster and the
# command share private network, mount and process namespaces, so they cannot reach the outside and the cluster ends
# with the command. Network policies are stored but not enforced.
#
# For root on Linux. Needs containerd, containernetworking-plugins, iptables, iproute2 and openssl (Debian), and
# kubernetes-server, kubernetes-node, kubernetes-client, etcd and coredns (conda-forge) on PATH.
set -euo pipefail
[ $# -ge 2 ] || { sed -n '2,/^set/s/^# \{0,1\}//p' "$0" >&2; exit 2; }
if [ $$ != 1 ]; then
    own=$(mktemp -d)
    trap 'rm -rf "$own"' EXIT
    OWN=$own unshare --net --mount --pid --fork --kill-child --mount-proc bash "$0" "$@"
    exit
fi
images=$1 node=10.78.0.1
shift

start() { "$@" >"$OWN/$1.log" 2>&1 & }
await() {
    for _ in $(seq 240); do
        if "$@" >/dev/null 2>&1; then return; fi
        sleep 0.5
    done
    tail -n 3 "$OWN"/*.log >&2
    echo "not within two minutes: $*" >&2
    exit 1
}

for folder in /run /var/lib /var/log; do mount -t tmpfs none $folder; done
# The kubelet would change these kernel settings machine-wide. Mount copies that already have the values it needs.
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
    kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
    copy=$(mktemp -p "$OWN")
    echo "${setting#*=}" >"$copy"
    mount --bind "$copy" "/proc/sys/${setting%=*}"
done
mount --make-rshared /
ip link set lo up
ip link add pods address 02:00:00:78:00:01 type bridge
ip address add $node/24 dev pods
ip link set pods up
ip route add 10.79.0.0/24 dev pods

token=$(openssl rand -hex 16)
echo "$token,admin,admin,system:masters" >"$OWN/tokens"
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=cluster -addext "subjectAltName=IP:$node" \
    -keyout "$OWN/key.pem" -out "$OWN/cert.pem" 2>/dev/null
export VICINAL_CLUSTER=$OWN KUBECONFIG=$OWN/kubeconfig KUBECACHEDIR=$OWN/cache
cat >"$KUBECONFIG" <<END
apiVersion: v1
kind: Config
clusters: [{name: own, cluster: {server: "https://$node:6443", certificate-authority: $OWN/cert.pem}}]
users: [{name: admin, user: {token: "$token"}}]
contexts: [{name: own, context: {cluster: own, user: admin}}]
current-context: own
END
start etcd --data-dir /run/etcd
start kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address $node --advertise-address $node \
    --tls-cert-file "$OWN/cert.pem" --tls-private-key-file "$OWN/key.pem" --token-auth-file "$OWN/tokens" \
    --authorization-mode RBAC --service-cluster-ip-range 10.79.0.0/24 --kubelet-preferred-address-types InternalIP \
    --service-account-issuer own --service-account-key-file "$OWN/key.pem" \
    --service-account-signing-key-file "$OWN/key.pem"

mkdir "$OWN/cni"
cat >"$OWN/cni/pods.conflist" <<END
{"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "pods", "isGateway": true,
 "ipam": {"type": "host-local", "subnet": "10.78.0.0/24", "routes": [{"dst": "10.79.0.0/24"}]}}]}
END
cat >"$OWN/containerd.toml" <<END
version = 2
root = "$OWN/containerd"
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "docker.io/library/vicinal-pause:latest"
restrict_oom_score_adj = true
cni = { bin_dir = "/usr/lib/cni", conf_dir = "$OWN/cni" }
END
start containerd --config "$OWN/containerd.toml"
await ctr version
ctr --namespace k8s.io images import "$images" >/dev/null

await kubectl get --raw /readyz
cat >"$OWN/kubelet.yaml" <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
clusterDNS: [$node]
clusterDomain: cluster.local
resolvConf: ""
failSwapOn: false
cgroupsPerQOS: false
enforceNodeAllocatable: []
evictionHard: {nodefs.available: 0%, imagefs.available: 0%}
imageGCHighThresholdPercent: 100
oomScoreAdj: 0
END
printf 'cluster.local {\n kubernetes {\n  kubeconfig %s own\n }\n}\n' "$KUBECONFIG" >"$OWN/Corefile"
start kube-controller-manager --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0
start kube-scheduler --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0
start kubelet --kubeconfig "$KUBECONFIG" --config "$OWN/kubelet.yaml" --root-dir "$OWN/kubelet" \
    --hostname-override node --node-ip $node
await kubectl wait --for condition=Ready node/node
start kube-proxy --kubeconfig "$KUBECONFIG" --hostname-override node --conntrack-max-per-core 0 --oom-score-adj 0
start coredns -conf "$OWN/Corefile"

# This cluster has no dynamic provisioner, so create volumes in advance.
for k in $(seq 24); do
    mkdir "$OWN/volume-$k"
    cat <<END
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: volume-$k}
spec:
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteOnce]
  local: {path: $OWN/volume-$k}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]}}
END
done | kubectl create --filename - >/dev/null
"$@"
exit
