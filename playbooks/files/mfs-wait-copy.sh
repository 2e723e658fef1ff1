#!/bin/sh
# Waits until the metalogger has downloaded the metadata. It downloads at its start, which may have
# been before the master served, so it is restarted after half of SECONDS. Only seconds without
# progress count, because a restart would abort a running download.
#
# usage: mfs-wait-copy.sh UNIT DIRECTORY SECONDS
copy=$2/metadata_ml.mfs.back
tries=0 got=0
until [ -f "$copy" ] && [ "$(head -c 8 "$copy")" = "MFSM 2.0" ]; do
    had=$got
    got=$(stat -c %s "$2/metadata_ml.tmp" 2>/dev/null || echo 0)
    [ "$got" -le "$had" ] || tries=0
    tries=$((tries + 1))
    if [ "$tries" -ge "$3" ]; then
        echo "no $copy, and nothing arrived for $3 s: does the master serve, and has it stored its metadata?" >&2
        systemctl status --no-pager --full --lines=15 "$1" >&2
        exit 1
    fi
    [ "$tries" -ne $(($3 / 2)) ] || systemctl restart "$1"
    sleep 1
done
