# Prints `reached ADDRESS` for the local end of the SSH connection, and `inner NAME` for each
# bridge that does not lead outside. Uses $SSH_CONNECTION if it is set.
at=${SSH_CONNECTION-} pid=$$
while [ -z "$at" ] && [ "${pid:-0}" -gt 1 ] && read -r stat <"/proc/$pid/stat"; do
	at=$(tr '\0' '\n' <"/proc/$pid/environ" | sed -n 's/^SSH_CONNECTION=//p')
	set -- ${stat##*") "}
	pid=$2
done 2>/dev/null
set -- $at
echo "reached ${3-}"
for ports in /sys/class/net/*/brif; do
	[ -d "$ports" ] || continue
	for port in "$ports"/*; do
		port=/sys/class/net/${port##*/}
		if [ -e "$port/device" ] || grep -qs '^DEVTYPE=' "$port/uevent"; then continue 2; fi
	done
	name=${ports%/brif}
	echo "inner ${name##*/}"
done
