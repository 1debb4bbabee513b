# One broker and its name server, for clients on this host: RMQ_VERSION=TAG docker compose up
# For clients in other containers or on other hosts, set RMQ_HOST to an address at which they reach the broker.
services:
  rmq:
    image: localhost/rmq:${RMQ_VERSION:?set RMQ_VERSION to the tag that docker load has printed}
    command: [mqbroker, --with-namesrv, -c, /etc/rmq/broker.conf, "--brokerIP1=${RMQ_HOST:-127.0.0.1}"]
    ports: # without users anyone who reaches them can send and read
      - 127.0.0.1:9876:9876
      - 127.0.0.1:10909:10909
      - 127.0.0.1:10911:10911
      - 127.0.0.1:8081:8081
    volumes:
      - data:/var/lib/rmq
    stop_grace_period: 60s
    restart: unless-stopped
volumes:
  data:
