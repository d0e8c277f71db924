# kopf's webhook server, in a pod on a worker, mutates and refuses objects as it does under kube-apiserver.
mkdir -p root/opt
tar -xf "$PYTHON_ROOTFS" -C root
cp -r "$KOPF_BIN"/../lib/python3.*/site-packages "$FIXTURES/webhook/server.py" root/opt
ln -s "$(basename "$(realpath "$KOPF_BIN/python")")" root/usr/bin/python3
tar -c -C root . | docker import - kopf:1 >/dev/null

openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=webhook \
    -addext subjectAltName=DNS:webhook.webhooks.svc -keyout tls.key -out tls.crt 2>/dev/null
kubectl create secret tls webhook --cert=tls.crt --key=tls.key >/dev/null
apply <"$FIXTURES/webhook/widgets.yaml"
apply <<'END'
apiVersion: v1
kind: ServiceAccount
metadata: {name: webhook}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: webhook}
rules:
  - {apiGroups: [""], resources: [namespaces], verbs: [list, watch]}
  - {apiGroups: [apiextensions.k8s.io], resources: [customresourcedefinitions], verbs: [list, watch]}
  - apiGroups: [admissionregistration.k8s.io]
    resources: [mutatingwebhookconfigurations, validatingwebhookconfigurations]
    verbs: [create, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: webhook}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: webhook}
subjects: [{kind: ServiceAccount, namespace: webhooks, name: webhook}]
---
apiVersion: v1
kind: Service
metadata: {name: webhook}
spec: {selector: {app: webhook}, ports: [{port: 443, targetPort: https}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: webhook}
spec:
  selector: {matchLabels: {app: webhook}}
  template:
    metadata: {labels: {app: webhook}}
    spec:
      serviceAccountName: webhook
      nodeName: h2
      containers:
        - name: kopf
          image: kopf:1
          command: [/usr/bin/python3, -m, kopf, run, --standalone, --namespace=webhooks, /opt/server.py]
          env:
            - {name: PYTHONPATH, value: /opt/site-packages}
            - {name: TLS_DIRECTORY, value: /tls}
            - {name: SERVICE_NAMESPACE, value: webhooks}
          ports: [{name: https, containerPort: 9443}]
          readinessProbe: {tcpSocket: {port: https}, periodSeconds: 1}
          volumeMounts: [{name: tls, mountPath: /tls}]
      volumes: [{name: tls, secret: {secretName: webhook}}]
END
rolled_out deployment/webhook
soon fill field mutatingwebhookconfiguration/widgets.example.com '.webhooks[*].name'
soon limit field validatingwebhookconfiguration/widgets.example.com '.webhooks[*].name'
"$FIXTURES/webhook/session" >actual.txt
diff -u "$FIXTURES/webhook/expected.txt" actual.txt >&2

# Without its server, a webhook refuses what it matches, but can be removed.
kubectl delete deployment webhook --cascade=foreground >/dev/null
refused 'failed calling webhook "fill.widgets.example.com"' kubectl label widget b late=yes
kubectl delete {mutating,validating}webhookconfiguration/widgets.example.com >/dev/null
says labeled kubectl label widget b late=yes
kubectl delete crd/widgets.example.com {clusterrole,clusterrolebinding}/webhook >/dev/null
