# The peers of `make measure NAME=bench-peers` and `make measure NAME=bench-sqs`, from conda-forge:
# micromamba create -f environment.yml
name: tierq-bench
channels: [conda-forge]
dependencies:
  - flask=3.1
  - flask-cors=6.0
  - moto=5.1.22
  - rabbitmq-server=4.2
  - redis-server=8
