# What the examples and the packages of queue/sdk need, from conda-forge: micromamba create -f environment.yml
name: tierq-examples
channels: [conda-forge]
dependencies:
  - python=3.14
  - grpcio=1.78
  - grpcio-tools=1.78
  - hatchling
  - pip
  - pytest
  - mypy=1.20
  - ruff=0.16
  - nodejs=24
  - grpcurl
  - traefik=3
  # For the integrations, and the applications in apps/.
  - django=6.0
  - fastapi-core
  - flask=3.1
  - flask-sqlalchemy
  - gevent
  - gunicorn>=25.1
  - opentelemetry-sdk
  - postgresql=18
  - prometheus_client
  - psycopg=3.3
  - pydantic
  - sentry-sdk
  - uvicorn
