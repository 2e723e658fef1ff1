#!/bin/sh
# mfs-alert: sends the alerts of a MooseFS master by mail and webhook. Written by mfsctl.
exec /usr/local/lib/mfs-ha/program alert "$@"
