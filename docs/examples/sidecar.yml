# Each task has two containers. A sidecar rewrites the page in a scratch volume, and the server starts
# once the page exists.
services:
  web:
    image: ${IMAGE:-busybox}
    command: [busybox, httpd, -f, -p, "8080", -h, /www]
    # As process 1, httpd and sh ignore SIGTERM.
    stop_signal: SIGKILL
    depends_on: [writer]
    deploy:
      replicas: 2
    x-swarmr:
      scratch: ["site:/www,ro"]
      readiness_probe: http=8080/,period=2s
      routes: ["sidecar.localhost=8080"]
  writer:
    image: ${IMAGE:-busybox}
    network_mode: service:web
    command:
      - sh
      - -c
      - while echo "Written by the sidecar at $$(date)" >/site/new; do busybox mv /site/new /site/index.html; sleep 5; done
    stop_signal: SIGKILL
    x-swarmr:
      scratch: ["site:/site"]
      startup_probe: period=1s,failures=30,cmd=test -f /site/index.html
