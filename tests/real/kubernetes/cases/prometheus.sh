# Prometheus, in a pod on a worker, discovers pods through the API.
tar -C "$PROMETHEUS_BIN/.." -c bin/prometheus | docker import - prometheus:1 >/dev/null
apply <<'END'
apiVersion: v1
kind: ServiceAccount
metadata: {name: prometheus}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: prometheus}
data:
  prometheus.yml: |
    global: {scrape_interval: 1s}
    scrape_configs:
      - job_name: pods
        kubernetes_sd_configs: [{role: pod, namespaces: {own_namespace: true}}]
        relabel_configs: [{source_labels: [__meta_kubernetes_pod_name], target_label: pod}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: prometheus}
spec:
  selector: {matchLabels: {app: prometheus}}
  template:
    metadata: {labels: {app: prometheus}}
    spec:
      serviceAccountName: prometheus
      nodeName: h2
      containers:
        - name: prometheus
          image: prometheus:1
          command: [/bin/prometheus, --config.file=/config/prometheus.yml, --storage.tsdb.path=/data]
          ports: [{containerPort: 9090}]
          readinessProbe: {httpGet: {port: 9090, path: /-/ready}, periodSeconds: 1}
          volumeMounts: [{name: config, mountPath: /config}]
      volumes: [{name: config, configMap: {name: prometheus}}]
END
kubectl create role discovery --verb=get,list,watch --resource=pods >/dev/null
kubectl create rolebinding discovery --role=discovery --serviceaccount=prometheus:prometheus >/dev/null
kubectl expose deployment prometheus >/dev/null
rolled_out deployment/prometheus

query() { kubectl get --raw "/api/v1/namespaces/prometheus/services/prometheus:9090/proxy/api/v1/query?query=$1"; }
soon '"value":\[[0-9.]+,"1"\]' query 'sum(up)'
kubectl scale deployment prometheus --replicas=3 >/dev/null
soon '"value":\[[0-9.]+,"3"\]' query 'sum(up)'
kubectl scale deployment prometheus --replicas=2 >/dev/null
soon '"value":\[[0-9.]+,"2"\]' query 'count(up)'
