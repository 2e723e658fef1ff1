# demo and test set up what is missing by themselves; see scripts/setup.
SUDO := $(shell [ "$$(id -u)" = 0 ] || echo sudo)
MFSCTL := target/debug/mfsctl
PREFIX ?= /usr/local

.PHONY: all setup build demo demo-down test test-lab chaos simulate lint bench install static-build dist generate release-check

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

# Faults for hours, report in tests/lab/chaos/results: RUNS=10 of every scenario, or ONLY=a,b; or FAULTS=200 SEED=1 random ones.
# LOAD=16 adds concurrent writers.
chaos: setup
	@scripts/chaos

# Schedules of faults against the failover core: RUNS=1000000, SEED=4711 for the timeline of one, or MUTANTS=25; see crates/simulator.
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

# Writes completions and the inventory's schema anew.
generate: build
	@MFSCTL=$(MFSCTL) scripts/generate

# Builds as the caller, also under sudo; PREFIX=/opt/mfsctl and DESTDIR are understood.
install:
	@PREFIX="$(PREFIX)" DESTDIR="$(DESTDIR)" scripts/install

# The static program that the packages contain.
static-build: setup
	@scripts/package --program-only

# .deb, .rpm and a tar archive in target/dist. Each is then installed into a bare system, by root, and tried there.
dist: setup
	@scripts/package
	cargo $(if $(SUDO),--config 'target."cfg(unix)".runner="$(SUDO)"') test -q --test packages
	@scripts/try-cargo-install
