# shellcheck shell=sh
# Prints the pid of each running mfsmaster. The one in mfs-warm.service only waits for a promotion,
# and does not count.
master_pids() {
	grep -lsx mfsmaster /proc/[0-9]*/comm | while read -r comm; do
		process=${comm%/comm}
		grep -qs '/mfs-warm\.service' "$process/cgroup" || [ ! -e "$process" ] || echo "${process##*/}"
	done
}
