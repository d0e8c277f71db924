# The kube-dns Service, and Services that lead to addresses instead of selected pods.
start_client
fetch() { inside client "curl -sS --fail --max-time 2 $1"; }
# point_at ADDRESS PORT: makes that the only endpoint of the Service nas.
point_at() {
    apply <<END
---
{apiVersion: v1, kind: Endpoints, metadata: {name: nas}, subsets: [{addresses: [{ip: $1}], ports: [{name: http, port: $2}]}]}
END
}
status_of() { curl --silent --max-time 3 --output /dev/null --write-out '%{http_code}' -H "Host: $1" "http://$H1/"; }

echo from-the-nas >index.html
busybox httpd -f -p 5000 -h . >/dev/null 2>&1 &
apply <<'END'
---
{apiVersion: v1, kind: Service, metadata: {name: nas}, spec: {type: NodePort, ports: [{name: http, port: 80, nodePort: 30500}]}}
END
kubectl create ingress nas --rule='nas.test/*=nas:http' --rule='far.test/*=far:5000' >/dev/null
point_at "$H1" 5000
soon from-the-nas fetch nas
soon from-the-nas get "http://$H2:30500/"
soon from-the-nas get -H 'Host: nas.test' "http://$H2/"

# This host has joined the pods' network for the Ingress, and queries as a pod on the host network does.
resolver=$(kubectl get service/kube-dns --namespace=kube-system -o 'jsonpath={.spec.clusterIP}')
soon 'Name:' busybox nslookup -type=a kubernetes.default.svc.cluster.local "$resolver"

kubectl create service externalname far --external-name="$H1" >/dev/null
soon '^200$' status_of far.test
kubectl patch service far --patch '{"spec": {"externalName": "localhost"}}' >/dev/null
soon '^503$' status_of far.test

kubectl run web --image=web:1 >/dev/null
kubectl run stranger --image=web:1 --namespace=default >/dev/null
ready pod/web
ready pod/stranger --namespace=default
point_at "$(field pod/web .status.podIP)" 80
soon 'version=1' fetch nas
soon '^200$' status_of nas.test
point_at "$(kubectl get pod/stranger --namespace=default -o 'jsonpath={.status.podIP}')" 80
soon '^503$' status_of nas.test
kubectl delete pod stranger --namespace=default --wait=false >/dev/null

point_at "$H1" 5000
soon from-the-nas fetch nas
apply <<'END'
---
{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: closed}, spec: {podSelector: {}, policyTypes: [Egress]}}
END
is_blocked() { ! fetch nas >/dev/null 2>&1; }
soon '^$' is_blocked
says 'Name:' inside client 'nslookup -type=a nas.outside.svc.cluster.local kube-dns.kube-system.svc.cluster.local'
