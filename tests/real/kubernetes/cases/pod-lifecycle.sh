# Termination messages, the kubelet's user agents, and ephemeral containers.
start_client

apply <<'END'
apiVersion: v1
kind: Pod
metadata: {name: step}
spec:
  restartPolicy: Never
  securityContext: {runAsUser: 1000}
  initContainers:
    - name: first
      image: curl:1
      command: [sh, -ec, 'printf prepared > /run/why']
      terminationMessagePath: /run/why
      securityContext: {readOnlyRootFilesystem: true}
  containers:
    - name: a
      image: curl:1
      command: [sh, -ec, 'printf "42 rows" > /dev/termination-log']
      securityContext: {readOnlyRootFilesystem: true}
    - name: b
      image: curl:1
      command: [sh, -c, 'seq 100; exit 3']
      terminationMessagePolicy: FallbackToLogsOnError
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  nodeName: h2
  containers:
    - name: web
      image: curl:1
      command: [sh, -c, 'trap exit TERM; while :; do (sleep 0.2; printf "HTTP/1.0 200 OK\r\n\r\n") | nc -l -p 80; done & wait']
      readinessProbe: {httpGet: {port: 80}, periodSeconds: 1}
END
soon '^Failed$' field pod/step .status.phase
says '^prepared$' field pod/step '.status.initContainerStatuses[0].state.terminated.message'
says '^42 rows$' field pod/step '.status.containerStatuses[0].state.terminated.message'
says '^21.22.*100$' field pod/step '.status.containerStatuses[1].state.terminated.message'

ready pod/web
soon '[Uu]ser-[Aa]gent: kube-probe/1\.[0-9]+' kubectl logs web

debug() { kubectl debug web --profile=general --image=curl:1 --image-pull-policy=IfNotPresent "$@"; }
debug -c idle --target=web -- sh -c 'echo started; trap exit TERM; sleep 3600 & wait' >/dev/null 2>&1
soon '^started$' kubectl logs web -c idle
says 'nc -l -p 80' kubectl exec web -c idle -- xargs -0 -a /proc/1/cmdline
# Without stdinOnce, the end of the input also ends the attached output, so the result is read from the log.
debug -c shell -i -- sh <<<'echo "$(hostname)-from-stdin"; exit 7' >/dev/null 2>&1
soon '^web-from-stdin$' kubectl logs web -c shell
soon '^7$' field pod/web '.status.ephemeralContainerStatuses[1].state.terminated.exitCode'
says '^true 0$' field pod/web '.status.containerStatuses[0].ready} {.status.containerStatuses[0].restartCount'

# A container signals another, as a configuration reloader does.
apply <<'END'
apiVersion: v1
kind: Pod
metadata: {name: shared}
spec:
  shareProcessNamespace: true
  containers:
    - name: server
      image: curl:1
      command: [sh, -c, 'trap "echo reloaded" HUP; echo $$$$; while :; do sleep 1; done']
    - {name: reloader, image: "curl:1", command: [sleep, "3600"]}
END
ready pod/shared
soon '^[0-9]+$' kubectl logs shared -c server
kubectl exec shared -c reloader -- sh -c "kill -HUP $(kubectl logs shared -c server)"
soon 'reloaded' kubectl logs shared -c server

# A pod that has succeeded, such as that of a Helm test, is not a missing replica.
kubectl run once --image=curl:1 --restart=Never --command -- sh -c true >/dev/null
soon '1/1 completed' swarmr service ls --filter "name=${CASE}_once"
