# A boto3 that speaks Query, from conda-forge.
name: tierq-clients-query
channels: [conda-forge]
dependencies:
  - python=3.11
  - boto3=1.28.66
  - botocore=1.31.66
