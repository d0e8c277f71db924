# The modes of claims, and PersistentVolumes on the nodes' directories.
start_client

# kubectl takes a document that starts with a brace for JSON.
apply_flow() { printf -- '---\n%s\n' "$1" | apply; }

# claim NAME [FIELDS]
claim() {
    apply_flow "{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: $1},
        spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}, ${2:-}}}"
}

# volume NAME FIELDS
volume() {
    apply_flow "{apiVersion: v1, kind: PersistentVolume, metadata: {name: $1},
        spec: {accessModes: [ReadWriteOnce], capacity: {storage: 1Gi}, $2}}"
}

# workload NAME SECURITY-CONTEXT [MOUNT [IMAGE]]: a Deployment that mounts the claim NAME at /data.
workload() {
    apply_flow "{apiVersion: apps/v1, kind: Deployment, metadata: {name: $1}, spec: {
        strategy: {type: Recreate}, selector: {matchLabels: {app: $1}}, template: {metadata: {labels: {app: $1}}, spec: {
        securityContext: {$2}, volumes: [{name: data, persistentVolumeClaim: {claimName: $1}}],
        containers: [{name: app, image: '${4:-curl:1}', command: [sh, -c, 'trap exit TERM; sleep 3600 & wait'],
            volumeMounts: [{name: data, mountPath: /data}, ${3:-}]}]}}}}"
}

restart() { kubectl rollout restart "deploy/$1" >/dev/null && rolled_out "deploy/$1"; }
node_of() { kubectl get pods -l "app=$1" -o 'jsonpath={.items[*].spec.nodeName}'; }
other_than() { if [[ $1 == h2 ]]; then echo h3; else echo h2; fi; }
part='{name: data, mountPath: /part, subPath: a/b}'

# A new claim and its subpaths are open to every user, and fsGroup adds to that.
claim open
claim group
claim closed
workload open 'runAsUser: 1000' "$part"
workload group 'runAsUser: 1000, fsGroup: 2000'
workload closed ''
for name in open group closed; do rolled_out "deploy/$name"; done
says '^777 777 $' inside deploy/open 'touch /data/file /part/file && stat -c %a /data /part | tr "\n" " "'
says '^2777 2000$' inside deploy/group 'stat -c "%a %g" /data'

# Data keeps its mode through a restart, a move and a restore.
inside deploy/closed 'touch /data/file && chmod 755 /data'
restart closed
says '^755$' inside deploy/closed 'stat -c %a /data'
swarmr volume move "${CASE}_pvc-open" "$(other_than "$(node_of open)")" >/dev/null
soon '^777$' inside deploy/open 'test -e /part/file && stat -c %a /data'
swarmr volume backup "${CASE}_pvc-open" --pause -o open.tar
inside deploy/open 'touch /data/later'
swarmr volume restore "${CASE}_pvc-open" --stop --force -i open.tar >/dev/null
soon '^777$' inside deploy/open 'test ! -e /data/later && stat -c %a /data'
kubectl delete deploy open group closed >/dev/null

# An image's VOLUME does not hide a part of the claim.
docker import -c 'VOLUME /data/rows' "$CURL_ROOTFS" declared:1 >/dev/null
claim declared
workload declared 'runAsUser: 1000' '' declared:1
rolled_out deploy/declared
inside deploy/declared 'touch /data/rows/file'
restart declared
says '^1000$' inside deploy/declared 'test -e /data/rows/file && stat -c %u /data/rows'
kubectl delete deploy declared >/dev/null

# The same holds below a pod's own hostPath.
on_host="{apiVersion: v1, kind: Pod, metadata: {name: on-host}, spec: {nodeName: h2, terminationGracePeriodSeconds: 0,
    securityContext: {runAsUser: 1000}, volumes: [{name: data, hostPath: {path: /run/case-declared}}],
    containers: [{name: app, image: 'declared:1', command: [sleep, '3600'], volumeMounts: [{name: data, mountPath: /data}]}]}}"
for command in 'touch /data/rows/file' 'test -e /data/rows/file'; do
    apply_flow "$on_host"
    ready pod/on-host
    inside pod/on-host "$command"
    kubectl delete pod on-host >/dev/null
done

# Containers with subpaths share their processes, which lead to no other part of the claim.
apply_flow "{apiVersion: v1, kind: Pod, metadata: {name: shared}, spec: {shareProcessNamespace: true,
    terminationGracePeriodSeconds: 0, volumes: [{name: data, persistentVolumeClaim: {claimName: declared}}], containers: [
    {name: root, image: 'curl:1', command: [sleep, '3600'], securityContext: {runAsUser: 0}, volumeMounts: [$part]},
    {name: other, image: 'curl:1', command: [sleep, '3601']}]}}"
ready pod/shared
says 'sleep.3601' kubectl exec shared -c root -- sh -c 'cat /proc/[0-9]*/cmdline | tr "\0" " "'
says 'Permission denied' kubectl exec shared -c root -- sh -c 'ls /proc/1/root/volumes 2>&1 || true'
kubectl delete pod shared >/dev/null

# A hostPath volume that comes last is used, stays on its node, and ignores fsGroup.
workload host 'fsGroup: 2000' "$part"
claim host 'storageClassName: manual'
soon 'no persistent volumes available' kubectl get events --field-selector involvedObject.kind=PersistentVolumeClaim
volume host 'storageClassName: manual, hostPath: {path: /run/case-volumes}'
rolled_out deploy/host
node=$(node_of host)
inside deploy/host 'echo kept > /part/file && ln -s /etc /data/a/out'
says '^0$' inside deploy/host 'stat -c %g /data'
soon "^$node\$" field pv/host '.metadata.annotations.swarmr\.io/node'
kubectl cordon "$node" >/dev/null
kubectl rollout restart deploy/host >/dev/null
soon "volume pv/host is on node $node" kubectl describe pods -l app=host
kubectl uncordon "$node" >/dev/null
soon '^kept$' inside deploy/host 'cat /data/a/b/file'
[[ $(swarmr volume ls) != *pvc-host* ]] || fail "the claim has a local volume"

# A local volume places its pod and takes fsGroup. No subpath leads out of it.
affinity="nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [$node]}]}]}}"
volume disk "local: {path: /run/case-volumes/a}, $affinity"
claim disk 'storageClassName: "", volumeName: disk'
workload disk 'runAsUser: 1000, fsGroup: 2000'
rolled_out deploy/disk
says '^2000$' inside deploy/disk 'echo more >> /data/b/file && stat -c %g /data'
workload disk '' '{name: data, mountPath: /part, subPath: out}'
soon 'leads out of the volume' kubectl describe pods -l app=disk

# Deleting a claim leaves the files.
kubectl delete deploy/disk pvc/disk >/dev/null
says '^Released$' field pv/disk .status.phase
says '^kept.more$' inside deploy/host 'cat /part/file'
kubectl delete deploy/host pvc/host pv/host pv/disk >/dev/null
