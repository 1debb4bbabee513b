# One broker and its name server: RMQ_VERSION=TAG docker compose up
# Clients on this host use the name server 127.0.0.1:9876, and those in other containers of this file rmq:9876.
# For clients on other hosts, set RMQ_HOST to an address of this host, and publish the ports there.
# Metrics and health are at http://127.0.0.1:10918. For the console there, set RMQ_LOGINS to a file with lines NAME:PASSWORD.
services:
  rmq:
    image: localhost/rmq:${RMQ_VERSION:?set RMQ_VERSION to the tag that docker load has printed}
    command:
      - mqbroker
      - --with-namesrv
      - -c
      - /etc/rmq/broker.conf
      - --externalListenPort=9877
      - --externalAddress=${RMQ_HOST:-127.0.0.1}:10911
      - --httpAddress=0.0.0.0
      - --consolePasswordFile=${RMQ_LOGINS:+/etc/rmq/logins}
      # For mqadmin in this container. Docker's published ports come from its gateway; rootless Podman's do not, so remove it there.
      - --directClientsFrom=local
    ports: # without users anyone who reaches them can send and read
      - 127.0.0.1:9876:9877
      - 127.0.0.1:10909:10909
      - 127.0.0.1:10911:10911
      - 127.0.0.1:8081:8081
      - 127.0.0.1:10918:10918
    volumes:
      - data:/var/lib/rmq
      - ${RMQ_LOGINS:-/dev/null}:/etc/rmq/logins:ro
    stop_grace_period: 60s
    restart: unless-stopped
volumes:
  data:
