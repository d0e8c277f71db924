services:
  parent:
    image: example/worker
    volumes: ["./jobs:/jobs"]
  worker:
    extends: {service: parent}
    command: work
