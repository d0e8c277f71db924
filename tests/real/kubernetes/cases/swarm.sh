# One cluster, seen with kubectl and with docker.
kubectl create deployment shop --image=web:1 >/dev/null
kubectl expose deployment shop --port=80 >/dev/null
docker service create --detach --no-resolve-image --name swarm_legacy --network kube web:2 >/dev/null
rolled_out deployment/shop
rolled_out deployment/legacy

says 'swarm_shop +replicated +1/1' docker service ls
soon 'version=2' inside deploy/shop 'wget -qO- http://legacy/'
soon 'version=1' inside deploy/legacy 'wget -qO- http://shop/'
says 'version=1' inside deploy/legacy 'wget -qO- http://shop.swarm.svc.cluster.local/'

kubectl scale deployment legacy --replicas=2 >/dev/null
soon 'swarm_legacy +replicated +2/2' docker service ls
pod=$(kubectl get pods -l app=shop -o name)
docker service scale --detach swarm_shop=2 >/dev/null
soon 'shop +2/2' kubectl get deployment shop
says Running kubectl get "$pod"

refused 'Swarm|docker' kubectl set env deployment/legacy A=1
refused 'kubectl' docker service update --detach --env-add A=1 swarm_shop
refused 'kubectl' docker service rm swarm_shop
docker service rm swarm_legacy >/dev/null

# The commands that edit.
kubectl create configmap notes --from-literal=a=1 --dry-run=client -o yaml >notes.yaml
apply <notes.yaml
kubectl diff -f notes.yaml
KUBE_EDITOR='sed -i /^..a:/s/1/2/' kubectl edit configmap notes >/dev/null
refused '- +a: "2".*\+ +a: "1"' kubectl diff -f notes.yaml
refused 'conflict' kubectl apply --server-side -f notes.yaml
kubectl apply --server-side --force-conflicts -f notes.yaml >/dev/null
says 'FIELDS:.*replicas' kubectl explain deployment.spec
