# StatefulSets, DaemonSets, jobs, autoscalers and drains.
apply <<'END'
apiVersion: v1
kind: Service
metadata: {name: db}
spec: {clusterIP: None, selector: {app: db}, ports: [{port: 80}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  serviceName: db
  replicas: 2
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      containers: [{name: db, image: "web:1", volumeMounts: [{name: data, mountPath: /data}]}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: agent}
spec:
  selector: {matchLabels: {app: agent}}
  template:
    metadata: {labels: {app: agent}}
    spec:
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      containers:
        - name: agent
          image: web:1
          command: [sh, -c, "trap exit TERM; hostname >/tmp/index.html; busybox httpd -p 9100 -h /tmp; sleep 3600 & wait"]
          ports: [{containerPort: 9100}]
---
apiVersion: batch/v1
kind: Job
metadata: {name: failing}
spec:
  backoffLimit: 1
  template:
    spec:
      restartPolicy: Never
      containers: [{name: job, image: "web:broken"}]
END
rolled_out statefulset/db
soon 'data-db-0 +Bound.*data-db-1 +Bound' kubectl get pvc
soon 'host=db-1' inside db-0 'wget -qO- http://db-1.db/'
says '^db-0.db.controllers.svc.cluster.local$' inside db-0 'hostname -f'
inside db-1 'echo kept >/data/file'
kubectl delete pod db-1 >/dev/null
soon '^kept$' inside db-1 'cat /data/file'
kubectl set image statefulset/db db=web:2 >/dev/null
rolled_out statefulset/db
says '^kept.*version=2' inside db-1 'cat /data/file; wget -qO- localhost'

# Claims outlive their pods, and a deleted claim takes its data along.
kubectl scale statefulset db --replicas=1 >/dev/null
kubectl wait --for=delete --timeout=60s pod/db-1 >/dev/null
kubectl delete pvc data-db-1 --timeout=60s >/dev/null
kubectl scale statefulset db --replicas=2 >/dev/null
soon '^$' inside db-1 'ls /data'

rolled_out daemonset/agent
kubectl create service clusterip agent --tcp=80:9100 >/dev/null
soon '^h1.h2.h3$' inside db-0 'for i in 1 2 3 4 5 6 7 8 9; do wget -qO- http://agent/; done | sort -u'
soon 'version=2' kubectl exec daemonset/agent -- wget -qO- http://db-0.db/
api=$(kubectl get service kubernetes -n default -o 'jsonpath={.spec.clusterIP}')
for pod in $(kubectl get pods -l app=agent -o name); do
    says "^$api:443\$" kubectl exec "$pod" -- sh -c 'api=$KUBERNETES_SERVICE_HOST:$KUBERNETES_SERVICE_PORT
        busybox nc -w 5 $KUBERNETES_SERVICE_HOST $KUBERNETES_SERVICE_PORT </dev/null >/dev/null && echo "$api"'
done
kubectl delete statefulset db --cascade=foreground >/dev/null
says "$H2" kubectl get pods -l app=agent -o wide --field-selector spec.nodeName=h2

kubectl wait --for=condition=Failed --timeout=90s job/failing >/dev/null
says '^2$' field job/failing .status.failed
kubectl create cronjob report --image=web:1 --schedule='0 0 1 1 *' -- echo reported >/dev/null
kubectl create job now --from=cronjob/report >/dev/null
kubectl wait --for=condition=Complete --timeout=90s job/now >/dev/null
says '^reported$' kubectl logs job/now

kubectl create deployment web --image=web:1 >/dev/null
kubectl set resources deployment web --requests=cpu=10m >/dev/null
kubectl autoscale deployment web --min=3 --max=5 --cpu-percent=80 >/dev/null
soon 'web +3/3' kubectl get deployment web
rolled_out deployment/web

node=$(kubectl get pods -l app=web --field-selector status.phase=Running -o 'jsonpath={.items[0].spec.nodeName}')
kubectl create poddisruptionbudget web --selector=app=web --min-available=3 >/dev/null
drain=(kubectl drain "$node" --ignore-daemonsets --delete-emptydir-data)
refused "disruption budget" "${drain[@]}" --timeout=3s
says 'SchedulingDisabled' kubectl get node "$node"
kubectl patch poddisruptionbudget web -p '{"spec":{"minAvailable":2}}' >/dev/null
says 'drained' "${drain[@]}" --timeout=90s
soon 'web +3/3' kubectl get deployment web
says 'No resources found' kubectl get pods -l app=web --field-selector "spec.nodeName=$node"
says 'agent-.*Running' kubectl get pods --field-selector "spec.nodeName=$node"
kubectl uncordon "$node" >/dev/null
