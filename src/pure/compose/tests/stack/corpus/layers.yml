services:
  web:
    image: example/web:${TAG}
    command: [serve]
    environment: [MODE=development, KEEP=1]
    ports: ["8080:80"]
    volumes: ["./site:/srv/site", "cache:/cache"]
    labels: {tier: front}
  debug:
    image: example/debug
volumes: {cache: }
