services:
  web:
    command: [serve, --fast]
    environment: {MODE: production}
    ports: !override ["80:80"]
    volumes: ["site:/srv/site"]
    deploy: {replicas: 4}
  debug: !reset null
volumes: {site: {driver: local}}
