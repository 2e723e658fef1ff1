# Prints the clock, missing programs, kernel features, network and interfering software.
# Expects $needs_modules (true or false). The arguments are the addresses to find routes to.
echo '== clock'; date +%s
echo '== missing'; for program in bash flock gzip timeout ip semodule; do command -v $program >/dev/null 2>&1 || echo $program; done
echo '== container'; if [ "$needs_modules" = true ] && kind=$(systemd-detect-virt --container 2>/dev/null); then echo "$kind"; fi
echo '== kernel'; for path in /proc/modules /proc/drbd /dev/fuse /dev/watchdog; do [ ! -e $path ] || echo $path; done
echo '== addresses'; ip -o -4 addr show 2>/dev/null
echo '== routes'; for address; do ip -o -4 route get "$address" 2>/dev/null; done
echo '== interference'
if [ -e /run/fapolicyd.pid ] && ! grep -rqs /usr/local/lib/mfs-ha /etc/fapolicyd; then echo fapolicyd; fi
if command -v unattended-upgrade >/dev/null 2>&1; then
  case $(apt-config shell on Unattended-Upgrade::Automatic-Reboot/b) in *true*) echo automatic-reboot ;; esac
fi
timers=/etc/systemd/system/timers.target.wants
if [ -L $timers/dnf-automatic-install.timer ] ||
  { [ -L $timers/dnf-automatic.timer ] && grep -qsiE '^apply_updates *= *(yes|true|1)' /etc/dnf/automatic.conf; }; then
  grep -qsE '^exclude(pkgs)? *=.*moosefs' /etc/dnf/automatic.conf /etc/dnf/dnf.conf || echo dnf-automatic
  if grep -qsE '^reboot *= *when' /etc/dnf/automatic.conf; then echo automatic-reboot; fi
fi
