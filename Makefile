# `make demo` and `make test` install missing dependencies; see scripts/setup.
SUDO := $(shell [ "$$(id -u)" = 0 ] || echo sudo)
MFSCTL := target/debug/mfsctl
PREFIX ?= /usr/local

.PHONY: all setup build demo demo-down test test-lab test-arm64 test-hosts chaos simulate lint bench install static-build dist generate release-check

all: build

setup:
	@scripts/setup

build: setup
	cargo build

# Builds, brings the eight-node lab up, provisions it, writes and reads a file, shows the status.
demo: build
	@SUDO="$(SUDO)" MFSCTL=$(MFSCTL) scripts/demo

demo-down:
	$(SUDO) $(MFSCTL) lab down

test: setup
	@scripts/test

# All tests on virtual machines that have not passed on this code; takes hours. LAB=drill,backup runs only these groups.
test-lab: setup
	@scripts/test all-lab

# The tests of the node program on ARM64, under emulation.
test-arm64: setup
	@scripts/test-arm64

# Tests a platform on three or more disposable machines, and ERASES their spare disks:
# HOSTS='a b c' VIP=ADDRESS. See docs/develop/test-hosts.md.
test-hosts:
	@scripts/test-hosts

# Injects faults for hours, and writes a report to tests/lab/chaos/results. RUNS=10 repeats each
# scenario, ONLY=a,b selects scenarios, and FAULTS=200 SEED=1 injects random faults instead. LOAD=16
# adds concurrent writers.
chaos: setup
	@scripts/chaos

# Simulates faults against the failover core; see crates/simulator. RUNS=1000000 sets the number of
# schedules, SEED=4711 prints the timeline of one, and MUTANTS=25 runs mutation tests.
simulate:
	@RUNS="$(RUNS)" SEED="$(SEED)" MUTANTS="$(MUTANTS)" UPGRADE="$(UPGRADE)" scripts/simulate

lint: setup
	@scripts/lint

bench: build
	cargo build --release
	@SUDO="$(SUDO)" bench/run

# Every check that a release must pass; at most 150 minutes. Continues after an interruption. CHECKS='lint dist' runs only these.
release-check: setup
	@scripts/release-check $(CHECKS)

# Regenerates the shell completions and the inventory's schema.
generate: build
	@MFSCTL=$(MFSCTL) scripts/generate

# Builds as the invoking user, even under sudo, and installs. Honours PREFIX and DESTDIR.
install:
	@PREFIX="$(PREFIX)" DESTDIR="$(DESTDIR)" scripts/install

# The static program that the packages contain.
static-build: setup
	@scripts/package --program-only

# Builds a .deb, an .rpm and a tar archive in target/dist. Each is then installed and tested in a
# minimal system, which needs root.
dist: setup
	@scripts/package
	cargo $(if $(SUDO),--config 'target."cfg(unix)".runner="$(SUDO)"') test -q --test packages
	@scripts/try-cargo-install
