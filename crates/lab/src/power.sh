#!/bin/bash
# Boots a machine. On reboot, User-Mode Linux executes its argv[0], which is this file, in the same
# process. The old kernel's open files and helper processes still hold the network device, so they
# are closed and killed before the new kernel starts.
for fd in /proc/self/fd/*; do
	fd=${fd##*/}
	if ((fd > 2)); then eval "exec $fd>&-"; fi
done

others() {
	local stat line
	found=()
	for stat in /proc/[0-9]*/stat; do
		{ read -r line <"$stat"; } 2>/dev/null || continue
		# Fields after the name: state, parent, group, session.
		# shellcheck disable=SC2086
		set -- ${line##*) }
		if [[ $4 == "$$" && ${line%% *} != "$$" && $1 != Z ]]; then found+=("${line%% *}"); fi
	done
	((${#found[@]}))
}

for ((tries = 0; tries < 100; tries++)); do
	others || break
	kill -KILL "${found[@]}" 2>/dev/null
	sleep 0.02
done

# User-Mode Linux occasionally loses its timer, which stops its clock and all sleeping processes.
# SIGALRM makes it rearm the timer, and has no other effect. The signal is only sent once the kernel
# has a handler for it, because it would otherwise be fatal.
keep_awake() {
	local key value pause
	exec {pause}<> <(:)
	while [[ -e /proc/$$/exe ]]; do
		read -rt 5 -u "$pause"
		[[ /proc/$$/exe -ef $UML_PROGRAM ]] || continue
		while read -r key value; do
			if [[ $key == SigCgt: ]] && ((16#${value: -4} & 0x2000)); then kill -ALRM $$; fi
		done 2>/dev/null <"/proc/$$/status"
	done
}
keep_awake &

# The fallback kernel comes with a library that adapts it to newer processors: see xsave_padding.c.
padding=${UML_PROGRAM%/*}/libxsave-padding.so
if [[ -f $padding ]]; then export LD_PRELOAD=$padding; fi

exec -a "$0" "$UML_PROGRAM" "$@"
