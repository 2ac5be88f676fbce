# Two commands matter: `make demo` and `make test`. Each sets up everything it needs.
PYTHON ?= $(shell for p in python3.13 python3.12 python3.11 python3; do \
	$$p -c 'import sys; sys.exit(sys.version_info < (3, 11))' 2>/dev/null && echo $$p && break; done)
VENV := .venv
BIN := $(VENV)/bin

.PHONY: demo test test-docker test-kubernetes test-machines simulate lint types check docs bench images demos docker-demo clean

demo: $(VENV)/.installed
	$(BIN)/vicinal run topologies/summary-tree-31.toml

# A file's tests stay together: they share runs that take seconds.
test: $(VENV)/.installed
	$(BIN)/python -m pytest -n auto --maxprocesses 4 --dist loadfile

# 1,000 networks under storms, in virtual time: minutes. SEEDS=0-9999 for a night.
SEEDS ?= 0-999
simulate: $(VENV)/.installed
	$(BIN)/vicinal simulate --seeds $(SEEDS) --jobs $$(nproc 2>/dev/null || echo 2)

# The demo on a Docker engine, with an agent that is killed. Skipped, with the reason, where there is no engine.
test-docker: $(VENV)/.installed
	@if docker version >/dev/null 2>&1; then $(MAKE) images; fi
	$(if $(BROKER),VICINAL_BROKER_IMAGE=$(BROKER)) $(BIN)/python -m pytest -m docker tests/compose

# Deployments on a cluster that is made for them; docker/cluster.sh says what it needs. It reaches no registry, so the
# brokers' images, BROKER and NATS, go in with ours. NATS_CHART is a copy of the chart; without one NATS is skipped.
NATS ?= nats:2.14.2-alpine
test-kubernetes: BROKER ?= eclipse-mosquitto:2
test-kubernetes: BROKERS = $(BROKER) $(if $(NATS_CHART),$(NATS))
test-kubernetes: $(VENV)/.installed images
	for image in $(BROKERS); do docker image inspect $$image >/dev/null 2>&1 || docker pull $$image || exit; done
	printf 'FROM vicinal-agent:$(VERSION)\nENTRYPOINT ["sleep", "infinity"]\n' | docker build --tag vicinal-pause -
	saved=$$(mktemp) && trap 'rm $$saved' EXIT && \
	docker save vicinal-agent:$(VERSION) vicinal-recorder:$(VERSION) vicinal-pause $(BROKERS) >$$saved && \
	VICINAL_BROKER_IMAGE=$(BROKER) VICINAL_NATS_IMAGE=$(NATS) \
	    docker/cluster.sh $$saved $(BIN)/python -m pytest -m kubernetes tests/compose/test_cluster.py

# Runs over three machines, which the tests make of network namespaces, while one is cut off or lost: Linux, as root.
test-machines: $(VENV)/.installed
	$(BIN)/python -m pytest -m machines tests/workers

lint: $(VENV)/.installed
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .

types: $(VENV)/.installed
	$(BIN)/mypy

check: test lint types

# The documentation, into site/: any warning is an error. Nothing is fetched. To read it: site/index.html.
docs: $(VENV)/.installed
	NO_MKDOCS_2_WARNING=1 $(BIN)/mkdocs build --strict --quiet

bench: $(VENV)/.installed
	$(BIN)/python -m benchmarks

# The two images of docker/Dockerfile. Needs a Docker engine, and the network when packages are built in. BASE is an
# image of Python 3.11 or newer in place of the pinned one, BUILD more arguments of `docker build`.
VERSION := $(shell sed -n 's/^version = "\(.*\)"/\1/p' pyproject.toml)
IMAGE = docker build $(BUILD) $(if $(BASE),--build-arg PYTHON=$(BASE)) --file docker/Dockerfile
images:
	@command -v docker >/dev/null || { echo "docker: not found; expected Docker with Compose 2.21 or newer" >&2; exit 1; }
	@docker version >/dev/null
	@$(IMAGE) --target agent --tag vicinal-agent:$(VERSION) . || { \
	    echo "no image; where Docker Hub cannot be reached, BASE=IMAGE names another one with Python 3.11 or newer" >&2; \
	    exit 1; }
	@$(IMAGE) --target recorder --tag vicinal-recorder:$(VERSION) .

# The demos in docker/, written again, with new secrets, which are never committed.
HOSTS_hosts-1000 := --hosts 2
demos: $(VENV)/.installed
	$(BIN)/vicinal compose docker/tree-7/scenario.toml --out docker/tree-7 --build ../..
	$(BIN)/vicinal compose docker/er-31/scenario.toml --out docker/er-31 --build ../..
	$(BIN)/vicinal compose docker/hosts-1000/scenario.toml --out docker/hosts-1000 --build ../.. $(HOSTS_hosts-1000)

# One of them, to its end: make docker-demo DEMO=er-31. BROKER is a Mosquitto 2 in place of the pinned image.
DEMO ?= tree-7
docker-demo: $(VENV)/.installed images
	$(BIN)/vicinal compose docker/$(DEMO)/scenario.toml --out docker/$(DEMO) --build ../.. $(HOSTS_$(DEMO)) \
	    $(if $(BROKER),--broker-image $(BROKER))
	@sh docker/$(DEMO)/play.sh

$(VENV)/.installed: pyproject.toml
	@test -n "$(PYTHON)" || { echo "vicinal needs Python 3.11 or newer on PATH" >&2; exit 2; }
	$(PYTHON) -m venv $(VENV)
	$(BIN)/python -m pip install --quiet --disable-pip-version-check --editable '.[plot,compose,check,page,dask,fast,test,docs,dev]'
	@# pip compiles all but an editable package. Under PYTHONDONTWRITEBYTECODE every process would, anew.
	$(BIN)/python -m compileall -q vicinal mechanisms node broker topologies runner
	@touch $@

clean:
	rm -rf $(VENV) site .mypy_cache .ruff_cache .pytest_cache .hypothesis
