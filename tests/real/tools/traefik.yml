version: "3.8"
services:
  traefik:
    image: traefik:test
    command:
      - --providers.swarm.endpoint=unix:///var/run/docker.sock
      - --providers.swarm.exposedbydefault=false
      - --entrypoints.web.address=:80
      - --global.checknewversion=false
      - --global.sendanonymoususage=false
    ports: ["8080:80"]
    volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro"]
    networks: [public]
    deploy:
      placement:
        constraints: [node.role == manager]
  web:
    image: web:1
    networks: [public]
    deploy:
      replicas: 2
      labels:
        - traefik.enable=true
        - traefik.http.routers.web.rule=PathPrefix(`/`)
        - traefik.http.services.web.loadbalancer.server.port=80
        # Otherwise Traefik sends requests to stopped tasks until its next poll, in Docker Swarm too.
        - traefik.swarm.lbswarm=true
networks:
  public:
    driver: overlay
