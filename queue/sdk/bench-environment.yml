# What the benchmarks of the packages need, from conda-forge: micromamba create -f bench-environment.yml
name: tierq-bench
channels: [conda-forge]
dependencies:
  - python=3.13
  - celery=5.6
  - gevent
  - redis-py
  - redis-server=8
