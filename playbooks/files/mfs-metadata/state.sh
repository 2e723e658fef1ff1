# sh state.sh HOME: what restores noted here (`restore/notes.rs` of the program). Chunkservers are asked too, and get no program for it.
#
# The restores that put their metadata in place here and ended; those whose end the metalogger may have missed; the one under way, whether its
# metadata is in place, whether it began with a repair of the volume, and whether the metalogger's copy started over; what this node has for one.
PATH=/usr/sbin:/usr/bin:/sbin:/bin
for past in "$1"/*/installed; do
	past=${past%/installed}
	if [ -s "$past/installed" ] && [ -s "$past/ended" ]; then echo "restored=${past##*/}"; fi
done
if [ -s "$1/missed" ]; then sed 's/^/missed=/' "$1/missed"; fi
run=$(cat "$1/under-way" 2>/dev/null)
echo "run=$run"
if [ -n "$run" ]; then
	echo "age=$(($(date +%s) - $(stat -c %Y "$1/under-way")))"
	if [ -s "$1/$run/passed" ]; then sed 's/^/passed=/' "$1/$run/passed"; fi
	[ ! -s "$1/$run/installed" ] || echo 'installed=yes'
	if [ -e "$1/$run/repair" ]; then echo "repair=$(cat "$1/$run/repair")"; fi
	[ ! -e "$1/$run/afresh" ] || echo 'afresh=yes'
fi
if command -v mfsmaster >/dev/null 2>&1; then echo "mfsmaster=$(mfsmaster -v 2>&1 </dev/null | head -n 1)"; fi
memory=$(sed -n 's/^MemAvailable: *\([0-9]*\) kB$/\1/p' /proc/meminfo)
echo "memory=$((${memory:-0} * 1024))"
echo 'end=yes'
