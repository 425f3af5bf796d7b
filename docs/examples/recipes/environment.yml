# What the recipes and their tests need, from conda-forge: micromamba create -f environment.yml
name: tierq-recipes
channels: [conda-forge]
dependencies:
  - python=3.14
  - postgresql=18
  - psycopg=3.3
  - pytest=9
  - mypy=1.20
  - ruff=0.16
