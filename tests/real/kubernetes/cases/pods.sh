# What a pod finds inside: variables, files, its identity and the API.
start_client
kubectl create serviceaccount reader >/dev/null
kubectl create service clusterip my-db --tcp=90 --tcp=80 >/dev/null
db=$(field service/my-db .spec.clusterIP)

apply <<'END'
apiVersion: v1
kind: Pod
metadata:
  name: app
  labels: {tier: back}
spec:
  serviceAccountName: reader
  nodeSelector: {kubernetes.io/hostname: h2}
  securityContext: {runAsUser: 1001, runAsGroup: 1002, fsGroup: 2000, runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
  initContainers:
    - name: first
      image: curl:1
      command: [sh, -c, echo prepared > /work/state]
      volumeMounts: [{name: work, mountPath: /work}]
  containers:
    - name: app
      image: curl:1
      command: [sh, -c, 'echo "$0" > /work/argument; trap exit TERM; sleep 3600 & wait', '$(GREETING) $$(KEPT) {{.Task.ID}}']
      securityContext: {readOnlyRootFilesystem: true, allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
      resources: {limits: {memory: 64Mi}}
      envFrom: [{configMapRef: {name: settings}, prefix: APP_}]
      env:
        - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - {name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
        - {name: IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
        - {name: MEMORY, valueFrom: {resourceFieldRef: {resource: limits.memory, divisor: 1Mi}}}
        - {name: PASSWORD, valueFrom: {secretKeyRef: {name: login, key: password}}}
        - {name: GREETING, value: hello $(POD)}
      volumeMounts:
        - {name: work, mountPath: /work}
        - {name: settings, mountPath: /settings}
        - {name: settings, mountPath: /etc/colour, subPath: colour}
        - {name: all, mountPath: /all}
  volumes:
    - {name: work, emptyDir: {}}
    - {name: settings, configMap: {name: settings}}
    - name: all
      projected:
        defaultMode: 0440
        sources:
          - secret: {name: login}
          - downwardAPI: {items: [{path: labels, fieldRef: {fieldPath: metadata.labels}}]}
END
# Charts create objects in any order.
soon 'settings|login' kubectl events --for pod/app --types=Warning
kubectl create configmap settings --from-literal=colour=red >/dev/null
kubectl create secret generic login --from-literal=password=sesame >/dev/null
ready pod/app
in_app() { kubectl exec app -c app -- sh -c "$1"; }

says "^app h2 $(field pod/app .status.podIP) 64 sesame red\$" in_app 'echo $POD $NODE $IP $MEMORY $PASSWORD $APP_colour'
says "^$db 90 tcp://$db:90\$" in_app 'echo $MY_DB_SERVICE_HOST $MY_DB_SERVICE_PORT $MY_DB_PORT'
says '^hello app \$\(KEPT\) \{\{\.Task\.ID\}\}$' in_app 'cat /work/argument'
says '^prepared.red.*sesame.*tier="back"' in_app 'cat /work/state /etc/colour /all/password /all/labels'
says '^uid=1001 gid=1002 groups=.*2000' in_app id
says 'CapBnd:.0+.*NoNewPrivs:.1.Seccomp:.2' in_app 'cat /proc/self/status'
refused 'Read-only file system' in_app 'touch /tmp/x'

kubectl patch configmap settings -p '{"data":{"colour":"blue","size":"9"}}' >/dev/null
kubectl label pod app tier=front --overwrite >/dev/null
soon '^blue9.*tier="front"' in_app 'cat /settings/colour /settings/size /all/labels'
says '^0$' field pod/app '.status.containerStatuses[0].restartCount'

api() {
    in_app 'cd /var/run/secrets/kubernetes.io/serviceaccount
        curl -sS --max-time 5 --cacert ca.crt -H "Authorization: Bearer $(cat token)" '"https://$1"'/api/v1/namespaces/$(cat namespace)/'"$2"
}
soon 'system:serviceaccount:pods:reader.* cannot list resource' api '$KUBERNETES_SERVICE_HOST:$KUBERNETES_SERVICE_PORT' pods
kubectl create role reader --verb=list --resource=pods >/dev/null
kubectl create rolebinding reader --role=reader --serviceaccount=pods:reader >/dev/null
says '"PodList"' api kubernetes.default.svc pods
says 'Forbidden' api kubernetes.default.svc secrets
says '^yes$' kubectl auth can-i list pods --as system:serviceaccount:pods:reader

# Prometheus scrapes the kubelet's port at each node's address. These two nodes are workers.
scrape() {
    in_app 'curl -sSk --max-time 5 --oauth2-bearer "$(cat /var/run/secrets/kubernetes.io/serviceaccount/token)" '"https://$1:6443/metrics/cadvisor"
}
says 'cannot get resource ..nodes/metrics' scrape "$H2"
kubectl create clusterrole scraper --verb=get --resource=nodes/metrics >/dev/null
kubectl create clusterrolebinding scraper --clusterrole=scraper --serviceaccount=pods:reader >/dev/null
soon 'container_memory_working_set_bytes.container="app"[^ ]*namespace="pods",pod="app". [1-9]' scrape "$H2"
says 'machine_cpu_cores' scrape "$H3"
[[ $(scrape "$H3") != *'namespace="pods",pod="app"'* ]] || fail "h3 reports a pod of h2"

# A token ends with its pod.
token=$(in_app 'cat /var/run/secrets/kubernetes.io/serviceaccount/token')
with_token() { curl -sSk -H "Authorization: Bearer $token" "https://$H1:6443/api/v1/namespaces/pods/pods"; }
says '"PodList"' with_token
kubectl delete pod app >/dev/null
says 'Unauthorized' with_token

kubectl run root --image=curl:1 --overrides='{"spec":{"securityContext":{"runAsNonRoot":true}}}' -- sleep 60 >/dev/null
soon 'CreateContainerConfigError' kubectl get pod root

# An operator runs applications, but cannot get at a node or borrow an account's rights.
swarmr client create pods-operator --grant pods=operator -o operator >/dev/null
as_operator() { kubectl --kubeconfig operator/kubeconfig "$@"; }
says '^ok$' as_operator exec client -- echo ok
refused 'Forbidden' as_operator get pods -n default
refused 'admin' as_operator run host --image=curl:1 --privileged -- sleep 60
kubectl create clusterrolebinding pods-reader --clusterrole=cluster-admin --serviceaccount=pods:reader >/dev/null
refused '[Ff]orbidden' as_operator run thief --image=curl:1 --overrides='{"spec":{"serviceAccountName":"reader"}}' -- sleep 60

# Of two pods with one account, only the admin's acts on what is reserved.
kubectl create serviceaccount issuer >/dev/null
kubectl create rolebinding issuer --clusterrole=edit --serviceaccount=pods:issuer >/dev/null
issuer=(--image=curl:1 '--overrides={"spec":{"serviceAccountName":"issuer","terminationGracePeriodSeconds":1}}' -- sleep 600)
kubectl run trusted "${issuer[@]}" >/dev/null
as_operator run untrusted "${issuer[@]}" >/dev/null
request_token() {
    inside "$1" 'cd /var/run/secrets/kubernetes.io/serviceaccount
        curl -sS --max-time 5 --cacert ca.crt -H "Authorization: Bearer $(cat token)" -H "Content-Type: application/json" -d {} \
            https://kubernetes.default.svc/api/v1/namespaces/pods/serviceaccounts/reader/token'
}
soon 'expirationTimestamp' request_token trusted
soon 'do not hold' request_token untrusted
refused 'trusted controller' as_operator exec trusted -- true
kubectl delete clusterrolebinding pods-reader >/dev/null
swarmr client rm pods-operator >/dev/null
refused 'logged in|Unauthorized|credentials' as_operator get pods
says 'pods-operator' swarmr audit
