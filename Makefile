# SPDX-License-Identifier: LGPL-2.1-or-later
# Run as root on Debian 12. Every target installs what it needs. check and check-fast also work without root.

BUILD := build
VENV := $(BUILD)/venv
# Debian's interpreter and its modules: what is tested is what the package uses.
PYTHON := /usr/bin/python3
PYTEST := $(VENV)/bin/python -B -m pytest -q -p no:cacheprovider

HOST_PACKAGES := \
	build-essential dbus dbus-daemon debhelper debian-archive-keyring devscripts dh-python dpkg-dev \
	e2fsprogs etcd-server fence-agents git groff-base ipmitool iproute2 lintian man-db mmdebstrap \
	nftables openipmi pybuild-plugin-pyproject python3-all python3-click python3-cryptography \
	python3-dbus-fast python3-dbus-next python3-dev python3-docutils python3-msgpack python3-pyroute2 \
	python3-dateutil python3-h11 python3-tabulate \
	python3-pystemd python3-setuptools python3-uvloop python3-venv systemd-container

# Only the package and real nodes need these, so a user who is not root can run the other tests without them.
NODE_PACKAGES := \
	debhelper debian-archive-keyring devscripts dh-python lintian mmdebstrap nftables pybuild-plugin-pyproject \
	systemd-container
IS_ROOT := $(filter 0,$(shell id -u))

.PHONY: help demo check check-fast soak soak-scenarios deb setup bench-generator bench-compaction bench-failover bench-log bench-ordering bench-planner conformance faults faults-crowd faults-log faults-phases clean

help: ## this list
	@sed -n 's/^\([a-z-]*\):.*## /\1\t/p' $(MAKEFILE_LIST) | expand -t 20

demo: containers host deb ## three nodes, a database, its web service, a power loss: the promises, live (below 90 s)
	@tools/host-setup curl
	@PYTHONPATH=src:tools $(PYTHON) -B -m demo --output $(BUILD)/demo

# tests/tiers.py selects the tests of each tier.
TIER := $(PYTEST) --durations=20 --tier
RUN_TIERS := PYTEST="$(PYTEST) --durations=20" tools/run-tiers $(BUILD)
SHARDS := no-nodes trixie bookworm own-labs
.PHONY: check-full $(SHARDS:%=check-%) containers

check-fast: setup ## linters, types, contracts, unit tests and a few seeds; no scenarios, no real nodes
	@$(TIER) fast

# The scenarios follow the smoke tests: with two busy processes beside the nodes, leases expire.
# Where containers cannot boot, no package is built and one pytest reports all the tests that it leaves out.
check: setup ## what CI runs: all tests without nodes with thinned sweeps, and smoke tests on real nodes (20 minutes)
	@if tools/can-boot 2>/dev/null; then packaging/build-deb $(BUILD) && $(RUN_TIERS) thinned-rest smoke thinned-scenarios; \
	else $(TIER) thinned,smoke; fi

check-full: containers setup deb ## the whole suite, which is the next four shards (70 minutes)
	@$(RUN_TIERS) $(SHARDS)

check-no-nodes: containers setup ## shard: every test that boots no node, with all sweep values and seeds
	@$(TIER) no-nodes

check-trixie: containers setup deb ## shard: the tests on the shared lab of Debian 13
	@$(TIER) trixie

check-bookworm: containers setup deb ## shard: the tests on the shared lab of Debian 12
	@$(TIER) bookworm

check-own-labs: containers setup deb ## shard: the modules that boot a lab of their own
	@$(TIER) own-labs

# Fails with one line where no node can boot. For root, the programs that the probe runs are installed first.
containers: $(if $(IS_ROOT),host)
	@tools/can-boot

# make soak SEEDS=1000 FROM=500 plays the seeds 500 to 1499; make -k goes on after one that fails.
SEEDS := 100000
FROM := 0

soak: setup ## fuzz runs with 100,000 seeds in the simulator (two hours); stops at the first that breaks an invariant
	@PYTHONPATH=src:tools $(VENV)/bin/python -B -m soak.soak --from $(FROM) --seeds $(SEEDS) --compiled $(BUILD)/soak \
		$(if $(findstring k,$(firstword -$(MAKEFLAGS))),--keep-going)

# make soak-scenarios SALTS=1 FROM=17 plays the salt 17 again, as SYNOD_SALT=17 does for one test.
SALTS := 20
soak-scenarios: setup ## the engine's scenarios with SALTS other timings (5 minutes each, one on every processor)
	@seq $(FROM) $$(($(FROM) + $(SALTS) - 1)) | xargs -P $$(nproc) -I SALT sh -c \
		'SYNOD_SALT=SALT $(PYTEST) --tb=short tests/scenarios >$(BUILD)/salt-SALT.log 2>&1; status=$$?; \
		sed -n "/^FAILED\|^ERROR/s/^/salt SALT: /p; \$$s/^/salt SALT: /p" $(BUILD)/salt-SALT.log; [ $$status = 0 ]'

deb: host ## build/synod_*_all.deb; rebuilt only when a source has changed
	@tools/host-setup $(NODE_PACKAGES)
	@packaging/build-deb $(BUILD)

bench-generator: setup ## the generator's time over the number of unit files
	@PYTHONPATH=src:tools $(VENV)/bin/python -B -m bench.generator

bench-compaction: setup ## what an entry, memory, files and a start cost after 1,000,000 entries (some minutes)
	@PYTHONPATH=src:tools $(VENV)/bin/python -B -m bench.compaction

bench-planner: charts ## what the leader's plans cost, and import cib's against Pacemaker's crm_simulate (some minutes)
	@tools/host-setup pacemaker-cli-utils
	@PYTHONPATH=src:tools $(PYTHON) -B -m bench.planner --output $(BUILD)/bench

bench-failover: charts deb ## time until what a lost node ran is up elsewhere, against Pacemaker (6 minutes)
	@PYTHONPATH=src:tools $(PYTHON) -B -m bench.failover --output $(BUILD)/bench

bench-log: charts ## the ordered log against etcd: throughput, latency, and the gap when the leader dies (3 minutes)
	@PYTHONPATH=src:tools $(PYTHON) -B -m bench.log --output $(BUILD)/bench

bench-ordering: charts deb ## starts over three nodes against plain systemd on one, and what 1,000 units cost (3 minutes)
	@PYTHONPATH=src:tools $(PYTHON) -B -m bench.ordering --deb $(BUILD)/synod_*_all.deb --output $(BUILD)/bench \
		$(if $(ROUNDS),--rounds $(ROUNDS))

conformance: host deb ## every dependency and event on one node and across three: the same but for what is intended (15 minutes)
	@PYTHONPATH=src:tools $(PYTHON) -B -m conformance --deb $(BUILD)/synod_*_all.deb --output $(BUILD)/conformance

FAULTS := 104
# make faults KINDS=killed,killed-all LOAD=4 plays these two, while four busy loops compete with the nodes.
KINDS :=
LOAD := 0
faults: host deb ## FAULTS recorded fault runs on real nodes with a witness (15 minutes)
	@PYTHONPATH=src:tools $(PYTHON) -B -m faults.cluster --runs $(FAULTS) --kinds "$(KINDS)" --load $(LOAD) \
		--deb $(BUILD)/synod_*_all.deb --output $(BUILD)/faults

UNITS := 1000
# make faults-crowd LOAD=4 LEASE=15 has busy loops too, and LeaseSec=15: without, a daemon-reload is too slow then.
LEASE :=
faults-crowd: host deb ## reloads, dying agents and a power loss while UNITS units run on three real nodes (6 minutes)
	@PYTHONPATH=src:tools $(PYTHON) -B -m faults.scale --units $(UNITS) --load $(LOAD) --lease "$(LEASE)" \
		--deb $(BUILD)/synod_*_all.deb --output $(BUILD)/faults-crowd

LOG_FAULTS := 85
faults-log: host ## LOG_FAULTS recorded faults under the log alone, embedded and in etcd, with clients that are judged (16 minutes)
	@PYTHONPATH=src:tools $(PYTHON) -B -m faults.log --runs $(LOG_FAULTS) --output $(BUILD)/faults-log

# make faults-phases PHASE_FAULTS=kill-all,cut-both plays these two.
PHASE_FAULTS :=
faults-phases: host deb ## every fault in every phase of a dependency, on real nodes (9 minutes)
	@PYTHONPATH=src:tools $(PYTHON) -B -m faults.phases --faults "$(PHASE_FAULTS)" --deb $(BUILD)/synod_*_all.deb --output $(BUILD)/faults-phases

setup: charts $(VENV)/.ready ## host packages and the virtual environment of the tests

.PHONY: host
host:
	@tools/host-setup $(filter-out $(if $(IS_ROOT),,$(NODE_PACKAGES)),$(HOST_PACKAGES))

# Large, and only benchmarks and their tests draw charts.
.PHONY: charts
charts: host
	@tools/host-setup python3-matplotlib

$(VENV)/.ready: tools/requirements.txt | host
	$(PYTHON) -m venv --system-site-packages $(VENV)
	$(VENV)/bin/pip install -q --disable-pip-version-check -r tools/requirements.txt
	touch $@

clean: ## remove what was built; cached root file systems of the lab stay
	rm -rf $(BUILD)
