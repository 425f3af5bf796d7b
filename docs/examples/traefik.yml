# Traefik's static configuration. Start it with `traefik --configFile=traefik.yml`.
entryPoints:
  tierq:
    address: ":443"
    transport:
      respondingTimeouts:
        # The default of 60 s ends every stream after that time.
        readTimeout: 0
providers:
  file:
    filename: /etc/traefik/traefik-routes.yml
global:
  checkNewVersion: false
  sendAnonymousUsage: false
