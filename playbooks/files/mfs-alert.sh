#!/bin/sh
# mfs-alert: tells people what happens to the takeover of a MooseFS master, by mail and webhook. Written by mfsctl.
exec /usr/local/lib/mfs-ha/program alert "$@"
