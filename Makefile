# SPDX-License-Identifier: LGPL-2.1-or-later
# Run as root on Debian 12. Every target installs its dependencies.
# check and check-fast also work without root.

BUILD := build
VENV := $(BUILD)/venv
DEBIAN_VENV := $(BUILD)/venv-debian
# Tools and tests run on the default python3 (see .python-version), with the latest release of each library.
PYTHON := $(VENV)/bin/python
# The packages run on this interpreter, with Debian's modules.
DEBIAN_PYTHON := /usr/bin/python3
# Without cached bytecode, each worker and each program that a test starts would compile the sources again.
pytest = env -u PYTHONDONTWRITEBYTECODE $(1)/bin/python -m pytest -q -p no:cacheprovider
PYTEST := $(call pytest,$(VENV))

HOST_PACKAGES := \
	build-essential dbus dbus-daemon debhelper debian-archive-keyring devscripts dh-python dpkg-dev \
	e2fsprogs etcd-server fence-agents git groff-base ipmitool iproute2 kmod libfaketime libsystemd-dev lintian \
	man-db mmdebstrap nftables openipmi pkg-config psmisc pybuild-plugin-pyproject python3-all python3-click \
	python3-cryptography python3-dateutil python3-dbus-fast python3-dev python3-docutils python3-h11 \
	python3-msgpack python3-pyroute2 python3-pystemd python3-setuptools python3-tabulate python3-venv \
	resource-agents strace systemd-container

# Only the package and real nodes need these, so a user who is not root can run the other tests without them.
NODE_PACKAGES := \
	debhelper debian-archive-keyring devscripts dh-python libfaketime lintian mmdebstrap nftables \
	pybuild-plugin-pyproject systemd-container
# For the tests that make check leaves out.
FULL_PACKAGES := \
	ansible-core apt-utils chromium chromium-driver fish gnupg graphviz openssh-client prometheus python3-build \
	python3-installer python3-wheel rpm rpmlint zsh
# What the tests import when they run on Debian's interpreter, beyond the libraries of the packages.
DEBIAN_TEST_PACKAGES := \
	python3-matplotlib python3-pexpect python3-prometheus-client python3-psycopg2 python3-pymysql python3-redis \
	python3-uvloop
IS_ROOT := $(filter 0,$(shell id -u))

.PHONY: help demo check check-fast soak soak-scenarios deb setup bench-generator bench-compaction bench-failover bench-log bench-ordering bench-planner conformance faults faults-crowd faults-log faults-phases faults-survival clean

COMMON := demo docs deb repo check-fast check check-full check-release soak faults clean

# usage: group TITLE PATTERN... Each target is listed under the first pattern that matches its name.
help: ## list the targets
	@rest=$$(sed -n 's/^\([a-z-]*\):.*## /  \1\t/p' $(MAKEFILE_LIST) | expand -t 22); \
	group() { \
		printf '%b:\n' "$$1"; shift; \
		for name; do echo "$$rest" | grep "^  $$name "; rest=$$(echo "$$rest" | sed "/^  $$name /d"); done; \
	}; \
	group 'Common targets' $(COMMON); \
	group '\nMore demonstrations' 'demo-.*'; \
	group '\nTests outside the tiers' 'check-.*' conformance; \
	group '\nFuzz runs' 'soak-.*' mutants fuzz; \
	group '\nFault runs' 'faults-.*'; \
	group '\nBenchmarks' 'bench-.*'; \
	group '\nOther targets' '.*'

demo: containers venv deb ## show ordering and failover on three nodes with PostgreSQL and a web service (under 90 s)
	@tools/host-setup curl
	@PYTHONPATH=src:tools $(PYTHON) -B -m demo --output $(BUILD)/demo

.PHONY: demo-sites
demo-sites: containers venv deb ## show a ticket that moves and fails over between two clusters (3 minutes)
	@tools/host-setup libfaketime
	@PYTHONPATH=src:tools $(PYTHON) -B -m demo.sites --output $(BUILD)/demo-sites

.PHONY: demo-migrate
demo-migrate: containers venv deb ## migrate a Pacemaker cluster with a database, without a restart (2 minutes)
	@PYTHONPATH=src:tools $(PYTHON) -B -m demo.migrate --output $(BUILD)/demo-migrate

# tests/tiers.py selects the tests of each tier. make check JOBS=2 limits the number of processes.
RUN_TIER := PYTEST="$(PYTEST)" DEBIAN_PYTEST="$(call pytest,$(DEBIAN_VENV))" tools/run-tier $(BUILD)
.PHONY: check-full check-release containers

check-fast: setup ## linters, types, contracts, unit tests and a few seeds; no scenarios, no real nodes
	@$(RUN_TIER) fast

check: setup ## the CI run: check-fast, a case of every scenario, and smoke tests on real nodes
	@$(RUN_TIER) check

check-full: containers setup-full ## check, more cases, Debian's Python, and a part of the tests on nodes (an hour); resumes
	@$(RUN_TIER) full

# make check-release PARTS="simulations nodes/fencing" runs only these parts; see tools/run-tier.
PARTS :=
check-release: containers setup-full ## every case of every test (hours); PARTS= selects, and each part resumes
	@$(RUN_TIER) release $(PARTS)

# Not part of a tier, because Debian unstable changes without a commit of ours.
.PHONY: check-sid
check-sid: containers setup deb ## the failover tests on Debian unstable, which has the newest systemd and libraries
	@SYNOD_RELEASE=sid $(PYTEST) --durations=20 tests/nodes/fencing tests/nodes/jobs/test_start_stop.py \
		tests/nodes/cluster/test_faults.py tests/nodes/cluster/test_without_agent.py

# The directory with kube-apiserver and kubectl. Debian has no API server, so the default comes from conda-forge.
KUBERNETES := $(BUILD)/kubernetes/bin
.PHONY: check-kubernetes
check-kubernetes: containers setup deb $(KUBERNETES)/kube-apiserver ## the out-of-service taint, against a real kube-apiserver
	@tools/host-setup openssl
	@SYNOD_KUBERNETES=$(KUBERNETES) $(PYTEST) tests/nodes/kubernetes/check_taints.py

$(BUILD)/kubernetes/bin/kube-apiserver:
	@command -v micromamba >/dev/null || \
		{ echo "install micromamba, or set KUBERNETES= to a directory with kube-apiserver and kubectl" >&2; exit 1; }
	micromamba create -q -y -p $(abspath $(BUILD))/kubernetes -c conda-forge kubernetes-server kubernetes-client

# Fails with a one-line message if containers cannot boot.
# For root, the programs that the probe runs are installed first.
containers: $(if $(IS_ROOT),host)
	@tools/can-boot

# make soak SEEDS=1000 FROM=500 runs the seeds 500 to 1499. With make -k, it continues after a failing seed.
SEEDS := 100000
FROM := 0

soak: venv ## fuzz runs with 100,000 seeds in the simulator (many hours); stops at the first violated invariant
	@PYTHONPATH=src:tools $(PYTHON) -B -m soak.soak --from $(FROM) --seeds $(SEEDS) --compiled $(BUILD)/soak \
		$(if $(CALM),--calm) $(if $(findstring k,$(firstword -$(MAKEFLAGS))),--keep-going)

# make soak-sites SITE_SEEDS=50 FROM=1000 plays the seeds 1000 to 1049.
SITE_SEEDS := 500
soak-sites: setup ## fuzz runs of several sites with 500 seeds in the simulator (a few seconds each)
	@SYNOD_SITE_SEEDS=$(SITE_SEEDS) SYNOD_FIRST_SEED=$(FROM) $(PYTEST) --tb=short tests/tools/simtest/sites/test_fuzz.py

# make soak-scale SIZE="1005 300 --shared" simulates 1,000 satellites that share one replica of the state.
# With "--compiled build/soak" in SIZE, it runs the copy that mypyc compiles for make soak.
SIZE := 100 300
.PHONY: soak-scale soak-sites
soak-scale: venv ## simulate 100 nodes with 300 units, and the loss of a parent, the leader and ten nodes (2 minutes)
	@PYTHONPATH=src:tools $(PYTHON) -B -m soak.scale $(SIZE)

# make soak-scenarios SALTS=1 FROM=17 repeats salt 17. To repeat it for a single test, set SYNOD_SALT=17.
SALTS := 20
soak-scenarios: setup ## run the engine's scenarios with SALTS=20 different timings (5 minutes each, one per processor)
	@seq $(FROM) $$(($(FROM) + $(SALTS) - 1)) | xargs -P $$(nproc) -I SALT sh -c \
		'SYNOD_SALT=SALT $(PYTEST) --tb=short tests/scenarios >$(BUILD)/salt-SALT.log 2>&1; status=$$?; \
		sed -n "/^FAILED\|^ERROR/s/^/salt SALT: /p; \$$s/^/salt SALT: /p" $(BUILD)/salt-SALT.log; [ $$status = 0 ]'

# make mutants MUTANTS=3.7,starts_nothing FROM=200 tries only the mutants of these rules or names, with other seeds.
MUTANTS :=
.PHONY: mutants
mutants: venv ## break one rule at a time, and count the defects that 200 seeds find
	@PYTHONPATH=src:tools $(PYTHON) -B -m mutants --only "$(MUTANTS)" --from $(FROM)

# make fuzz SECONDS=60 TARGETS=state,apply fuzzes only these two of the targets in tools/fuzz/targets.py.
# INPUT=build/fuzz/state.crash-... repeats a saved input.
SECONDS := 300
TARGETS :=
INPUT :=
.PHONY: fuzz
fuzz: $(BUILD)/fuzz/.ready ## feed the decoders and apply() from a coverage-guided fuzzer for SECONDS (5 minutes)
	@PYTHONPATH=src:tools $(BUILD)/fuzz/venv/bin/python -B -m fuzz --seconds $(SECONDS) --targets "$(TARGETS)" \
		--input "$(INPUT)" --output $(BUILD)/fuzz

# atheris has no build for Python 3.15.
$(BUILD)/fuzz/.ready: tools/fuzz/requirements.txt | host
	$(DEBIAN_PYTHON) -m venv --system-site-packages $(BUILD)/fuzz/venv
	$(BUILD)/fuzz/venv/bin/pip install -q --disable-pip-version-check -r tools/fuzz/requirements.txt
	touch $@

deb: host ## build the Debian packages in build/, if a source file has changed
	@tools/host-setup $(NODE_PACKAGES)
	@packaging/build-deb $(BUILD)

SITE := $(BUILD)
.PHONY: docs
docs: venv ## build the documentation site in build/docs/
	@tools/host-setup graphviz
	@$(PYTHON) -B -m sphinx -q -W --keep-going -d $(SITE)/doctrees docs $(SITE)/docs
	@echo $(SITE)/docs/index.html

KEY :=
.PHONY: repo
repo: deb ## build an apt repository in build/repo/, signed with gpg's secret KEY=
	@tools/host-setup apt-utils gnupg
	@packaging/build-repo $(BUILD) "$(KEY)"

.PHONY: rpm
rpm: host ## build the source RPM and the binary RPMs in build/rpm/, if a source file has changed
	@tools/host-setup rpm python3-build python3-installer python3-wheel
	@packaging/build-rpm $(BUILD)

# Benchmarks take their peers from Debian unstable, and print the versions. RELEASE=trixie chooses another release.
PEERS = $(if $(filter command,$(origin RELEASE)),--release $(RELEASE))

bench-generator: venv ## measure the generator's run time by number of unit files
	@PYTHONPATH=src:tools $(PYTHON) -B -m bench.generator

bench-compaction: venv ## measure time per entry, memory, file sizes and start-up time after 1,000,000 entries (some minutes)
	@PYTHONPATH=src:tools $(PYTHON) -B -m bench.compaction

bench-planner: venv ## measure the leader's planner, and compare import cib with Pacemaker's crm_simulate (some minutes)
	@tools/host-setup mmdebstrap debian-archive-keyring
	@PYTHONPATH=src:tools $(PYTHON) -B -m bench.planner $(PEERS) --output $(BUILD)/bench

CIBS := ../shared/peers/pacemaker-scheduler/xml
.PHONY: bench-import
bench-import: venv ## count what import cib translates of CIBS=, and compare the simulated units with crm_simulate (5 minutes)
	@PYTHONPATH=src:tools $(PYTHON) -B -m bench.cib_import $(PEERS) --output $(BUILD)/bench $(CIBS)

# make bench-failover KEYS=move,crash measures only these two of move, unfenced, crash, fenced, promotion, pair and primary.
# With CIBS=DIR it also reports the percentage of bench-import.
KEYS :=
bench-failover: venv deb ## measure failovers, promotions and planned moves, compared with Pacemaker and keepalived (21 minutes)
	@PYTHONPATH=src:tools $(PYTHON) -B -m bench.failover $(PEERS) --keys "$(KEYS)" --output $(BUILD)/bench \
		$(if $(filter command,$(origin CIBS)),--cibs $(CIBS)) \
		$(if $(ROUNDS),--rounds $(ROUNDS))

bench-log: venv ## compare the built-in log with etcd: throughput, latency, and downtime after a leader crash (3 minutes)
	@PYTHONPATH=src:tools $(PYTHON) -B -m bench.log $(PEERS) --output $(BUILD)/bench

# make bench-status KEYS=status,lease UNITS=100 measures only these two of status, scrape, lease, status_vs_pcs and
# simulation, with fewer units.
.PHONY: bench-status
bench-status: venv deb ## measure status and a scrape with 1,000 units, status against pcs, and simulate (5 to 15 minutes)
	@PYTHONPATH=src:tools $(PYTHON) -B -m bench.status $(PEERS) --keys "$(KEYS)" --units $(UNITS) --output $(BUILD)/bench \
		$(if $(ROUNDS),--rounds $(ROUNDS))

.PHONY: bench-fence
bench-fence: venv ## measure the time that synod-fenced adds to a fence agent, and its memory (20 seconds)
	@PYTHONPATH=src:tools $(PYTHON) -B -m bench.fence --output $(BUILD)/bench $(if $(ROUNDS),--rounds $(ROUNDS))

.PHONY: bench-groups
bench-groups: venv deb ## compare process groups with corosync: throughput, latency, and a power loss (5 minutes)
	@tools/host-setup libcpg-dev
	@PYTHONPATH=src:tools $(PYTHON) -B -m bench.groups $(PEERS) --output $(BUILD)/bench $(if $(ROUNDS),--rounds $(ROUNDS))

.PHONY: bench-dlm
bench-dlm: containers venv deb ## compare the recovery of GFS2 after a power loss with corosync and dlm_controld
	@PYTHONPATH=src:tools $(PYTHON) -B -m bench.dlm $(PEERS) --output $(BUILD)/bench $(if $(ROUNDS),--rounds $(ROUNDS))

# make bench-sites KINDS=power,frozen ROUNDS=1 injects only these two of the faults in tools/bench/sites/trial.py.
.PHONY: bench-sites
bench-sites: venv deb ## compare tickets with booth: failover time and overlaps in 33 faults, and planned moves (20 minutes)
	@PYTHONPATH=src:tools $(PYTHON) -B -m bench.sites $(PEERS) --kinds "$(KINDS)" --output $(BUILD)/bench \
		$(if $(ROUNDS),--rounds $(ROUNDS))

bench-ordering: venv deb ## compare starts on three nodes with plain systemd, and guard their cost against the last release (5 minutes)
	@PYTHONPATH=src:tools $(PYTHON) -B -m bench.ordering --deb $(BUILD)/synod_*_all.deb --output $(BUILD)/bench \
		$(if $(ROUNDS),--rounds $(ROUNDS))

# make bench-footprint KEYS=memory,reload measures only these two of memory, reload, attribute, takeover, restart and
# addresses.
.PHONY: bench-footprint
bench-footprint: venv deb ## measure the memory of a node, and the cost of a reload, an attribute and a takeover (20 minutes)
	@PYTHONPATH=src:tools $(PYTHON) -B -m bench.footprint $(PEERS) --keys "$(KEYS)" --output $(BUILD)/bench \
		$(if $(ROUNDS),--rounds $(ROUNDS))

# make bench-width SIZES=30,300 KEYS=read,failover SEED=2 selects the sizes, the stages in tools/bench/width/rows.py,
# and the shape.
.PHONY: bench-width
bench-width: containers venv deb ## time every verb, the bus, the Python client, a boot and a failover with 30 to 1,000 units
	@PYTHONPATH=src:tools $(PYTHON) -B -m bench.width --keys "$(KEYS)" --output $(BUILD)/bench \
		$(if $(SIZES),--sizes "$(SIZES)") $(if $(SEED),--seed $(SEED))

# make bench-scale NODES=12 KEYS=idle,busy boots fewer nodes, and measures only these two of idle, detection, busy and
# reattach. The key simulation runs only if it is named.
NODES := 48
.PHONY: bench-scale
bench-scale: venv deb ## measure the cost per node and failure detection on 48 nodes, against a full mesh and serf
	@PYTHONPATH=src:tools $(PYTHON) -B -m bench.scale $(PEERS) --nodes $(NODES) --keys "$(KEYS)" --output $(BUILD)/bench \
		$(if $(ROUNDS),--rounds $(ROUNDS))

conformance: venv deb ## check that each dependency behaves on three nodes as on one, except as documented (15 minutes)
	@PYTHONPATH=src:tools $(PYTHON) -B -m conformance --deb $(BUILD)/synod_*_all.deb --output $(BUILD)/conformance

FAULTS := 104
# make faults KINDS=killed,killed-all LOAD=4 runs only these two kinds, with four busy loops as CPU load.
KINDS :=
LOAD := 0
# make faults RELEASE=sid chooses the Debian release of the nodes: bookworm, trixie or sid.
RELEASE := trixie
faults: venv deb ## inject FAULTS=104 faults into real nodes, and check for duplicate instances and late failovers (15 minutes)
	@PYTHONPATH=src:tools $(PYTHON) -B -m faults.cluster --runs $(FAULTS) --kinds "$(KINDS)" --load $(LOAD) \
		--release $(RELEASE) --deb $(BUILD)/synod_*_all.deb --output $(BUILD)/faults

UNITS := 1000
# make faults-crowd LOAD=4 LEASE=15 adds four busy loops and sets LeaseSec=15. Without LEASE=, the
# nodes have the shortest lease, of 5 s.
LEASE :=
faults-crowd: venv deb ## inject reloads, agent crashes and a power loss while UNITS=1000 units run on three real nodes (6 minutes)
	@PYTHONPATH=src:tools $(PYTHON) -B -m faults.scale --units $(UNITS) --load $(LOAD) --lease "$(LEASE)" \
		--deb $(BUILD)/synod_*_all.deb --output $(BUILD)/faults-crowd

faults-survival: venv deb ## inject 37 faults at the default settings, and count those that stop nothing (25 minutes)
	@tools/host-setup libfaketime
	@PYTHONPATH=src:tools $(PYTHON) -B -m faults.survival --kinds "$(KINDS)" --deb $(BUILD)/synod_*_all.deb \
		--output $(BUILD)/faults-survival

TRIALS := 20
faults-tolerance: venv deb ## check on real nodes that short outages, pauses and hung agents stop nothing by default (9 minutes)
	@PYTHONPATH=src:tools $(PYTHON) -B -m faults.tolerance --trials $(TRIALS) --deb $(BUILD)/synod_*_all.deb \
		--output $(BUILD)/faults-tolerance

.PHONY: faults-guest
faults-guest: containers venv deb ## pause a QEMU guest that has a hardware watchdog, and hang its kernel (needs an idle amd64 CPU)
	@tools/host-setup kmod qemu-system-x86
	@PYTHONPATH=src:tools $(PYTHON) -B -m faults.guest --deb $(BUILD)/synod_*_all.deb --output $(BUILD)/faults-guest

# make faults-storage RECIPES=nfs KINDS=power,move TRIALS=10 selects from recipes.py and kinds.py in tools/faults/storage.
# With WITHOUT=sysrq, or another name in mutations.py there, the nodes lack that protection, and the run has to fail.
RECIPES :=
WITHOUT :=
.PHONY: faults-storage
faults-storage: TRIALS :=
faults-storage: containers venv deb ## inject faults under iSCSI, NFS, DRBD and PostgreSQL, and look for lost writes
	@PYTHONPATH=src:tools $(PYTHON) -B -m faults.storage --recipes "$(RECIPES)" --kinds "$(KINDS)" --without "$(WITHOUT)" \
		$(if $(TRIALS),--trials $(TRIALS)) --deb $(BUILD)/synod_*_all.deb --output $(BUILD)/faults-storage

# make faults-pair ROWS=devices,witness KINDS=power,split selects rows and columns of the table in synod-quorum(7).
ROWS :=
.PHONY: faults-pair
faults-pair: containers venv deb ## play the table of synod-quorum(7): each fault on each of two machines (an hour)
	@PYTHONPATH=src:tools $(PYTHON) -B -m faults.pair --rows "$(ROWS)" --kinds "$(KINDS)" --release $(RELEASE) \
		--deb $(BUILD)/synod_*_all.deb --output $(BUILD)/faults-pair

OPERATIONS := 100000
.PHONY: faults-endurance
faults-endurance: venv deb ## check that agents and monitors do not grow during OPERATIONS=100000 operations (30 minutes)
	@PYTHONPATH=src:tools $(PYTHON) -B -m faults.endurance --operations $(OPERATIONS) --deb $(BUILD)/synod_*_all.deb \
		--output $(BUILD)/faults-endurance

LOG_FAULTS := 85
faults-log: venv ## inject LOG_FAULTS=85 faults into the log alone, built-in and etcd, and check the clients' histories (16 minutes)
	@PYTHONPATH=src:tools $(PYTHON) -B -m faults.log --runs $(LOG_FAULTS) --output $(BUILD)/faults-log

# make faults-phases PHASE_FAULTS=kill-all,cut-both runs only these two faults.
PHASE_FAULTS :=
faults-phases: venv deb ## inject every fault in every phase of a dependency, on real nodes (9 minutes)
	@PYTHONPATH=src:tools $(PYTHON) -B -m faults.phases --faults "$(PHASE_FAULTS)" --deb $(BUILD)/synod_*_all.deb --output $(BUILD)/faults-phases

setup: venv $(BUILD)/eslint/.ready ## install the host packages, the virtual environment and ESLint

.PHONY: setup-full
setup-full: setup $(DEBIAN_VENV)/.ready
	@tools/host-setup $(FULL_PACKAGES) $(DEBIAN_TEST_PACKAGES)

.PHONY: host
host:
	@tools/host-setup $(filter-out $(if $(IS_ROOT),,$(NODE_PACKAGES)),$(HOST_PACKAGES))

.PHONY: venv
venv: $(VENV)/.ready

PIP_INSTALL := -m pip install -q --disable-pip-version-check --upgrade
$(VENV)/.ready: .python-version pyproject.toml $(wildcard tools/requirements*.txt) | host
	python3 -m venv --clear $(VENV)
	$(PYTHON) $(PIP_INSTALL) pip
	$(PYTHON) $(PIP_INSTALL) --only-deps '.[agent,lab,metrics]'
	rm -rf src/*.egg-info
	$(PYTHON) $(PIP_INSTALL) -r tools/requirements.txt
	touch $@

$(DEBIAN_VENV)/.ready: tools/requirements-debian.txt | host
	$(DEBIAN_PYTHON) -m venv --clear --system-site-packages $(DEBIAN_VENV)
	$(DEBIAN_VENV)/bin/python $(PIP_INSTALL) -r $<
	touch $@

$(BUILD)/eslint/.ready: $(wildcard tools/eslint/*)
	@command -v npm >/dev/null || { echo "ESLint needs Node.js 26 with npm; install it from nodejs.org" >&2; exit 1; }
	rm -rf $(@D) && mkdir -p $(@D) && cp $^ $(@D)
	npm install --prefix $(@D) --engine-strict --ignore-scripts --no-audit --no-fund --loglevel=error
	touch $@

clean: ## remove the build directory and the bytecode; the lab's cached root file systems are kept
	rm -rf $(BUILD)
	find . -name __pycache__ -prune -exec rm -r {} +
