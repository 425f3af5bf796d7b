# What `make release` and `make deploy-test` need, from conda-forge: micromamba create -f environment.yml
name: tierq-deploy
channels: [conda-forge]
dependencies:
  - goreleaser=2.11.2
  - kubernetes-helm=4.2.0
  - docker-compose=5.5.1
  - shellcheck=0.11.0
  - rclone=1.73.3
  - nodejs=24
  - python=3.14
  - hatchling
