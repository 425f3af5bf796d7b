# The peers of `make bench-peers`, from conda-forge: micromamba create -f environment.yml
name: tierq-bench
channels: [conda-forge]
dependencies:
  - rabbitmq-server=4.2
  - redis-server=8
