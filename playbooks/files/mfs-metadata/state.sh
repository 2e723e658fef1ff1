# Prints this node's records of restores (see `restore/records.rs` in the node program). It is a
# script because it also runs on chunkservers, which may lack that program.
#
# usage: sh state.sh HOME
#
#   restored           a finished restore that installed its metadata here
#   missed             a restore whose end the metalogger may have missed
#   run, age           the restore in progress, and its age in seconds
#   installed          its metadata are in place
#   repair             it began with a repair of the volume
#   afresh             the metalogger's copy was started over
#   mfsmaster, memory  the version of mfsmaster and the bytes of memory available for a restore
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
