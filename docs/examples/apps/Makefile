# Lints and type-checks the Python applications. The tools are in ../environment.yml.
PACKAGE := $(abspath ../../../queue/sdk/python)
APPS := django flask fastapi

.PHONY: check
check:
	ruff check --no-cache --config $(PACKAGE)/pyproject.toml $(APPS)
	ruff format --no-cache --config $(PACKAGE)/pyproject.toml --check $(APPS)
	for app in $(APPS); do \
		(cd $$app && MYPYPATH=$(PACKAGE)/src mypy --config-file ../mypy.ini --cache-dir $(PACKAGE)/.mypy_cache .) || exit 1; \
	done
