#!/usr/bin/env bash
# A real kube-apiserver accepts examples/deploy/kubernetes.yaml, field by field. This is a test of its own, for it takes
# etcd, kube-apiserver and kubectl. What is not in PATH comes from conda-forge into the build folder (packages etcd,
# kubernetes-server and kubernetes-client, by micromamba), 650 MB. B is the build folder.
set -u
B=$(cd "${B:-build}" && pwd)
file=examples/deploy/kubernetes.yaml
work=$(mktemp -d) || exit 1
trap 'exec 2>/dev/null; kill -9 $(jobs -p); wait; rm -rf "$work"' EXIT
. tests/harness/check.sh
. tests/harness/servers.sh

PATH=$B/kubernetes-server/bin:$PATH

bring() {
    command -v etcd && command -v kube-apiserver && command -v kubectl && return
    command -v micromamba || { echo 'neither they nor micromamba are installed' && return 1; }
    HOME=$work MAMBA_ROOT_PREFIX=$work/cache micromamba create -y --no-rc -p "$B/kubernetes-server" -c conda-forge \
        etcd kubernetes-server kubernetes-client
}

start() {
    local token api client peer
    read -r api client peer < <(free_ports 3)
    token=$(openssl rand -hex 16)
    echo "$token,tester,tester,system:masters" >"$work/tokens"
    openssl genrsa -out "$work/key" 2048 2>/dev/null
    etcd --data-dir "$work/etcd" --unsafe-no-fsync --initial-cluster "default=http://127.0.0.1:$peer" \
        --listen-client-urls "http://127.0.0.1:$client" --advertise-client-urls "http://127.0.0.1:$client" \
        --listen-peer-urls "http://127.0.0.1:$peer" --initial-advertise-peer-urls "http://127.0.0.1:$peer" \
        >"$work/log" 2>&1 &
    kube-apiserver --etcd-servers "http://127.0.0.1:$client" --bind-address 127.0.0.1 --secure-port "$api" \
        --advertise-address 127.0.0.1 --endpoint-reconciler-type none --service-cluster-ip-range 10.96.0.0/16 \
        --cert-dir "$work" --token-auth-file "$work/tokens" --authorization-mode RBAC \
        --service-account-issuer https://kubernetes.default.svc --service-account-key-file "$work/key" \
        --service-account-signing-key-file "$work/key" >>"$work/log" 2>&1 &
    printf '%s\n' 'apiVersion: v1' 'kind: Config' 'current-context: test' \
        "clusters: [{name: test, cluster: {server: 'https://127.0.0.1:$api', certificate-authority: $work/apiserver.crt}}]" \
        "users: [{name: test, user: {token: '$token'}}]" \
        'contexts: [{name: test, context: {cluster: test, user: test}}]' >"$work/config"
    export KUBECONFIG=$work/config
}

is_ready() {
    local end=$((SECONDS + 90))
    until kubectl get namespace default >/dev/null 2>&1; do
        [ $SECONDS -lt $end ] || { tail -n 20 "$work/log" && return 1; }
        sleep 0.5
    done
}

accepts() { # accepts FILE: not even a warning, such as for old fields
    kubectl apply --dry-run=server --validate=strict --warnings-as-errors -f "$1"
}

refuses_a_typo() { # or the check before this one means nothing
    sed 's/readinessProbe/readynessProbe/' $file >"$work/typo.yaml"
    ! accepts "$work/typo.yaml"
}

check 'etcd, kube-apiserver and kubectl are here' bring
if [ "$failed" = 0 ]; then
    start
    check 'the API server starts' is_ready
    check "it accepts $file" accepts $file
    check 'it refuses a field that it does not know' refuses_a_typo
fi
summary
