# The six modules of the Kubernetes Basics tutorial.

# 1. A cluster
says 'Server Version: v1\.34' kubectl version
says 'control plane.* is running at' kubectl cluster-info
soon 'h1 +Ready +control-plane.*h2 +Ready.*h3 +Ready' kubectl get nodes

# 2. Deploy an application
says 'deployment.apps/bootcamp created' kubectl create deployment bootcamp --image=web:1
soon 'bootcamp +1/1 +1 +1' kubectl get deployments
kubectl proxy >/dev/null &
soon '"gitVersion"' get http://localhost:8001/version
pod=$(kubectl get pods -o go-template --template '{{range .items}}{{.metadata.name}}{{"\n"}}{{end}}')
soon "version=1 host=$pod" get "http://localhost:8001/api/v1/namespaces/basics/pods/$pod:80/proxy/"

# 3. Explore it
says "$pod +1/1 +Running +0" kubectl get pods
says 'Status: +Running.*Controlled By: +ReplicaSet/bootcamp-.*Image: +web:1.*Events:.*Started' kubectl describe pods
kubectl logs "$pod" >/dev/null
says "HOSTNAME=$pod" kubectl exec "$pod" -- env
says 'version=1' kubectl exec "$pod" -- wget -qO- http://localhost/

# 4. Expose it
says 'kubernetes +ClusterIP' kubectl get services -n default
kubectl expose deployment/bootcamp --type=NodePort --port 8080 --target-port 80 >/dev/null
says 'Type: +NodePort.*Endpoints: +[0-9.]+:80' kubectl describe services/bootcamp
port=$(kubectl get services/bootcamp -o go-template='{{(index .spec.ports 0).nodePort}}')
says '^3[0-2][0-9]{3}$' echo "$port"
for host in "$H1" "$H2" "$H3"; do soon 'version=1' get "http://$host:$port"; done
says "$pod" kubectl get pods -l app=bootcamp
says bootcamp kubectl get services -l app=bootcamp
kubectl label pods "$pod" version=v1 >/dev/null
says "$pod" kubectl get pods -l version=v1
kubectl delete service -l app=bootcamp >/dev/null
is_closed() { ! get "$1" 2>/dev/null; }
soon '^$' is_closed "http://$H1:$port"

# 5. Scale it
kubectl expose deployment/bootcamp --type=LoadBalancer --port 8080 --target-port 80 >/dev/null
kubectl scale deployments/bootcamp --replicas=4 >/dev/null
soon 'bootcamp +4/4 +4 +4' kubectl get deployments
says 'bootcamp-[a-z0-9]+ +4 +4 +4' kubectl get rs
says '4 desired \| 4 updated \| 4 total \| 4 available' kubectl describe deployments/bootcamp
address=$(field service/bootcamp '.status.loadBalancer.ingress[0].ip')
answers() { for _ in {1..40}; do get "http://$address:8080" | cut -d' ' "-f$1"; done | sort -u; }
count_backends() { answers 2 | wc -l; }
soon '^4$' count_backends
kubectl scale deployments/bootcamp --replicas=2 >/dev/null
soon 'bootcamp +2/2 +2 +2' kubectl get deployments

# 6. Update it
mapfile -t old_pods < <(kubectl get pods -o name)
kubectl set image deployments/bootcamp web=web:2 >/dev/null
says 'successfully rolled out' kubectl rollout status --timeout=120s deployments/bootcamp
# As in Kubernetes, a rollout ends while its last old pod is terminating. That pod answers until the
# nodes have removed it from load balancing, and no request may fail meanwhile.
says '^(version=1.)?version=2$' answers 1
kubectl wait --for=delete --timeout=120s "${old_pods[@]}" >/dev/null
says '^version=2$' answers 1
kubectl set image deployments/bootcamp web=localhost:1/web:10 >/dev/null
soon 'ImagePullBackOff|ErrImagePull' kubectl get pods
says '^version=2$' answers 1
kubectl rollout undo deployments/bootcamp >/dev/null
rolled_out deployments/bootcamp
says '^version=2$' answers 1
says '1 +<none>.*3 +<none>.*4 +<none>' kubectl rollout history deployments/bootcamp
kubectl delete deployments/bootcamp services/bootcamp >/dev/null
soon 'No resources found' kubectl get pods
