# Commands that stream, against pods on a worker.
start_client

head -c 5000000 /dev/urandom >original
# Without WebSockets, kubectl uses SPDY, as most Go programs do.
for KUBECTL_REMOTE_COMMAND_WEBSOCKETS in false true; do
    export KUBECTL_REMOTE_COMMAND_WEBSOCKETS
    says '^out$' kubectl exec client -- echo out
    kubectl exec client -- sh -c 'echo out; echo error >&2' >/dev/null 2>errors
    says '^error$' cat errors
    refused 'command terminated with exit code 7' inside client 'exit 7'
    says '^3$' kubectl exec -i client -- wc -l <<<$'a\nb\nc'
    says '^unread$' kubectl exec -i client -- echo unread <original
    says '/dev/pts/' script -qec 'kubectl exec -it client -- tty' /dev/null
    sized='for i in $(seq 100); do stty size | grep "31 97" && exit; sleep 0.1; done'
    says '31 97' script -qec "stty rows 31 cols 97; kubectl exec -it client -- sh -c '$sized'" /dev/null

    kubectl cp original client:/tmp/copy
    kubectl cp client:/tmp/copy returned >/dev/null
    cmp original returned
    rm returned

    says 'HELLO' kubectl run upper -i --rm --restart=Never --image=curl:1 -- tr a-z A-Z <<<hello
    refused 'not found' kubectl get pod upper
done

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

kubectl create serviceaccount visitor >/dev/null
kubectl create rolebinding visitor --clusterrole=edit --serviceaccount="$CASE:visitor" >/dev/null
token=$(kubectl create token visitor)
pods=$(kubectl config view --minify -o 'jsonpath={..server}')/api/v1/namespaces/$CASE/pods

# websocket PATH [PROTOCOL] prints the text in the frames of the first second.
websocket() {
    { curl --silent --insecure --http1.1 --max-time 1 --oauth2-bearer "$token" \
        -H 'Connection: Upgrade' -H 'Upgrade: websocket' -H 'Sec-WebSocket-Version: 13' \
        -H 'Sec-WebSocket-Key: MDEyMzQ1Njc4OWFiY2RlZg==' -H "Sec-WebSocket-Protocol: ${2:-}" \
        "$pods/$1" || (($? == 28 || $? == 52)); } | LC_ALL=C tr -cd '[:print:]'
}
soon '^out$' websocket 'client/exec?stdout=1&command=echo&command=out'
soon '^.?command terminated with non-zero exit code: 1$' websocket 'client/exec?stdout=1&command=false' channel.k8s.io
soon '^11b3V0Cg==$' websocket 'client/exec?stdout=1&command=echo&command=out' base64.channel.k8s.io
soon 'error forwarding port 1' websocket 'client/portforward?ports=1'
soon '^bGFzdCB3b3Jkcwo=$' websocket 'crash/log?previous=true' base64.binary.k8s.io

# An open shell ends with the account that opened it.
kubectl config view --raw --minify >visitor.yaml
kubectl --kubeconfig visitor.yaml config set-credentials visitor --token "$token" >/dev/null
kubectl --kubeconfig visitor.yaml config set-context --current --user visitor >/dev/null
{ kubectl --kubeconfig visitor.yaml exec client -- sh -c 'echo open; sleep 600' || echo ended; } >shell 2>&1 &
soon '^open$' cat shell
kubectl delete serviceaccount visitor >/dev/null
soon 'ended$' cat shell
