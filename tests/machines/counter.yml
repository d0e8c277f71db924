# Writes each number to one volume and then to another, so only copies of one instant agree.
# It first records the numbers that it has found.
services:
  writer:
    image: ${IMAGE}
    init: true
    stop_signal: SIGTERM
    entrypoint:
      - sh
      - -c
      - |
        number=$$(tail -n 1 /first/numbers)
        echo "$${number:-0} $$(tail -n 1 /second/numbers)" >/first/found
        while number=$$((number + 1)); do
          echo $$number >>/first/numbers
          echo $$number >>/second/numbers
          sleep 0.02
        done
    volumes: [first:/first, second:/second]
    deploy:
      placement:
        constraints: [node.hostname==m2]
volumes:
  first:
  second:
