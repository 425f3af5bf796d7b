# The package runs on Node 20. `make test` also runs the examples, which need Node 22.18 or later, and Postgres.
EXAMPLES := ../../../docs/examples/typescript
APPS := $(abspath ../../../docs/examples/apps)
BIN := $(CURDIR)/node_modules/.bin
INSTALLED := node_modules/.package-lock.json
# The frameworks are in a project of their own, so that a build does not have to install them.
FRAMEWORKS := test/frameworks
NPM_CI := npm ci --prefer-offline --include=dev --ignore-scripts --no-audit --no-fund

.PHONY: build link-examples frameworks check test dist

build: $(INSTALLED)
	node build.js

$(INSTALLED): package-lock.json
	$(NPM_CI)

$(FRAMEWORKS)/$(INSTALLED): $(FRAMEWORKS)/package-lock.json
	cd $(FRAMEWORKS) && $(NPM_CI)

# That project gets a copy of the package, because a linked package would not find its peers.
frameworks: build $(FRAMEWORKS)/$(INSTALLED)
	rm -rf $(FRAMEWORKS)/node_modules/tierq
	mkdir $(FRAMEWORKS)/node_modules/tierq
	cp -R package.json dist $(FRAMEWORKS)/node_modules/tierq

link-examples: build
	mkdir -p $(EXAMPLES)/node_modules
	rm -rf $(EXAMPLES)/node_modules/tierq
	ln -s $(CURDIR) $(EXAMPLES)/node_modules/tierq

check: link-examples frameworks
	$(BIN)/biome ci --error-on-warnings .
	$(BIN)/tsc --noEmit
	$(BIN)/tsc -p test
	cd $(EXAMPLES) && $(BIN)/biome ci --error-on-warnings . && $(BIN)/tsc --typeRoots $(CURDIR)/node_modules/@types
	copy=$$(mktemp -d) && trap 'rm -rf "$$copy"' EXIT && ln -s $(CURDIR)/$(FRAMEWORKS)/node_modules "$$copy" && \
	for app in fastify nestjs; do \
		mkdir "$$copy/$$app" && cp $(APPS)/$$app/*.ts $(APPS)/$$app/*.json "$$copy/$$app" && \
		(cd $(APPS)/$$app && $(BIN)/biome ci --error-on-warnings .) && $(BIN)/tsc --noEmit -p "$$copy/$$app" || exit 1; \
	done

test: link-examples frameworks
	$(if $(TIERQ_BIN),,$(error set TIERQ_BIN to the path of the tierq program))
	node --test --test-timeout=300000 --test-concurrency=2 test/*.test.js $(FRAMEWORKS)/*.test.js \
		$(EXAMPLES)/*.test.ts

dist: build
	$(if $(OUT),,$(error set OUT to the directory for the tarball))
	mkdir -p "$(OUT)"
	npm pack --silent --ignore-scripts --pack-destination "$(OUT)"
