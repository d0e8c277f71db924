# Services, DNS, Ingress and network policies.
start_client
kubectl create deployment web --image=web:1 --replicas=2 --port=80 >/dev/null
kubectl expose deployment web --port=8080 --target-port=80 >/dev/null
kubectl expose deployment web --name=all --cluster-ip=None >/dev/null
kubectl create service externalname alias --external-name=web.network.svc.cluster.local >/dev/null
rolled_out deployment/web
fetch() { inside client "curl -sS --fail --max-time 2 $1"; }

address=$(field service/web .spec.clusterIP)
for name in web web.network web.network.svc web.network.svc.cluster.local alias "$address"; do
    soon 'version=1' fetch "$name:8080"
done
says 'search network.svc.cluster.local svc.cluster.local cluster.local.*ndots:5' inside client 'cat /etc/resolv.conf'
says '^2$' inside client 'nslookup -type=a all.network.svc.cluster.local | grep -c ^Name'
refused 'NXDOMAIN' inside client 'nslookup missing.network.svc.cluster.local'

kubectl create ingress web --rule='shop.example.com/api*=web:8080' --rule='/exact=web:8080' >/dev/null
soon 'version=1' get -H 'Host: shop.example.com' "http://$H2/api/cart"
# Each node starts its own proxy when it gets the first route.
soon 'version=1' get "http://$H3/exact"
refused '404' get "http://$H3/exact/more"
says '^[0-9.]+$' field ingress/web '.status.loadBalancer.ingress[0].ip'

kubectl create ingress secure --rule='secure.example.com/*=web:8080,tls=site' >/dev/null
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 30 -keyout key.pem -out cert.pem \
    -subj /CN=secure.example.com -addext subjectAltName=DNS:secure.example.com 2>/dev/null
kubectl create secret tls site --cert=cert.pem --key=key.pem >/dev/null
soon 'version=1' get --cacert cert.pem --resolve "secure.example.com:443:$H2" https://secure.example.com/

apply <<'END'
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: web}
spec:
  podSelector: {matchLabels: {app: web}}
  ingress:
    - from: [{podSelector: {matchLabels: {access: granted}}}]
      ports: [{port: 80}]
END
is_blocked() { ! fetch web:8080 >/dev/null 2>&1; }
soon '^$' is_blocked
kubectl label pod client access=granted >/dev/null
soon 'version=1' fetch web:8080
