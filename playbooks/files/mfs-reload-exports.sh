# Reloads the exports of an mfsmaster older than 3.0.99. Requires replace.sh.
#
# These versions forget the directory of a client that has reconnected, as all do after a failover.
# If an export gives such a client access to the trash, a reload turns it into a trash client that
# sees no files. So the exports are first loaded without the trash entries. That disconnects these
# clients, and they register again with their directory (mfsmaster/matoclserv.c,
# `matoclserv_reload_sessions`).
#
# usage: mfs-reload-exports.sh EXPORTS_CFG RELOAD...
exports=$1
shift

# Replaces the exports atomically, because mfsmaster may be reading them.
put() { prepare "$exports" && printf %s "$1" >"$draft" && replace; }

whole=$(cat "$exports" && echo .) || exit 1
whole=${whole%.}
trap 'put "$whole"' EXIT
trap 'exit 130' HUP INT TERM
put "$(printf %s "$whole" | grep -vE '^[^#[:blank:]]+[[:blank:]]+\.([[:blank:]]|$)')" || exit 1
"$@" || exit 1
# Wait until the access time shows that mfsmaster has read the file. Continue after 5 s, because the
# file system may not record access times.
tries=0
until [ -n "$(find "$exports" -anewer "$exports")" ] || [ "$tries" -ge 50 ]; do
    sleep 0.1
    tries=$((tries + 1))
done
put "$whole" || exit 1
trap - EXIT
"$@"
