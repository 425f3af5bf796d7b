# Traefik with TLS in front of two full hosts, for gRPC, the Go client, tierq and HTTP. traefik.yml names this file.
http:
  routers:
    tierq:
      rule: PathPrefix(`/`)
      service: tierq
      tls: {}
  services:
    tierq:
      loadBalancer:
        healthCheck: {path: /health, interval: 2s, timeout: 1s}
        # h2c is HTTP/2 without TLS. Write https:// for hosts with api_tls.
        servers:
          - url: h2c://10.0.0.1:7188
          - url: h2c://10.0.0.2:7188
tls:
  stores:
    default:
      defaultCertificate: {certFile: /etc/traefik/tls/tierq.crt, keyFile: /etc/traefik/tls/tierq.key}
