# What `make workflows` needs, from conda-forge: micromamba create -f .ci/environment.yml
name: tierq-ci
channels: [conda-forge]
dependencies:
  - actionlint=1.7.12
  - shellcheck=0.11.0
