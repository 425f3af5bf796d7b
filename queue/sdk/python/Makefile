# The tools are in docs/examples/environment.yml. TIERQ_BIN names the program that the tests start.
PYTHON ?= python3
OUT ?= dist
EXAMPLES := ../../../docs/examples/python
export PYTHONDONTWRITEBYTECODE := 1

.PHONY: check test dist

check:
	ruff check --no-cache --config pyproject.toml . $(EXAMPLES)
	ruff format --no-cache --config pyproject.toml --check . $(EXAMPLES)
	mypy --exclude '/test_' src bench $(EXAMPLES)

test:
	PYTHONPATH="$(CURDIR)/src" $(PYTHON) -m pytest -q -c pyproject.toml $(ARGS) tests $(EXAMPLES)

dist:
	$(PYTHON) -m hatchling build --target wheel --directory "$(OUT)"
