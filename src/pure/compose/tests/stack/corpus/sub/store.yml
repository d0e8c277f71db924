services:
  store:
    image: example/store:${STORE_TAG}
    volumes: ["./data:/data"]
    networks: [inner]
    healthcheck: {test: [CMD, ping]}
networks:
  inner: {internal: true, enable_ipv6: true}
