# A proxy with certificates, as many run it on Swarm: required variables, labels, host ports.
version: "3.3"

x-default-opts: &default-opts
  logging:
    driver: json-file
    options:
      max-size: "1m"

services:
  proxy:
    <<: *default-opts
    image: traefik:${TRAEFIK_VERSION-v3.1}
    ports:
      - target: 80
        published: 80
        mode: host
      - target: 443
        published: 443
        mode: host
    deploy:
      placement:
        constraints:
          - node.labels.proxy.certificates == true
      labels:
        - traefik.enable=true
        - traefik.http.routers.dashboard.rule=Host(`proxy.${DOMAIN?Variable not set}`)
        - traefik.http.middlewares.auth.basicauth.users=admin:$$apr1$$x$$y
    volumes:
      - /var/run/docker.sock:/var/run/docker.sock:ro
      - certificates:/certificates
    command:
      - --providers.swarm
      - --certificatesresolvers.le.acme.email=${EMAIL:?set EMAIL}
    networks:
      - public

  whoami:
    <<: *default-opts
    image: traefik/whoami
    restart: unless-stopped
    networks: [public]
    deploy:
      replicas: 0

volumes:
  certificates:

networks:
  public:
    external:
      name: traefik-public
