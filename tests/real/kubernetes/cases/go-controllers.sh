# Two programs that are built on client-go work from pods, with only the rights that they need.
mkdir root
tar -xf "$CURL_ROOTFS" -C root
cp "$CONTROL_PLANE_BIN/kube-controller-manager" "$COREDNS_BIN/coredns" root
tar -c -C root . | docker import - controllers:1 >/dev/null
apply <<'END'
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: go-controllers}
rules:
  - {apiGroups: [""], resources: [namespaces, services, endpoints], verbs: [list, watch]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch]}
  - {apiGroups: [""], resources: [events], verbs: [create, patch]}
  - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [get, create, update]}
  - {apiGroups: [rbac.authorization.k8s.io], resources: [clusterroles], verbs: [list, watch, patch, escalate]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: go-controllers}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: go-controllers}
subjects: [{kind: ServiceAccount, namespace: go-controllers, name: controller}]
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: controller}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: manager}
spec:
  replicas: 2
  selector: {matchLabels: {app: manager}}
  template:
    metadata: {labels: {app: manager}}
    spec:
      serviceAccountName: controller
      nodeName: h2
      containers:
        - name: manager
          image: controllers:1
          command:
            - /kube-controller-manager
            - --controllers=clusterrole-aggregation-controller
            - --leader-elect-resource-namespace=go-controllers
            - --secure-port=0
---
apiVersion: v1
kind: ConfigMap
metadata: {name: coredns}
data:
  Corefile: |
    example.test {
        kubernetes
        ready
    }
---
apiVersion: v1
kind: Pod
metadata: {name: coredns}
spec:
  serviceAccountName: controller
  nodeName: h3
  containers:
    - name: coredns
      image: controllers:1
      command: [/coredns, -conf, /config/Corefile]
      readinessProbe: {httpGet: {port: 8181, path: /ready}, periodSeconds: 1}
      volumeMounts: [{name: config, mountPath: /config}]
  volumes: [{name: config, configMap: {name: coredns}}]
END

# swarmr never writes the rules of an aggregated role, so these come from the controller.
add_part() {
    kubectl create clusterrole "part-$1" --verb=get --resource="$1" >/dev/null
    kubectl label clusterrole "part-$1" part=yes >/dev/null
}
kubectl create clusterrole whole --aggregation-rule=part=yes >/dev/null
add_part pods
soon '^pods$' field clusterrole/whole '.rules[*].resources[*]'
leader=$(field lease/kube-controller-manager .spec.holderIdentity)
kubectl delete pod "${leader%_*}" >/dev/null
add_part services
soon '^pods services$' field clusterrole/whole '.rules[*].resources[*]'

# Only CoreDNS serves this zone.
ready pod/coredns
addresses() { inside coredns "nslookup -type=a $1.go-controllers.svc.example.test 127.0.0.1 | grep -c '^Address: '"; }
kubectl create service clusterip manager --clusterip=None --tcp=80 >/dev/null
soon '^2$' addresses manager
kubectl scale deployment manager --replicas=1 >/dev/null
soon '^1$' addresses manager
kubectl delete clusterrole/{whole,part-pods,part-services} {clusterrole,clusterrolebinding}/go-controllers >/dev/null
