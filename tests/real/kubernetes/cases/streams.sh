# Commands that stream, against pods on a worker.
start_client

says '^out$' kubectl exec client -- echo out
refused 'command terminated with exit code 7' inside client 'exit 7'
says '^3$' kubectl exec -i client -- wc -l <<<$'a\nb\nc'
says '/dev/pts/' script -qec 'kubectl exec -it client -- tty' /dev/null

head -c 5000000 /dev/urandom >original
kubectl cp original client:/tmp/copy
kubectl cp client:/tmp/copy returned >/dev/null
cmp original returned

says 'HELLO' kubectl run upper -i --rm --restart=Never --image=curl:1 -- tr a-z A-Z <<<hello
refused 'not found' kubectl get pod upper

kubectl run counter --image=curl:1 -- sh -c 'trap exit TERM; for i in $(seq 600); do echo line $i; sleep 0.2; done' >/dev/null
ready pod/counter
for_two_seconds() { timeout 2 "$@" || (($? == 124)); }
soon 'line [0-9]+' for_two_seconds kubectl attach counter
soon 'line [0-9]+.line' for_two_seconds kubectl logs --follow --tail=0 counter
says '^20[0-9-]+T[0-9:.]+Z line [0-9]+$' kubectl logs --tail=1 --timestamps counter

kubectl run crash --image=curl:1 -- sh -c 'echo last words; exit 3' >/dev/null
soon 'last words' kubectl logs --previous crash
soon 'CrashLoopBackOff' kubectl get pod crash
says '^3$' field pod/crash '.status.containerStatuses[0].lastState.terminated.exitCode'

# The server listens only on the pod's loopback.
inside client 'httpd -p 127.0.0.1:9000 -h /tmp'
kubectl port-forward client 19000:9000 >/dev/null &
soon '^$' get -o forwarded http://127.0.0.1:19000/copy
cmp original forwarded
get -Z -o one -o two http://127.0.0.1:19000/copy http://127.0.0.1:19000/copy 2>/dev/null
cmp one two

soon 'client +[0-9]+m +[0-9]+Mi' kubectl top pods
soon 'h3 +[0-9]+m' kubectl top nodes

# An open shell ends with the account that opened it.
kubectl create serviceaccount visitor >/dev/null
kubectl create rolebinding visitor --clusterrole=edit --serviceaccount="$CASE:visitor" >/dev/null
kubectl config view --raw --minify >visitor.yaml
kubectl --kubeconfig visitor.yaml config set-credentials visitor --token "$(kubectl create token visitor)" >/dev/null
kubectl --kubeconfig visitor.yaml config set-context --current --user visitor >/dev/null
{ kubectl --kubeconfig visitor.yaml exec client -- sh -c 'echo open; sleep 600' || echo ended; } >shell 2>&1 &
soon '^open$' cat shell
kubectl delete serviceaccount visitor >/dev/null
soon 'ended$' cat shell
