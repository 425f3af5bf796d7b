# Installs and lints the SDKs' side of the suites. The main Makefile calls this file.
# Everything is written to DIR, an absolute path.
GO ?= go
QUICK := $(CURDIR)/quickgo
# CI installs at idle priority, beside its tests.
LIMIT := timeout --foreground 1500

# The module golang needs the same versions of the AWS modules as gocloud.dev, so that those are compiled once.
GOCLOUD := gocloud.dev@v0.50.0
GOCLOUD_DIR = $(shell $(GO) env GOMODCACHE)/$(GOCLOUD)

.DELETE_ON_ERROR:
.PHONY: fetch install check

ENVIRONMENTS := $(addprefix $(DIR)/,js/node_modules/.package-lock.json python/done python-query/done)

install: $(ENVIRONMENTS) $(DIR)/golang $(DIR)/gocloud.test

# Listing a package downloads only the modules that the package needs.
fetch: $(ENVIRONMENTS)
	$(LIMIT) $(GO) -C golang mod download
	cd / && $(LIMIT) $(GO) mod download $(GOCLOUD)
	cd "$(GOCLOUD_DIR)" && $(LIMIT) $(QUICK) $(GO) list -deps -test ./pubsub/awssnssqs >/dev/null

$(DIR)/js/node_modules/.package-lock.json: js/package.json js/package-lock.json
	mkdir -p $(DIR)/js && cp $^ $(DIR)/js
	cd $(DIR)/js && $(LIMIT) npm ci --ignore-scripts --no-audit --no-fund --loglevel=error

$(DIR)/python/done: python/environment.yml
$(DIR)/python-query/done: python/environment-query.yml
$(DIR)/python/done $(DIR)/python-query/done:
	rm -rf $(@D)
	$(LIMIT) micromamba create -y -q --no-pyc --override-channels -c conda-forge -p $(@D) -f $<
	touch $@

$(DIR)/golang: $(wildcard golang/*)
	$(LIMIT) $(QUICK) $(GO) -C golang build -o $@ .

# The go.mod and go.sum of the copy pin what its tests need.
$(DIR)/gocloud.test: Makefile quickgo
	copy=$$(mktemp -d) && trap 'rm -rf "$$copy"' EXIT && cd "$$copy" && \
		$(LIMIT) $(GO) mod download $(GOCLOUD) && \
		cp -R "$(GOCLOUD_DIR)/." . && chmod -R u+w . && \
		$(LIMIT) $(QUICK) $(GO) test -vet=off -c -o $@ ./pubsub/awssnssqs

check: $(DIR)/js/node_modules/.package-lock.json
	$(GO) -C golang mod tidy -diff
	$(QUICK) $(GO) -C golang vet .
	tool=$$($(GO) -C ../.. tool -n staticcheck) && cd golang && $(QUICK) $$tool .
	cd python && ruff check --no-cache . && ruff format --no-cache --check .
	rm -f $(DIR)/js/*.js && cp js/*.js js/biome.json js/tsconfig.json $(DIR)/js
	cd $(DIR)/js && node_modules/.bin/biome ci . && node_modules/.bin/tsc
