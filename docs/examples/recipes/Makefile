# The tools of environment.yml must be in PATH. TIERQ_BIN is the absolute path of the program that the tests start.
PACKAGE := $(abspath ../../../queue/sdk/python/src)
export PYTHONDONTWRITEBYTECODE := 1

.PHONY: check test

check:
	ruff check --no-cache .
	ruff format --no-cache --check .
	MYPYPATH="$(PACKAGE)" mypy --strict --cache-dir=/dev/null *.py

test:
	PYTHONPATH="$(PACKAGE):$(CURDIR)" python3 -m pytest -q -p no:cacheprovider $(ARGS) tests
