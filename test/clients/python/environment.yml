# boto3 as it speaks JSON, and Celery, from conda-forge.
name: tierq-clients
channels: [conda-forge]
dependencies:
  - python=3.11
  - boto3=1.43.107
  - celery=5.6
  - pycurl
